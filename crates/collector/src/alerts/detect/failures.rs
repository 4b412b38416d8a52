//! [`Failures`]: the health checks that have failed for some time.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    clock::Clock,
    finding::{AlertKey, Finding, STORE},
    limits::GAUGES_MAX,
};
use crate::{
    alerts::{Alert, AlertKind, Severity, Signal},
    health::{Check, State},
};

/// A check alerts after it has failed for this many buckets, so that a restart raises no alert. The
/// shortest time is for elections, which do not follow the resolution.
const PATIENCE: i64 = 2;
const PATIENCE_MS_MIN: i64 = 5000;

#[derive(Default)]
pub(super) struct Failures {
    checks: BTreeMap<AlertKey, Check>,
    /// Since when each failing check has failed.
    since_ms: BTreeMap<AlertKey, i64>,
    /// The expiring certificates of processes that have shut down in order.
    retired: BTreeSet<AlertKey>,
    /// The names of present and removed members. A process can still report after the removal of its member.
    known_members: BTreeSet<String>,
}

impl Failures {
    /// Replaces the checks. `of_stopped` are those of processes that have just shut down in order.
    pub(super) fn sample(&mut self, checks: Vec<Check>, of_stopped: Vec<Check>, clock: Clock) {
        let keyed = |check: Check| Some((check.alert.clone()?, check));
        self.checks = checks.into_iter().filter_map(keyed).collect();

        for (kind, service, name) in self.checks.keys() {
            let is_member = *kind == AlertKind::Member && service == STORE;
            if is_member && self.known_members.len() < GAUGES_MAX {
                self.known_members.insert(name.clone());
            }
        }

        // A full disk stays full without its process, but a certificate is no longer served.
        for (key, check) in of_stopped.into_iter().filter_map(keyed) {
            let is_expiring = key.0 == AlertKind::Certificate && check.state != State::Ok;
            if is_expiring && self.retired.len() < GAUGES_MAX {
                self.retired.insert(key);
            }
        }
        self.retired.retain(|key| !self.checks.contains_key(key));

        let failing = self.checks.keys().filter(|key| self.is_failing(key));
        let since = |key: &AlertKey| {
            self.since_ms
                .get(key)
                .map_or(clock.now_ms, |it| clock.now_ms.min(*it))
        };
        self.since_ms = failing.map(|key| (key.clone(), since(key))).collect();
    }

    /// An unknown quorum counts as a failure, because the collector then knows nothing.
    fn is_failing(&self, key: &AlertKey) -> bool {
        self.checks.get(key).is_some_and(|check| match check.state {
            State::Failure => true,
            State::Unknown => key.0 == AlertKind::Quorum,
            State::Warning => check.alerts_as_warning,
            State::Ok => false,
        })
    }

    /// Also true if only this machine is cut off.
    pub(super) fn lacks_quorum(&self) -> bool {
        let key = (AlertKind::Quorum, STORE.to_owned(), String::new());
        self.checks
            .get(&key)
            .is_some_and(|check| check.state != State::Ok)
    }

    /// The values and limits of the checks that have them.
    pub(super) fn usages(&self) -> impl Iterator<Item = (AlertKey, (f64, f64))> {
        let checks = self.checks.iter();
        checks.filter_map(|(key, check)| Some((key.clone(), check.usage?)))
    }

    /// Adds the lasting failures to the findings, and the advice of checks to all findings.
    pub(super) fn add_to(&self, findings: &mut BTreeMap<AlertKey, Finding>, clock: Clock) {
        // A forecast lasts for a bucket, and so can outlive the report that it is based on. Only the check
        // says whether the certificate is renewed in time, and to which member it belongs.
        findings.retain(|key, _| key.0 != AlertKind::Certificate || self.checks.contains_key(key));

        let latest_ms = clock.ago(PATIENCE).min(clock.now_ms - PATIENCE_MS_MIN);
        for (key, check) in &self.checks {
            if let Some(&onset_ms) = self.since_ms.get(key).filter(|it| **it <= latest_ms) {
                let place = (&*key.1, &*key.2);
                let mut finding = Finding::new(clock, key.0, place, Signal::Check, Vec::new());
                finding.onset_ms = onset_ms;
                finding.alert.detail.clone_from(&check.detail);
                if check.is_critical {
                    finding.alert.severity = Some(Severity::Critical);
                }
                finding.add_to(findings);
            }

            if check.is_renewed_in_time {
                findings.remove(key);
            }
            if let Some(finding) = findings.get_mut(key) {
                self.name_member(&mut finding.alert);
                finding.alert.advice.clone_from(&check.advice);
            }
        }
    }

    /// Notes the member on whose machine the subject of an alert is. An alert can begin before the members are known.
    pub(super) fn name_member(&self, alert: &mut Alert) {
        if let Some(check) = self.checks.get(&alert.key())
            && self.known_members.contains(&check.host)
        {
            alert.member.clone_from(&check.host);
        }
    }

    /// Whether an alert must go on, because its check fails, or because its subject cannot be seen:
    /// without a quorum, without the registry, or while its service has no instance.
    pub(super) fn holds(&self, alert: &Alert) -> bool {
        let key = |kind: AlertKind, service: &str| (kind, service.to_owned(), String::new());
        let is_unknown = |key: &AlertKey| {
            self.checks
                .get(key)
                .is_some_and(|it| it.state == State::Unknown)
        };
        self.is_failing(&alert.key())
            || is_unknown(&alert.key())
            || self.lacks_quorum()
            || is_unknown(&key(AlertKind::Service, ""))
            || is_unknown(&key(alert.kind, ""))
            || self.is_failing(&key(AlertKind::Service, &alert.service))
    }

    /// Whether the subject of an alert without data was removed on purpose.
    pub(super) fn is_removed(&self, alert: &Alert) -> bool {
        if alert.service == STORE && !alert.route.is_empty() {
            return !self.is_member(&alert.route);
        }
        let has_left = !alert.member.is_empty() && !self.is_member(&alert.member);
        has_left || self.retired.contains(&alert.key())
    }

    pub(super) fn is_renewed_in_time(&self, alert: &Alert) -> bool {
        self.checks
            .get(&alert.key())
            .is_some_and(|check| check.is_renewed_in_time)
    }

    fn is_member(&self, name: &str) -> bool {
        self.checks
            .contains_key(&(AlertKind::Member, STORE.to_owned(), name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_raises_no_alert_when_its_reports_have_just_ended() {
        let clock = Clock {
            now_ms: 1,
            bucket_ms: 1,
        };
        let place = ("shop", "a");
        for (checks, expected) in [
            (vec![Check::certificate(place, 60.0, 1)], 1),
            (Vec::new(), 0),
        ] {
            let mut findings = BTreeMap::new();
            Finding::new(
                clock,
                AlertKind::Certificate,
                place,
                Signal::Check,
                Vec::new(),
            )
            .add_to(&mut findings);

            let mut failures = Failures::default();
            failures.sample(checks, Vec::new(), clock);
            failures.add_to(&mut findings, clock);
            assert_eq!(findings.len(), expected);
        }
    }
}
