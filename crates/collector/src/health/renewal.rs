//! A short-lived certificate always expires soon. That is no problem while it is renewed in time.

use super::{Check, State};
use crate::alerts::AlertKind;

/// Lets the checks of automatically renewed certificates pass until a quarter of their lifetime is left.
///
/// Only members say that they renew. Services and programs get certificates from the same schedule,
/// whose ends are a multiple of half a lifetime apart. One that is in use ends within two lifetimes.
pub(crate) fn accept_renewed(checks: &mut [Check]) {
    let schedule = |check: &Check| Some((check.usage?.1, check.renewal_lifetime?));
    let schedules = Vec::from_iter(checks.iter().filter_map(schedule));

    let certificates = checks
        .iter_mut()
        .filter(|check| check.name == AlertKind::Certificate.name());
    for check in certificates {
        let Some((now, expiry)) = check.usage else {
            continue;
        };
        check.is_renewed_in_time = schedules.iter().any(|(end, lifetime)| {
            (expiry - end) % (lifetime / 2.0).floor() == 0.0
                && (lifetime / 4.0..lifetime * 2.0).contains(&(expiry - now))
        });
        if check.is_renewed_in_time {
            check.state = State::Ok;
            check.advice.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_certificates_of_the_schedule_may_expire_soon() {
        let mut checks = [600.0, 1100.0, 100.0, 601.0, 10_600.0]
            .map(|end| Check::certificate(("a", ""), end, 0));
        checks[0].renewal_lifetime = Some(1000.0);

        accept_renewed(&mut checks);
        let states = checks.map(|check| check.state);
        assert_eq!(
            states,
            [
                State::Ok,
                State::Ok,
                State::Warning,
                State::Warning,
                State::Warning
            ]
        );
    }
}
