//! [`AlertKind`]: the checks that raise alerts, each with its names and properties.

use serde::{Deserialize, Serialize};

/// What an alert is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertKind {
    /// Too many requests or messages fail.
    Errors,
    /// Too many requests or messages are slow.
    Latency,
    /// The latency approaches its objective. Values are milliseconds.
    LatencyForecast,
    /// The store approaches its quota. Values are bytes.
    StoreQuota,
    /// A disk fills. Values are used bytes.
    Disk,
    /// The queue approaches its budget. Values are bytes.
    QueueBudget,
    /// An outbox approaches its limit. Values are messages.
    Outbox,
    /// Consumers fall behind. Values are the seconds that the oldest message has waited.
    Lag,
    /// A certificate expires. Values are seconds since 1970.
    Certificate,
    /// A member of the store does not work.
    Member,
    /// The store has no quorum, or this machine cannot reach it.
    Quorum,
    /// A service has lost all instances, or reports a problem that it cannot repair.
    Service,
    /// A backup has failed or is overdue, or keys that Catena needs were deleted.
    Backup,
}

/// How the alerts of a kind are resolved, and grouped into incidents.
#[derive(PartialEq)]
pub(super) enum Property {
    /// The alert is about a part that is missing, and not about metrics.
    Outage,
    /// The alert can last for days.
    Lasting,
    /// A full disk can cause the alert.
    NeedsDisk,
}

/// A title in English and in Chinese.
type Titles = (&'static str, &'static str);

impl AlertKind {
    /// All kinds.
    pub const ALL: [Self; 13] = [
        Self::Errors,
        Self::Latency,
        Self::LatencyForecast,
        Self::StoreQuota,
        Self::Disk,
        Self::QueueBudget,
        Self::Outbox,
        Self::Lag,
        Self::Certificate,
        Self::Member,
        Self::Quorum,
        Self::Service,
        Self::Backup,
    ];

    #[rustfmt::skip]
    fn declaration(self) -> (&'static str, Titles, &'static [Property]) {
        use Property::{Lasting, NeedsDisk, Outage};

        match self {
            Self::Errors => ("errors", ("errors", "错误"), &[NeedsDisk]),
            Self::Latency => ("latency", ("latency", "延迟"), &[]),
            Self::LatencyForecast => ("latency_forecast", ("rising latency", "延迟上升"), &[]),
            Self::StoreQuota => ("store_quota", ("quota of the store", "存储配额"), &[]),
            Self::Disk => ("disk", ("disk", "磁盘"), &[Lasting]),
            Self::QueueBudget => ("queue_budget", ("budget of the queue", "队列容量"), &[]),
            Self::Outbox => ("outbox", ("outbox", "发件箱"), &[]),
            Self::Lag => ("lag", ("lag", "消费积压"), &[]),
            Self::Certificate => ("certificate", ("certificate", "证书"), &[Lasting]),
            Self::Member => ("member", ("member does not work", "成员故障"), &[Outage, Lasting]),
            Self::Quorum => ("quorum", ("quorum unavailable", "多数派不可用"), &[Outage]),
            Self::Service => ("service", ("service fails", "服务故障"), &[Outage, NeedsDisk]),
            Self::Backup => ("backup", ("backup failed, or keys deleted", "备份失败或键被删除"), &[Outage, Lasting, NeedsDisk]),
        }
    }

    /// The name in JSON, in labels and in flags.
    pub fn name(self) -> &'static str {
        self.declaration().0
    }

    /// The title in the console, in English and in Chinese.
    pub fn titles(self) -> Titles {
        self.declaration().1
    }

    pub(super) fn has(self, property: Property) -> bool {
        self.declaration().2.contains(&property)
    }

    pub(crate) fn is_outage(self) -> bool {
        self.has(Property::Outage)
    }
}
