//! [`MemberState`]: one member of the store, and its checks.

use http::Uri;

use super::{Answer, Check, State, check::CORRECT_FILE};
use crate::alerts::{AlertKind, STORE, span, time};

/// A member that has healed, or has returned with an old disk, raises an alert for a short time, and
/// has a warning for a day.
const HEALED_ALERT_MS: i64 = 60_000;
const HEALED_WARNING_MS: i64 = 86_400_000;

const FIND_CAUSE: &str = "its log has the cause; check its disk. Keep member.damaged in its data \
    directory until you are sure that no write is missing (docs/store/rollbacks.md)";
const FIND_ROLLBACK: &str = "find out what has put its disk back; a rollback while another member \
    is down can lose writes (docs/store/rollbacks.md)";
const COMPARE_HASHES: &str = "start all members, so that a majority can decide; the log of this \
    member names those that differ";
const START_MEMBER: &str = "start the member there, or read its log and check the network; if its \
    data is lost, or from another backup, replace it with `catena cluster replace HOST` or \
    `catena rebuild`; if it is locked out, run `catena cluster rekey`";
const FIND_MEMBER: &str = "start the member there, or read its log and check the network";
const CORRECT_ENDPOINT: &str = "start the member there, open its port in the firewall, or correct \
    --endpoints, and for TLS --cacert, --cert and --key; `catena up` and `catena dev` start a \
    store on this machine";
const MAKE_ROOM: &str =
    "make room on its disk for a copy of the data; `etcdctl defrag` on that member names the cause";
const ASK_DIRECTLY: &str =
    "add an address of this member that this machine can reach to --endpoints";
const COPY_RENEWALS: &str = "check the clocks, and any file that is named; then run `catena cluster \
    update`, and copy `renewals` from the folder of each machine to that machine";
const CHECK_CLOCKS: &str = "compare its clock with that of this machine; if both are right, follow \
    docs/operations/certificates.md. Its data is not affected";
const CHECK_PEER_PORTS: &str = "check that it and the other members reach each other's peer ports";
const CHECK_AUDIT_DIR: &str = "check the space and the permissions of the member's --audit-log-dir";

/// A member of the store.
#[derive(Clone, Debug)]
pub struct MemberState {
    /// Its name; `None` for an endpoint whose member is unknown.
    pub name: Option<String>,
    /// Its URL.
    pub address: String,
    /// Whether it does not vote.
    pub is_learner: bool,
    /// Whether it answers.
    pub contact: Contact,
}

/// The result of asking a member.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "there are few members, and most answer"
)]
pub enum Contact {
    /// It has answered.
    Answers(Answer),
    /// It has not answered; with the error.
    Fails(String),
    /// It cannot be asked, for this reason.
    Impossible(&'static str),
}

impl MemberState {
    pub(super) fn title(&self) -> &str {
        self.name.as_ref().unwrap_or(&self.address)
    }

    pub(super) fn answer(&self) -> Option<&Answer> {
        match &self.contact {
            Contact::Answers(answer) => Some(answer),
            _ => None,
        }
    }

    /// Whether the member answers, and does its work.
    pub(super) fn check(&self, has_quorum: bool) -> Check {
        let address = &self.address;
        match &self.contact {
            Contact::Answers(answer) => self.check_answer(answer, has_quorum),
            Contact::Fails(error) if is_about_dates(error) => self
                .about(format!("does not answer at {address}: {error}"))
                .with(State::Failure, CHECK_CLOCKS),
            Contact::Fails(error) if self.name.is_none() => self
                .about(format!("does not answer: {error}"))
                .with(State::Failure, CORRECT_ENDPOINT),
            Contact::Fails(error) => {
                // Without a quorum, this machine may be the broken one, so it must not advise
                // replacing the others.
                let advice = if has_quorum {
                    START_MEMBER
                } else {
                    FIND_MEMBER
                };
                self.about(format!("does not answer at {address}: {error}"))
                    .with(State::Failure, advice)
            }
            Contact::Impossible(reason) => self
                .about(format!("cannot be asked at {address}: {reason}"))
                .with(State::Unknown, ASK_DIRECTLY),
        }
    }

