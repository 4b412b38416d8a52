//! [`Finding`]: an alert whose condition holds now.

use super::clock::Clock;
use crate::alerts::{Alert, AlertKind, Signal};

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
}

impl Finding {
    pub(crate) fn new(
        clock: Clock,
        kind: AlertKind,
        (service, route): (&str, &str),
        signal: Signal,
        series: Vec<f64>,
    ) -> Self {
        let alert = Alert {
            kind,
            service: service.to_owned(),
            route: route.to_owned(),
            started_ms: clock.now_ms,
            resolved_ms: None,
            is_silenced: false,
            signal,
            series,
            detail: String::new(),
            advice: String::new(),
        };
        Self {
            alert,
            onset_ms: clock.now_ms,
            backlog: 0.0,
        }
    }
}

/// What tells alerts apart: kind, service and route.
pub(crate) type AlertKey = (AlertKind, String, String);

impl Alert {
    pub(crate) fn key(&self) -> AlertKey {
        (self.kind, self.service.clone(), self.route.clone())
    }

    pub(crate) fn is_firing(&self) -> bool {
        self.resolved_ms.is_none()
    }
}

impl AlertKind {
    /// Whether it is about a part that is missing, and not about figures.
    pub(crate) fn is_outage(self) -> bool {
        matches!(
            self,
            Self::Member | Self::Quorum | Self::Service | Self::Backup
        )
    }
}
