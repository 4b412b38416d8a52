//! [`Severity`]: how urgent an alert is.

use serde::{Deserialize, Serialize};

use super::{Alert, AlertKind, Incident, Signal};

/// The burn rate of the fast rule of an objective.
pub(super) const FAST_BURN: f64 = 14.4;

/// The share of failed requests from which a service counts as down.
pub(super) const MOSTLY_FAILING: f64 = 0.5;

/// The share of a limit from which even small writes fail.
const EXHAUSTED: f64 = 0.999;

/// How urgent an alert is, in rising order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// The subject works, but will fail.
    Warning,
    /// The subject fails in part.
    Error,
    /// The subject does not work.
    Critical,
}

impl Severity {
    pub(super) const ALL: [Self; 3] = [Self::Warning, Self::Error, Self::Critical];

    /// The name in JSON, in labels and in flags.
    pub fn name(self) -> &'static str {
        match self {
            Self::Warning => "warning",
            Self::Error => "error",
            Self::Critical => "critical",
        }
    }

    pub(super) fn of(kind: AlertKind, signal: Signal) -> Self {
        use AlertKind::{Certificate, Disk, Errors, Outbox, QueueBudget, Quorum, Service};

        match (kind, signal) {
            (_, Signal::Forecast { seconds_left, .. }) if seconds_left > 0.0 => Self::Warning,
            (Certificate | Quorum | Service, _) => Self::Critical,
            (Disk | Outbox | QueueBudget, Signal::Forecast { value, limit, .. })
                if value >= EXHAUSTED * limit =>
            {
                Self::Critical
            }
            (Errors, Signal::Burn { bad_ratio, .. }) if bad_ratio >= MOSTLY_FAILING => {
                Self::Critical
            }
            (_, Signal::Burn { threshold, .. }) if threshold < FAST_BURN => Self::Warning,
            _ => Self::Error,
        }
    }
}

impl Alert {
    /// How urgent it is.
    pub fn severity(&self) -> Severity {
        self.severity
            .unwrap_or_else(|| Severity::of(self.kind, self.signal))
    }

    /// When it has begun, or when its severity has last risen.
    pub(super) fn worsened_ms(&self) -> i64 {
        self.escalated_ms.unwrap_or(self.started_ms)
    }
}

impl Incident {
    /// The oldest of the most severe alerts. Alerts that fire come before resolved ones.
    pub fn worst_alert(&self) -> Option<&Alert> {
        self.alerts
            .iter()
            .rev()
            .max_by_key(|it| (it.is_firing(), it.severity()))
    }
}
