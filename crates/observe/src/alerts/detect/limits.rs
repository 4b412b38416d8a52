//! [`Limits`]: forecasts from the gauges that processes report.

use std::{collections::BTreeMap, sync::Arc};

use catena_data::QUEUE;
use catena_exporter::Metric;

use super::{
    clock::{Clock, LONG, SHORT},
    finding::{AlertKey, Finding, STORE},
    trend::{Trend, WINDOWS},
};
use crate::ProcessReport;
use crate::alerts::{Alert, AlertKind, Signal};

/// The most gauges that are followed.
pub(super) const GAUGES_MAX: usize = 5000;

/// How long before its expiry a certificate alerts, in buckets: 14 days by default.
const CERTIFICATE_NOTICE: i64 = 14 * 24 * LONG;

/// The share of a limit from which growth alerts. Below it, growth often ends by itself: a store
/// compacts at half of its quota, and a queue deletes old messages.
const FORECAST_FROM: f64 = 0.6;

/// The alert, the gauge, and the gauge of its limit, which has the same labels.
#[rustfmt::skip]
const PAIRS: [(AlertKind, &str, &str); 5] = [
    (AlertKind::StoreQuota, "catena_store_size_bytes", "catena_store_quota_bytes"),
    (AlertKind::Disk, STORE_DISK, "catena_store_disk_size_bytes"),
    (AlertKind::Disk, "catena_disk_free_bytes", "catena_disk_size_bytes"),
    (AlertKind::QueueBudget, "catena_queue_size_bytes", "catena_queue_budget_bytes"),
    (AlertKind::Outbox, "catena_outbox_messages", "catena_outbox_messages_max"),
];

const STORE_DISK: &str = "catena_store_disk_used_bytes";
const CERTIFICATE: &str = "catena_certificate_expiry_timestamp_seconds";

/// The values and the limit of each gauge.
#[derive(Default)]
pub(super) struct Limits(BTreeMap<AlertKey, (Trend, f64)>);

impl Limits {
    /// Of the instances of a service, the one closest to its limit counts.
    pub(super) fn sample(&mut self, processes: &[Arc<ProcessReport>], clock: Clock) {
        let mut worst = BTreeMap::<AlertKey, (f64, f64)>::new();
        for process in processes {
            let readings = process.metrics.iter();
            for (key, new) in readings.filter_map(|it| reading(it, process, clock)) {
                let known = worst.entry(key).or_insert(new);
                if new.1 - new.0 < known.1 - known.0 {
                    *known = new;
                }
            }
        }
        self.0.retain(|_, it| it.0.is_newer_than(clock, SHORT));
        for (key, (value, limit)) in worst {
            if self.0.len() < GAUGES_MAX || self.0.contains_key(&key) {
                let gauge = self.0.entry(key).or_default();
                gauge.0.add(clock, value);
                gauge.1 = limit;
            }
        }
    }

    pub(super) fn findings(&self, clock: Clock) -> Vec<Finding> {
        let findings = self.0.iter().filter_map(|(key, (trend, limit))| {
            let ((kind, service, route), value, limit) = (key, trend.value(), *limit);
            let (signal, series) = match kind {
                AlertKind::Certificate if limit - value > clock.seconds(CERTIFICATE_NOTICE) => None,
                AlertKind::Certificate => {
                    let signal = Signal::Forecast {
                        value,
                        limit,
                        seconds_left: (limit - value).max(0.0),
                    };
                    Some((signal, Vec::new()))
                }
                _ if value < FORECAST_FROM * limit => None,
                _ => Some((trend.forecast(clock, limit, &WINDOWS)?, trend.series())),
            }?;
            Some(Finding::new(clock, *kind, (service, route), signal, series))
        });
        findings.collect()
    }

    /// An alert goes on until its value falls, if the limit is near, or if this collector is too
    /// new to see a trend.
    pub(super) fn holds(&self, alert: &Alert, is_new: bool) -> bool {
        match (self.0.get(&alert.key()), alert.signal) {
            (Some((trend, current)), Signal::Forecast { value, limit, .. }) => {
                let is_same = *current <= limit && trend.value() >= value;
                is_same && (is_new || value >= 0.8 * limit)
            }
            _ => is_new,
        }
    }
}

/// The value and the limit that a metric stands for.
fn reading(
    metric: &Metric,
    process: &ProcessReport,
    clock: Clock,
) -> Option<(AlertKey, (f64, f64))> {
    let (kind, value, limit) = if metric.name == CERTIFICATE {
        let now = clock.now_ms as f64 / 1000.0;
        (AlertKind::Certificate, now, metric.value)
    } else {
        let (kind, _, limit) = PAIRS.iter().find(|it| it.1 == metric.name)?;
        let is_limit = |it: &&Metric| it.name == *limit && it.labels == metric.labels;
        let limit = process.metrics.iter().find(is_limit)?.value;
        match kind {
            AlertKind::Disk if metric.name != STORE_DISK => (*kind, limit - metric.value, limit),
            _ => (*kind, metric.value, limit),
        }
    };
    let service = match kind {
        AlertKind::StoreQuota => STORE,
        AlertKind::Disk if metric.name == STORE_DISK => STORE,
        AlertKind::QueueBudget => QUEUE,
        _ => metric.labels.get("service")?,
    };
    (limit > 0.0).then(|| ((kind, service.to_owned(), String::new()), (value, limit)))
}
