//! The checks of the receivers of alerts. Only problems are listed, because a receiver that has had no
//! alert yet is not known to work.

use catena_exporter::COLLECTOR;
use catena_middleware::Result;

use super::{Check, State};
use crate::{
    alerts::{AlertKind, ReceiverStatus, time},
    client::cause,
};

const REPAIR: &str = "start the receiver, or correct --collector-webhook or \
    --collector-alertmanager; then run `catena ctl alerts test`";
const SAME_RECEIVERS: &str = "only one collector notifies, so give all of them the same receivers";
const READ_LOG: &str = "read its log, and check the network";

/// `answers` has the receivers of each collector, by its id.
pub(super) fn checks(answers: &[(String, Result<Vec<ReceiverStatus>>)]) -> Vec<Check> {
    let counts = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok().map(Vec::len));
    let most = counts.max().unwrap_or(0);

    let mut checks = Vec::new();
    for (id, answer) in answers {
        match answer {
            Ok(receivers) => checks.extend(check_collector(id, receivers, most)),
            Err(error) => {
                let cause = cause(error);
                let detail = format!("cannot be asked whether its alerts arrive: {cause}");
                checks.push(Check::new("collector", id, detail).with(State::Warning, READ_LOG));
            }
        }
    }
    checks
}

fn check_collector(id: &str, receivers: &[ReceiverStatus], most: usize) -> Vec<Check> {
    let mut checks: Vec<_> = receivers
        .iter()
        .filter_map(|receiver| failure(id, receiver))
        .collect();

    let count = receivers.len();
    if count < most {
        let detail = format!("has {count} receivers, but another collector has {most}");
        checks.push(Check::new("collector", id, detail).with(State::Warning, SAME_RECEIVERS));
    }
    checks
}

/// The checks with which a collector alerts its other receivers, and the console, of one that fails.
pub(crate) fn alerting(receivers: impl Iterator<Item = ReceiverStatus>) -> Vec<Check> {
    let check = |receiver: ReceiverStatus| {
        let detail = format!("cannot deliver alerts: {}", receiver.error?);
        let check = Check::of_alert(AlertKind::Service, (COLLECTOR, &receiver.name), detail);
        Some(check.with(State::Failure, REPAIR))
    };
    receivers.filter_map(check).collect()
}

fn failure(collector: &str, receiver: &ReceiverStatus) -> Option<Check> {
    let error = receiver.error.as_ref()?;
    let since = time(receiver.failing_since_ms?);
    let detail = format!("collector {collector} cannot deliver alerts since {since}: {error}");
    Some(Check::new("receiver", &receiver.name, detail).with(State::Failure, REPAIR))
}

#[cfg(test)]
mod tests {
    use catena_middleware::{Error, reasons};

    use super::*;

    fn receiver(error: Option<&str>) -> ReceiverStatus {
        ReceiverStatus {
            name: "hook".to_owned(),
            error: error.map(str::to_owned),
            failing_since_ms: error.and(Some(0)),
        }
    }

    #[test]
    fn each_collector_must_reach_the_same_receivers() {
        let cases = [
            (Ok(vec![receiver(None)]), None),
            (
                Ok(vec![receiver(Some("refused"))]),
                Some((State::Failure, "hook")),
            ),
            (Ok(Vec::new()), Some((State::Warning, "second"))),
            (
                Err(Error::of(&reasons::INTERNAL)),
                Some((State::Warning, "second")),
            ),
        ];

        for (second, expected) in cases {
            let found = checks(&[
                ("first".to_owned(), Ok(vec![receiver(None)])),
                ("second".to_owned(), second),
            ]);
            let problems: Vec<_> = found
                .iter()
                .map(|check| (check.state, &*check.subject))
                .collect();
            assert_eq!(problems, expected.as_slice());
        }
    }
}
