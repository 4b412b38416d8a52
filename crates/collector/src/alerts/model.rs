//! Incidents, objectives and silences as the collector returns them.
//!
//! Times are in milliseconds since 1970. [`Alert`], [`Cause`] and [`Evidence`] implement `Display`,
//! in English.

use serde::{Deserialize, Serialize};

use super::{AlertKind, Severity};

/// Related alerts, and their likely causes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Incident {
    /// The number of the incident.
    pub id: u64,
    /// When its first alert has begun.
    pub opened_ms: i64,
    /// When its last alert has ended; `None` while it is open.
    pub resolved_ms: Option<i64>,
    /// The oldest first.
    pub alerts: Vec<Alert>,
    /// At most three, the most likely first.
    pub causes: Vec<Cause>,
}

impl Incident {
    /// Whether silences cover all alerts that still fire.
    pub fn is_silenced(&self) -> bool {
        let mut firing = self.alerts.iter().filter(|it| it.resolved_ms.is_none());
        self.resolved_ms.is_none() && firing.all(|it| it.is_silenced)
    }
}

/// An objective that burns its budget too fast, a limit that will be reached soon, or a failed check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Alert {
    /// What is wrong.
    pub kind: AlertKind,
    /// The service; `store` or `queue` for their members and limits.
    pub service: String,
    /// The route, topic, member or machine, or empty for the whole service.
    pub route: String,
    /// When it has begun.
    pub started_ms: i64,
    /// When it has ended; `None` while it fires.
    pub resolved_ms: Option<i64>,
    /// The stored alerts of 0.4.0 lack it, so [`Alert::severity()`] also looks at the signal.
    pub(crate) severity: Option<Severity>,
    /// When its severity has last risen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub escalated_ms: Option<i64>,
    /// The other services that use the same certificate or directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shared_with: Vec<String>,
    /// The member on whose machine the subject is. Its removal ends the alert.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) member: String,
    /// Whether a silence covers it.
    pub is_silenced: bool,
    /// The figures from the last time at which its condition held.
    pub signal: Signal,
    /// Up to 30 values for a sparkline, the oldest first: the share of bad events, or the value that
    /// approaches its limit.
    pub series: Vec<f64>,
    /// For [`Signal::Check`]: what the check has found.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
    /// What to do, if a health check knows it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub advice: String,
}

/// The figures that have raised an alert.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Signal {
    /// The error budget burns too fast.
    Burn {
        /// The burn rate in the long window. At 1, the budget lasts exactly.
        rate: f64,
        /// The burn rate from which this window alerts.
        threshold: f64,
        /// The length of the long window.
        window_seconds: f64,
        /// The share of bad events in the short window, from 0 to 1.
        bad_ratio: f64,
    },
    /// A limit will be reached.
    Forecast {
        /// The current value, in the unit of the [`AlertKind`].
        value: f64,
        /// The limit.
        limit: f64,
        /// The time until the limit is reached; 0 if it is.
        seconds_left: f64,
    },
    /// A health check fails.
    Check,
}

/// A likely cause of an incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Cause {
    /// What it is.
    pub kind: CauseKind,
    /// The name of its node in the topology, `store`, or the name of a configuration document.
    pub name: String,
    /// The instance, if the other instances of the service are well.
    pub instance: Option<String>,
    /// Its share of the scores of all candidates, from 0 to 1.
    pub score: f64,
    /// What speaks for it.
    pub evidence: Vec<Evidence>,
}

/// What a cause is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CauseKind {
    /// A service as a whole.
    Service,
    /// One instance of a service.
    Instance,
    /// A database.
    Database,
    /// A cache.
    Cache,
    /// The queue.
    Queue,
    /// A service that does not keep up with its messages.
    Consumer,
    /// A server that is only known from its callers.
    External,
    /// The store.
    Store,
    /// A new instance or version of a service.
    Deployment,
    /// A change of a configuration document.
    Configuration,
}

/// An observation that speaks for a cause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Evidence {
    /// The mean latency has risen.
    Latency { normal_ms: f64, recent_ms: f64 },
    /// The share of failures, from 0 to 1, has risen.
    Errors { normal: f64, recent: f64 },
    /// The operations per second have changed.
    Rate { normal: f64, recent: f64 },
    /// The process uses more CPU, in cores.
    Saturation { normal: f64, recent: f64 },
    /// The process has sent no report since this time.
    Silent { since_ms: i64 },
    /// Messages wait for it.
    Backlog { messages: f64 },
    /// The value of an alert approaches its limit.
    Limit {
        kind: AlertKind,
        value: f64,
        limit: f64,
    },
    /// An instance has started. The version may be empty.
    Deployed { at_ms: i64, version: String },
    /// A configuration document has changed.
    Configured { at_ms: i64, document: String },
}

/// An objective, and how fast its budget burns.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ObjectiveStatus {
    /// The service.
    pub service: String,
    /// The route or topic, or empty for all that have no objective of their own.
    pub route: String,
    /// [`AlertKind::Errors`] or [`AlertKind::Latency`].
    pub kind: AlertKind,
    /// The share of events that must be good, from 0 to 1.
    pub target: f64,
    /// For latency: the time within which an event is good.
    pub latency_ms: Option<f64>,
    /// The events in the last hour (360 buckets).
    pub events: u64,
    /// The burn rate in the last 5 minutes (30 buckets).
    pub burn_rate_short: f64,
    /// The burn rate in the last hour.
    pub burn_rate_long: f64,
}

/// Keeps matching alerts from being delivered until its end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    /// The number of the silence.
    pub id: u64,
    /// The service of the alerts, or `None` for all.
    pub service: Option<String>,
    /// The kind of the alerts, or `None` for all.
    pub kind: Option<AlertKind>,
    /// The incident of the alerts, or `None` for all.
    pub incident: Option<u64>,
    /// The highest severity of the alerts, or `None` for all.
    pub severity: Option<Severity>,
    /// Who has created it.
    pub author: String,
    /// The reason.
    pub comment: String,
    /// When it was created.
    pub created_ms: i64,
    /// When it ends.
    pub ends_ms: i64,
}

/// A request for a [`Silence`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NewSilence {
    /// The service of the alerts, or `None` for all.
    pub service: Option<String>,
    /// The kind of the alerts, or `None` for all.
    pub kind: Option<AlertKind>,
    /// The incident of the alerts, or `None` for all.
    pub incident: Option<u64>,
    /// The highest severity of the alerts; see [`NewSilence::highest_severity`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// Who creates it; required.
    pub author: String,
    /// The reason; at most 1,000 bytes.
    pub comment: String,
    /// The time until its end; at most 30 days.
    pub duration_ms: u64,
}
