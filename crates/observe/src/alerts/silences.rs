//! [`Silences`]: which alerts are not delivered.

use std::collections::BTreeSet;

use catena_middleware::{Error, Result, reasons};
use serde::{Deserialize, Serialize};

use super::{Alert, Incident, NewSilence, Silence, replica::Shared};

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
        && silence.kind.is_none_or(|kind| kind == alert.kind)
        && (silence.service.as_ref()).is_none_or(|service| *service == alert.service)
}

#[cfg(test)]
mod tests {
    use super::*;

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
