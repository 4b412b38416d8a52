//! [`Finding`]: an alert whose condition holds now.

use std::collections::{BTreeMap, BTreeSet};

use super::clock::Clock;
use crate::alerts::{Alert, AlertKind, Severity, Signal};

/// The `service` of alerts about the store, and its name in the topology.
pub(crate) const STORE: &str = "store";

/// The `route` of an alert about messages that wait in an outbox.
pub(crate) const OUTBOX: &str = "outbox";

#[derive(Clone, Debug)]
pub(crate) struct Finding {
    pub(crate) alert: Alert,
    /// About when the fault has begun.
    pub(crate) onset_ms: i64,
    /// The messages that wait, for [`AlertKind::Lag`].
    pub(crate) backlog: f64,
    /// For a certificate: the addresses of its machine. Members are often named by their address, and
    /// processes by their host name.
    pub(crate) addresses: BTreeSet<String>,
}

impl Finding {
    pub(crate) fn new(
        clock: Clock,
        kind: AlertKind,
        place: (&str, &str),
        signal: Signal,
        series: Vec<f64>,
    ) -> Self {
        Self {
            alert: Alert {
                series,
                ..Alert::new(kind, place, signal, clock.now_ms)
            },
            onset_ms: clock.now_ms,
            backlog: 0.0,
            addresses: BTreeSet::new(),
        }
    }

    /// Its certificate or directory, under each name of the machine.
    pub(super) fn resources(&self) -> BTreeSet<Resource> {
        let Some((kind, place, limit)) = self.alert.resource() else {
            return BTreeSet::new();
        };
        let places = self.addresses.iter().cloned().chain([place]);
        places.map(|place| (kind, place, limit)).collect()
    }

    /// Of several findings for one alert, the first of the most severe counts.
    pub(super) fn add_to(self, findings: &mut BTreeMap<AlertKey, Self>) {
        let key = self.alert.key();
        if findings
            .get(&key)
            .is_none_or(|known| known.alert.severity() < self.alert.severity())
        {
            findings.insert(key, self);
        }
    }
}

/// What tells alerts apart: kind, service and route.
pub(crate) type AlertKey = (AlertKind, String, String);

/// A certificate by its machine and expiry, or a directory by its place and the size of its disk.
/// Several services can report the same one.
pub(super) type Resource = (AlertKind, String, u64);

impl Alert {
    pub(crate) fn new(
        kind: AlertKind,
        (service, route): (&str, &str),
        signal: Signal,
        started_ms: i64,
    ) -> Self {
        Self {
            kind,
            service: service.to_owned(),
            route: route.to_owned(),
            started_ms,
            resolved_ms: None,
            severity: Some(Severity::of(kind, signal)),
            escalated_ms: None,
            shared_with: Vec::new(),
            member: String::new(),
            is_silenced: false,
            signal,
            series: Vec::new(),
            detail: String::new(),
            advice: String::new(),
        }
    }

    /// The certificate or directory that the alert is about.
    pub(super) fn resource(&self) -> Option<Resource> {
        match (self.kind, self.signal) {
            (AlertKind::Certificate | AlertKind::Disk, Signal::Forecast { limit, .. }) => {
                Some((self.kind, self.route.clone(), limit as u64))
            }
            _ => None,
        }
    }

    pub(crate) fn key(&self) -> AlertKey {
        (self.kind, self.service.clone(), self.route.clone())
    }

    pub(crate) fn is_firing(&self) -> bool {
        self.resolved_ms.is_none()
    }
}
