//! [`Record`]: the incidents, and what the webhook knows about them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Alert, AlertKey, Incident, replica::Shared};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// In the order of their ids.
    pub(super) incidents: Vec<Incident>,
    pub(super) webhook: BTreeMap<u64, Sent>,
}

/// What the webhook knows about an incident.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Sent {
    /// The different first causes of the notifications.
    pub(super) causes: Vec<String>,
    pub(super) is_resolved: bool,
    /// Each alert of the last notification, with the time at which it had last worsened.
    #[serde(default)]
    pub(super) alerts: BTreeSet<(AlertKey, i64)>,
    /// The time of the last notification.
    #[serde(default)]
    pub(super) at_ms: i64,
}

impl Shared for Record {
    /// Without the figures of alerts, which change in every bucket.
    fn outline(&self) -> String {
        let incidents = self.incidents.iter().map(|it| {
            let alerts = Vec::from_iter(
                it.alerts
                    .iter()
                    .map(|it| (it.worsened_ms(), it.resolved_ms, it.severity, &it.member)),
            );
            let causes = Vec::from_iter(it.causes.iter().map(|it| (&it.name, it.kind)));
            (it.id, it.resolved_ms, alerts, causes)
        });
        serde_json::to_string(&(Vec::from_iter(incidents), &self.webhook)).unwrap_or_default()
    }

    /// Collectors on both sides of a partition can give their incidents the same id. These become one
    /// incident, so that receivers get the end of each id that they know.
    fn merge(&mut self, other: &Self) {
        for incident in &other.incidents {
            match self
                .incidents
                .binary_search_by_key(&incident.id, |it| it.id)
            {
                Ok(at) => merge_incident(&mut self.incidents[at], incident),
                Err(at) => self.incidents.insert(at, incident.clone()),
            }
        }

        for incident in &self.incidents {
            if let Some(theirs) = other.webhook.get(&incident.id) {
                let own = self.webhook.entry(incident.id).or_default();
                own.is_resolved |= theirs.is_resolved;
                own.alerts.extend(theirs.alerts.iter().cloned());
                own.at_ms = own.at_ms.max(theirs.at_ms);
                for cause in &theirs.causes {
                    if !own.causes.contains(cause) {
                        own.causes.push(cause.clone());
                    }
                }
            }

            if let Some(own) = self.webhook.get_mut(&incident.id) {
                own.is_resolved &= incident.resolved_ms.is_some();
            }
        }
    }

    fn reduce(&mut self) {
        let alerts = self.incidents.iter_mut().flat_map(|it| &mut it.alerts);
        alerts.for_each(|alert| alert.series.clear());
    }
}

fn merge_incident(own: &mut Incident, other: &Incident) {
    for alert in &other.alerts {
        let is_same = |it: &&mut Alert| {
            let both_fire = it.is_firing() && alert.is_firing();
            it.key() == alert.key() && (it.started_ms == alert.started_ms || both_fire)
        };
        match own.alerts.iter_mut().find(is_same) {
            Some(same) => {
                let resolved_ms = same.resolved_ms.or(alert.resolved_ms);
                if alert.escalated_ms > same.escalated_ms {
                    *same = Alert {
                        started_ms: same.started_ms,
                        ..alert.clone()
                    };
                }
                same.resolved_ms = resolved_ms;
                if same.member.is_empty() {
                    same.member.clone_from(&alert.member);
                }
            }
            None => own.alerts.push(alert.clone()),
        }
    }

    own.resolved_ms = match own.alerts.iter().any(Alert::is_firing) {
        true => None,
        false => own.alerts.iter().filter_map(|it| it.resolved_ms).max(),
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerts::{
        AlertKind, Severity, Signal,
        detect::{clock::Clock, finding::Finding},
    };

    /// Incident 1 about a member, of which the webhook knows.
    fn record(member: &str, resolved_ms: Option<i64>) -> Record {
        let clock = Clock {
            now_ms: 1,
            bucket_ms: 1,
        };
        let finding = Finding::new(
            clock,
            AlertKind::Member,
            ("store", member),
            Signal::Check,
            Vec::new(),
        );

        let incident = Incident {
            id: 1,
            resolved_ms,
            alerts: vec![Alert {
                resolved_ms,
                ..finding.alert
            }],
            ..Incident::default()
        };

        let sent = Sent {
            causes: vec!["store".to_owned()],
            is_resolved: resolved_ms.is_some(),
            ..Sent::default()
        };
        Record {
            incidents: vec![incident],
            webhook: [(1, sent)].into(),
        }
    }

    #[test]
    fn rise_that_was_notified_without_the_store_survives_the_merge() {
        let (old, mut risen) = (record("m1", None), record("m1", None));
        let alert = &mut risen.incidents[0].alerts[0];
        (alert.severity, alert.escalated_ms) = (Some(Severity::Critical), Some(7));
        let sent = risen.webhook.get_mut(&1).unwrap();
        (sent.alerts, sent.at_ms) = ([(alert.key(), 7)].into(), 8);
        for (mut own, other) in [(old.clone(), &risen), (risen.clone(), &old)] {
            own.merge(other);
            assert_eq!(own, risen);
        }
    }

    #[test]
    fn member_of_an_alert_reaches_the_other_collectors() {
        let mut old = record("m1", None);
        let mut named = old.clone();
        named.incidents[0].alerts[0].member = "m1".to_owned();
        assert_ne!(old.outline(), named.outline());

        old.merge(&named);
        assert_eq!(old, named);
    }

    #[test]
    fn record_of_0_4_is_read() {
        let json = r#"{"webhook": {"1": {"causes": ["store"], "is_resolved": false}}, "incidents": [{"id": 1, "opened_ms": 1,
            "resolved_ms": null, "causes": [], "alerts": [{"kind": "quorum", "service": "store", "route": "", "started_ms": 1,
            "resolved_ms": null, "is_silenced": false, "signal": {"type": "check"}, "series": []}]}]}"#;
        let record: Record = serde_json::from_str(json).unwrap();
        assert_eq!(record.incidents[0].alerts[0].severity(), Severity::Critical);
    }

    #[test]
    fn outdated_copy_does_not_reopen_an_incident() {
        for (own, other) in [(Some(5), None), (None, Some(5))] {
            let mut merged = record("m1", own);
            merged.merge(&record("m1", other));
            assert_eq!(merged, record("m1", Some(5)));
        }
    }

    #[test]
    fn alert_from_the_other_side_of_a_partition_keeps_its_incident_open() {
        let mut merged = record("m1", Some(5));
        merged.merge(&record("m2", None));
        let incident = &merged.incidents[0];
        assert_eq!((incident.alerts.len(), incident.resolved_ms), (2, None));
        assert!(!merged.webhook[&1].is_resolved);
    }
}
