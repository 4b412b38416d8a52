//! [`Silences`]: which alerts are not delivered.

use std::collections::BTreeSet;

use catena_middleware::{Error, Result, reasons};
use serde::{Deserialize, Serialize};

use super::{Alert, Incident, NewSilence, Severity, Silence, replica::Shared};

const SILENCES_MAX: usize = 200;
const REMOVED_MAX: usize = 1000;
const TEXT_BYTES_MAX: usize = 1000;
const DURATION_MS_MAX: u64 = 30 * 24 * 3_600_000;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Silences {
    last_id: u64,
    pub(super) all: Vec<Silence>,
    /// The id and the end of each silence that was removed before its end. So neither an outdated
    /// collector nor an Alertmanager keeps it.
    #[serde(default)]
    pub(super) removed: BTreeSet<(u64, i64)>,
}

impl Shared for Silences {
    fn outline(&self) -> String {
        let all = Vec::from_iter(self.all.iter().map(Silence::identity));
        format!("{all:?} {:?}", self.removed)
    }

    fn merge(&mut self, other: &Self) {
        self.last_id = self.last_id.max(other.last_id);
        self.removed.extend(&other.removed);
        self.all.extend_from_slice(&other.all);
        self.all.sort_by_key(Silence::identity);
        self.all.dedup_by_key(|it| it.identity());
        self.all.retain(|it| !self.removed.contains(&it.identity()));
    }
}

impl Silence {
    /// Collectors that cannot reach the store may give two silences the same id.
    pub(super) fn identity(&self) -> (u64, i64) {
        (self.id, self.ends_ms)
    }
}

impl Silences {
    pub(super) fn expire(&mut self, now_ms: i64) {
        self.all.retain(|silence| silence.ends_ms > now_ms);
        self.removed.retain(|(_, ends_ms)| *ends_ms > now_ms);
    }

    pub(super) fn add(&mut self, new: NewSilence, now_ms: i64) -> Result<Silence> {
        let is_full = self.all.len() >= SILENCES_MAX;
        let full =
            is_full.then(|| format!("there are {SILENCES_MAX} silences already: remove one"));
        if let Some(problem) = new.problem().or(full) {
            return Err(Error::of(&reasons::BAD_REQUEST).with_message(problem));
        }
        self.last_id += 1;

        let silence = Silence {
            id: self.last_id,
            service: new.service,
            kind: new.kind,
            incident: new.incident,
            severity: new.severity,
            author: new.author,
            comment: new.comment,
            created_ms: now_ms,
            ends_ms: now_ms + new.duration_ms.cast_signed(),
        };

        self.all.push(silence.clone());
        Ok(silence)
    }

    pub(super) fn remove(&mut self, id: u64) -> Result<Silence> {
        let at = self.all.iter().position(|silence| silence.id == id);
        let missing = || Error::of(&reasons::NOT_FOUND).with_message(format!("no silence {id}"));
        let silence = self.all.remove(at.ok_or_else(missing)?);
        if self.removed.len() >= REMOVED_MAX {
            self.removed.pop_first();
        }
        self.removed.insert(silence.identity());
        Ok(silence)
    }

    /// Sets [`Alert::is_silenced`].
    pub(super) fn mark(&self, incidents: &mut [Incident]) {
        for incident in incidents {
            for alert in &mut incident.alerts {
                alert.is_silenced = self.all.iter().any(|it| covers(it, incident.id, alert));
            }
        }
    }
}

impl NewSilence {
    /// The highest severity that it will cover, or `None` for all. By default, that is the severity of
    /// the matching alerts that fire, so a silence for a warning does not hide the failure. A silence
    /// of everything, or without such alerts, is meant for maintenance.
    pub fn highest_severity(&self, incidents: &[Incident]) -> Option<Severity> {
        let scope = Silence {
            service: self.service.clone(),
            kind: self.kind,
            incident: self.incident,
            ..Silence::default()
        };
        if self.severity.is_some() || scope == Silence::default() {
            return self.severity;
        }
        let alerts = incidents
            .iter()
            .flat_map(|it| it.alerts.iter().map(|alert| (it.id, alert)));
        let matching = alerts.filter(|(id, alert)| alert.is_firing() && covers(&scope, *id, alert));
        matching.map(|(_, alert)| alert.severity()).max()
    }

    /// Why the collector would refuse it.
    pub fn problem(&self) -> Option<String> {
        let texts = [
            Some(&self.author),
            Some(&self.comment),
            self.service.as_ref(),
        ];

        Some(if self.author.trim().is_empty() {
            "a silence needs an author".to_owned()
        } else if self.service.as_deref() == Some("") {
            "the service of a silence is empty".to_owned()
        } else if texts.iter().flatten().any(|it| it.len() > TEXT_BYTES_MAX) {
            format!("author, comment and service may have at most {TEXT_BYTES_MAX} bytes each")
        } else if !(1..=DURATION_MS_MAX).contains(&self.duration_ms) {
            "a silence lasts from 1ms to 720h".to_owned()
        } else {
            return None;
        })
    }
}

fn covers(silence: &Silence, incident: u64, alert: &Alert) -> bool {
    silence.incident.is_none_or(|id| id == incident)
        && silence
            .severity
            .is_none_or(|highest| alert.severity() <= highest)
        && silence.kind.is_none_or(|kind| kind == alert.kind)
        && (silence.service.as_ref()).is_none_or(|service| *service == alert.service)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerts::{AlertKind, Signal};

    #[test]
    fn silence_covers_a_rise_only_if_it_is_meant_for_maintenance() {
        let incident = |seconds_left| {
            let signal = Signal::Forecast {
                value: 0.0,
                limit: 1.0,
                seconds_left,
            };
            let alerts = vec![Alert::new(AlertKind::Certificate, ("shop", "a"), signal, 0)];
            Incident {
                id: 1,
                alerts,
                ..Incident::default()
            }
        };

        let cases = [
            (r#"{"incident": 1}"#, true, false),
            (r#"{"service": "shop"}"#, true, false),
            (r#"{"kind": "certificate"}"#, true, false),
            (r#"{"incident": 1, "severity": "critical"}"#, true, true),
            (r#"{"service": "shop"}"#, false, true),
            ("{}", true, true),
        ];

        for (json, has_warning, covers_rise) in cases {
            let mut new: NewSilence = serde_json::from_str(json).unwrap();
            (new.author, new.duration_ms) = ("ann".to_owned(), 1000);
            new.severity = new.highest_severity(has_warning.then(|| incident(1.0)).as_slice());
            let (mut silences, mut stages) = (Silences::default(), [1.0, 0.0].map(incident));
            silences.add(new, 0).unwrap();
            silences.mark(&mut stages);
            assert_eq!(
                stages.map(|it| it.is_silenced()),
                [true, covers_rise],
                "{json}"
            );
        }
    }

    #[test]
    fn merge_keeps_the_additions_and_removals_of_both_copies() {
        let new = NewSilence {
            author: "ann".to_owned(),
            duration_ms: 1000,
            ..NewSilence::default()
        };
        let mut own = Silences::default();
        own.add(new.clone(), 0).unwrap();
        let mut other = own.clone();
        own.add(new.clone(), 1).unwrap();
        other.add(new, 2).unwrap();
        other.remove(1).unwrap();
        own.merge(&other);
        let all = Vec::from_iter(own.all.iter().map(Silence::identity));
        assert_eq!(all, [(2, 1001), (2, 1002)]);
    }
}