    fn check_answer(&self, answer: &Answer, has_quorum: bool) -> Check {
        let address = &self.address;

        if answer.is_corrupt {
            return self
                .about(format!("has the alarm CORRUPT at {address}"))
                .with(State::Failure, "run `catena rebuild` on its machine")
                .critical();
        }
        if let Some((fault, advice)) = answer.progress.fault() {
            return self
                .about(format!("answers at {address}, but {fault}"))
                .with(State::Failure, advice);
        }
        if answer.has_leader == Some(false) {
            let state = if has_quorum {
                State::Failure
            } else {
                State::Warning
            };
            return self
                .about(format!("answers at {address}, but has no leader"))
                .with(state, CHECK_PEER_PORTS);
        }

        if answer.is_leader {
            self.about(format!("leader at {address}"))
        } else if answer.progress.is_far_behind() {
            self.about(format!("catches up at {address}"))
                .with(State::Warning, "wait before you stop another member")
        } else if self.is_learner {
            self.about(format!("learner at {address}"))
        } else {
            self.about(format!("answers at {address}"))
        }
    }

    /// The checks of the member's audit log, data, disk and certificate.
    pub(super) fn check_parts(&self, now_ms: i64) -> Vec<Check> {
        let Some(answer) = self.answer() else {
            return Vec::new();
        };
        let mut checks = Vec::new();

        if answer.loses_audit_records {
            let check = self.about_part("audit log", "cannot be written");
            checks.push(check.with(State::Failure, CHECK_AUDIT_DIR));
        }
        if answer.cannot_defragment {
            let check = self.about_part("database", "cannot be defragmented");
            checks.push(check.with(State::Failure, MAKE_ROOM));
        }

        if let Some(error) = &answer.reload_error {
            checks.push(
                self.about_part("TLS files", error)
                    .with(State::Failure, CORRECT_FILE),
            );
        }
        if let Some(error) = &answer.renewal_error {
            checks.push(
                self.about_part("renewal", error)
                    .with(State::Failure, COPY_RENEWALS),
            );
        }

        checks.extend(self.check_healing(answer, now_ms));
        if answer.has_hash_mismatch {
            let check = self.about_part("keys", "differ from those of another member");
            checks.push(check.with(State::Failure, COMPARE_HASHES).critical());
        }
        checks.extend(self.check_rollback(answer));

        let place = (STORE, self.title());
        if let Some(usage) = answer.disk {
            checks.push(Check::disk(place, usage));
        }
        if let Some(expiry) = answer.expiry {
            checks.push(Check {
                renewal_lifetime: answer.renewal_lifetime,
                ..Check::certificate(place, expiry, now_ms)
            });
        }
        checks
    }

    fn check_rollback(&self, answer: &Answer) -> Option<Check> {
        let age_secs = answer.progress.rollback_seconds?;
        let detail = format!("was put back to an earlier state {} ago", span(age_secs));
        let url = self.address.parse::<Uri>().unwrap_or_default();
        let check = Check {
            old_disk_of: url.host().map(str::to_owned),
            ..self.about_part("disk", &detail)
        };
        past_event(check, (age_secs * 1e3) as i64, FIND_ROLLBACK)
    }

    fn check_healing(&self, answer: &Answer, now_ms: i64) -> Option<Check> {
        let healed_ms = (answer.healed? * 1e3) as i64;
        let cause = if answer.keeps_other_history {
            "differed from the majority's, so acknowledged writes may be lost"
        } else {
            "was lost or damaged"
        };
        let detail = format!(
            "{cause}; the member has replaced itself at {}",
            time(healed_ms)
        );

        let mut check = self.about_part("data", &detail);
        check.is_critical = answer.keeps_other_history;
        past_event(check, now_ms - healed_ms, FIND_CAUSE)
    }

    fn about(&self, detail: String) -> Check {
        Check::of_alert(AlertKind::Member, (STORE, self.title()), detail)
    }

    fn about_part(&self, part: &str, detail: &str) -> Check {
        let place = format!("{} {part}", self.title());
        Check::of_alert(AlertKind::Member, (STORE, &place), detail)
    }
}

/// Whether a handshake has failed because of the validity of a certificate.
fn is_about_dates(error: &str) -> bool {
    let names_dates = error.contains("expired") || error.contains("not valid yet");
    names_dates && error.contains("certificate")
}

/// Makes `check` a warning about an event that is over, unless the event is too old.
fn past_event(mut check: Check, age_ms: i64, advice: &str) -> Option<Check> {
    // A clock that was ahead leaves an event in the future.
    let age_ms = age_ms.abs();
    if age_ms >= HEALED_WARNING_MS {
        return None;
    }
    check.alerts_as_warning = age_ms < HEALED_ALERT_MS;
    Some(check.with(State::Warning, advice))
}
