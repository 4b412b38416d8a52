//! [`Limits`]: forecasts from health checks, and from the gauges that processes report.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use catena_data::QUEUE;
use catena_exporter::Metric;

use super::{
    clock::{Clock, LONG, SHORT},
    finding::{AlertKey, Finding},
    trend::{Trend, WINDOWS},
};
use crate::ProcessReport;
use crate::alerts::{Alert, AlertKind, Signal};

/// The most gauges that are followed.
pub(super) const GAUGES_MAX: usize = 5000;

/// The most further services that an alert names, so that its text stays readable.
const USERS_MAX: usize = 20;

/// How long before its expiry a certificate alerts, in buckets: 14 days by default.
const CERTIFICATE_NOTICE: i64 = 14 * 24 * LONG;

/// The share of a limit from which growth alerts. Below it, growth often ends by itself: a store
/// compacts at half of its quota, and a queue deletes old messages.
const FORECAST_FROM: f64 = 0.6;

/// The alert, the gauge, and the gauge of its limit, which has the same labels.
#[rustfmt::skip]
const PAIRS: [(AlertKind, &str, &str); 2] = [
    (AlertKind::QueueBudget, "catena_queue_size_bytes", "catena_queue_budget_bytes"),
    (AlertKind::Outbox, "catena_outbox_messages", "catena_outbox_messages_max"),
];

/// The values and the limit of each gauge.
#[derive(Default)]
pub(super) struct Limits {
    gauges: BTreeMap<AlertKey, (Trend, f64)>,
    /// The gauges in the last sample.
    current: BTreeSet<AlertKey>,
    /// The hosts in the ids of each machine's instances. By default, an id is HOST-PORT.
    addresses: BTreeMap<String, BTreeSet<String>>,
}

impl Limits {
    /// Of several values for one alert, the one closest to its limit counts.
    pub(super) fn sample(
        &mut self,
        processes: &[Arc<ProcessReport>],
        checked: impl Iterator<Item = (AlertKey, (f64, f64))>,
        clock: Clock,
    ) {
        let mut worst = BTreeMap::from_iter(checked);
        self.addresses.clear();

        for process in processes {
            let ids = process
                .instances
                .iter()
                .filter_map(|it| it.id.rsplit_once('-'));
            let known = self.addresses.entry(process.machine.clone()).or_default();
            known.extend(ids.map(|(host, _)| host.to_owned()));

            let readings = process.metrics.iter();
            for (key, new) in readings.filter_map(|it| reading(it, process)) {
                let known = worst.entry(key).or_insert(new);
                if new.1 - new.0 < known.1 - known.0 {
                    *known = new;
                }
            }
        }

        self.gauges.retain(|_, it| it.0.is_newer_than(clock, SHORT));
        self.current.clear();

        for (key, (value, limit)) in worst {
            if self.gauges.len() < GAUGES_MAX || self.gauges.contains_key(&key) {
                let gauge = self.gauges.entry(key.clone()).or_default();
                gauge.0.add(clock, value);
                gauge.1 = limit;
                self.current.insert(key);
            }
        }
    }

    pub(super) fn findings(&self, clock: Clock) -> Vec<Finding> {
        let findings = self.current.iter().filter_map(|key| {
            let (trend, limit) = self.gauges.get(key)?;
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

            let addresses = self
                .addresses
                .get(route)
                .filter(|_| *kind == AlertKind::Certificate);
            Some(Finding {
                addresses: addresses.cloned().unwrap_or_default(),
                ..Finding::new(clock, *kind, (service, route), signal, series)
            })
        });

        let mut findings = Vec::from_iter(findings);
        name_other_users(&mut findings);
        findings
    }

    pub(super) fn has_value(&self, key: &AlertKey) -> bool {
        self.current.contains(key)
    }

    /// An alert goes on until its value falls, if the limit is near, or if this collector is too
    /// new to see a trend. `None` if there is no current value.
    pub(super) fn holds(&self, alert: &Alert, is_new: bool) -> Option<bool> {
        let (trend, current) = self.gauges.get(self.current.get(&alert.key())?)?;
        let Signal::Forecast { value, limit, .. } = alert.signal else {
            return Some(false);
        };
        let is_same = *current <= limit && trend.value() >= value;
        Some(is_same && (is_new || value >= 0.8 * limit))
    }
}

/// Sets [`Alert::shared_with`].
fn name_other_users(findings: &mut [Finding]) {
    let mut users = BTreeMap::<_, Vec<String>>::new();
    for finding in &*findings {
        for resource in finding.resources() {
            users
                .entry(resource)
                .or_default()
                .push(finding.alert.service.clone());
        }
    }

    for Finding { alert, .. } in findings {
        let all = alert.resource().and_then(|resource| users.get(&resource));
        let others = all
            .into_iter()
            .flatten()
            .filter(|user| **user != alert.service);
        alert.shared_with = others.take(USERS_MAX).cloned().collect();
    }
}

/// The value and the limit that a metric stands for.
fn reading(metric: &Metric, process: &ProcessReport) -> Option<(AlertKey, (f64, f64))> {
    let (kind, _, limit) = PAIRS.iter().find(|it| it.1 == metric.name)?;
    let service = match kind {
        AlertKind::QueueBudget => QUEUE,
        _ => metric.labels.get("service")?,
    };
    let key = (*kind, service.to_owned(), String::new());
    Some((key, (metric.value, process.limit(metric, limit)?)))
}
