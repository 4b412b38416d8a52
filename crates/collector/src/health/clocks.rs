//! Compares the wall clocks of the members with each other, and with that of this machine.

use super::{Check, MemberState, State};
use crate::alerts::{AlertKind, STORE, span};

/// More than an answer can take, and less than the leeway of tokens.
const DIFFERENCE_SECONDS_MAX: f64 = 10.0;

const SYNCHRONISE: &str = "synchronise the clocks, for example with `timedatectl set-ntp true`. \
    Certificates and backups then recover by themselves, so renew nothing before that";

/// One failure for each clock that differs from the median.
pub(super) fn checks(members: &[MemberState]) -> Vec<Check> {
    let offset = |member: &MemberState| member.answer()?.clock_offset;
    let mut offsets = Vec::from_iter(members.iter().filter_map(offset));
    if offsets.len() % 2 == 0 {
        // This machine breaks the tie.
        offsets.push(0.0);
    }
    offsets.sort_by(f64::total_cmp);
    let median = offsets[offsets.len() / 2];

    let mut checks = Vec::new();
    for member in members {
        let place = format!("{} clock", member.title());
        checks.extend(offset(member).and_then(|own| check(&place, own - median, "the others")));
    }
    checks.extend(check("clock", median, "the machine that runs this check"));
    checks
}

fn check(place: &str, seconds: f64, reference: &str) -> Option<Check> {
    let direction = if seconds > 0.0 { "ahead of" } else { "behind" };
    let detail = format!("is {} {direction} {reference}", span(seconds.abs()));

    let check = Check::of_alert(AlertKind::Member, (STORE, place), detail);
    (seconds.abs() > DIFFERENCE_SECONDS_MAX).then(|| check.with(State::Failure, SYNCHRONISE))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{Answer, Contact};

    /// Y2.
    #[test]
    fn clock_that_differs_from_most_others_fails() {
        for (offsets, expected) in [
            (&[][..], &[][..]),
            (&[0.0, 4.0, -3.0], &[]),
            (&[0.0, -3600.0, 1.0], &["1 clock"]),
            (&[3600.0, 0.0], &["0 clock"]),
            (&[60.0, 60.0, 60.0], &["clock"]),
        ] {
            let members = offsets
                .iter()
                .enumerate()
                .map(|(number, &offset)| MemberState {
                    name: Some(number.to_string()),
                    address: String::new(),
                    is_learner: false,
                    contact: Contact::Answers(Answer {
                        clock_offset: Some(offset),
                        ..Answer::default()
                    }),
                });

            let failed = checks(&Vec::from_iter(members));
            assert_eq!(
                Vec::from_iter(failed.iter().map(|check| &check.subject)),
                expected
            );
        }
    }
}
