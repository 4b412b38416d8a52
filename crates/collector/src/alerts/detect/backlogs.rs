//! [`Backlogs`]: the messages that wait for a consumer or in an outbox.
//!
//! Consumers report their lag. If a consumer stops reporting, its lag grows by the messages that
//! the publishers count. With a lag of N, the age of the oldest waiting message is the time
//! since the Nth most recent message was published.

use std::{collections::BTreeMap, sync::Arc};

use catena_exporter::Kind;

use super::{
    clock::{Clock, LONG, MEDIUM, SHORT},
    finding::{Finding, OUTBOX},
    limits::GAUGES_MAX,
    trend::{Trend, WINDOWS},
};
use crate::alerts::{Alert, AlertKind};
use crate::{ProcessReport, history::Bucket};

/// The longest that a message should wait, in buckets.
const WAIT_MAX: i64 = MEDIUM;

/// After this time without reports, a consumer counts as removed: a day by default.
const REMOVED_AFTER: i64 = 24 * LONG;

#[derive(Default)]
struct Backlog {
    messages: Trend,
    /// The age of the oldest message, in seconds.
    wait: Trend,
    reported_ms: i64,
}

#[derive(Default)]
pub(super) struct Backlogs {
    /// By service, and topic or [`OUTBOX`].
    backlogs: BTreeMap<(String, String), Backlog>,
    /// The running total of the messages of each topic.
    published: BTreeMap<String, Trend>,
    /// The messages of each topic since the last sample.
    fresh: BTreeMap<String, f64>,
}

impl Backlogs {
    /// Adds a bucket that has ended.
    pub(super) fn add(&mut self, bucket: &Bucket) {
        for (key, figures) in &bucket.series {
            if key.kind == Kind::Publish && self.fresh.len() < GAUGES_MAX {
                let sent = figures.count.saturating_sub(figures.errors);
                *self.fresh.entry(key.detail.clone()).or_default() += sent as f64;
            }
        }
    }

    pub(super) fn sample(&mut self, processes: &[Arc<ProcessReport>], clock: Clock) {
        let (reported, fresh) = (reported(processes), std::mem::take(&mut self.fresh));
        (self.backlogs).retain(|_, it| it.reported_ms > clock.ago(REMOVED_AFTER));
        for key in reported.keys() {
            if self.backlogs.len() < GAUGES_MAX || self.backlogs.contains_key(key) {
                self.backlogs.entry(key.clone()).or_default().reported_ms = clock.now_ms;
                self.published.entry(key.1.clone()).or_default();
            }
        }

        let fresh = |topic: &String| fresh.get(topic).copied().unwrap_or(0.0);
        self.published.retain(|topic, total| {
            total.add(clock, total.value() + fresh(topic));
            self.backlogs.keys().any(|key| key.1 == *topic)
        });

        for (key, backlog) in &mut self.backlogs {
            let unreported = [backlog.messages.value() + fresh(&key.1), 0.0];
            let [messages, mut wait] = reported.get(key).copied().unwrap_or(unreported);
            if let Some(total) = self.published.get(&key.1).filter(|_| key.1 != OUTBOX) {
                let oldest_ms = total.time_of(total.value() - messages);
                wait = (clock.now_ms - oldest_ms.unwrap_or(clock.now_ms)) as f64 / 1000.0;
            }
            backlog.messages.add(clock, messages);
            backlog.wait.add(clock, wait);
        }
    }

    pub(super) fn findings(&self, clock: Clock) -> Vec<Finding> {
        let findings = self.backlogs.iter().filter_map(|((service, topic), it)| {
            // While consumers work off a burst, its messages get older, but fewer.
            let mut windows = WINDOWS.to_vec();
            windows.retain(|&window| window > 32 && it.messages.slope(clock, window).is_some());
            let wait = Some(it.wait.value()).filter(|wait| *wait >= clock.seconds(WAIT_MAX / 3))?;
            let signal = it.wait.forecast(clock, clock.seconds(WAIT_MAX), &windows)?;
            let (name, series) = ((&**service, &**topic), it.wait.series());
            Some(Finding {
                onset_ms: clock.now_ms.saturating_sub((wait * 1000.0) as i64),
                backlog: it.messages.value(),
                ..Finding::new(clock, AlertKind::Lag, name, signal, series)
            })
        });
        findings.collect()
    }

    /// An alert goes on until the consumer has caught up. A collector that has never heard of the
    /// consumer does not know that it has.
    pub(super) fn holds(&self, alert: &Alert, clock: Clock) -> bool {
        let key = (alert.service.clone(), alert.route.clone());
        match self.backlogs.get(&key) {
            Some(backlog) => backlog.wait.value() >= clock.seconds(SHORT),
            None => alert.started_ms > clock.ago(REMOVED_AFTER),
        }
    }
}

/// The messages of each backlog, and for an outbox also their age.
fn reported(processes: &[Arc<ProcessReport>]) -> BTreeMap<(String, String), [f64; 2]> {
    let mut reported = BTreeMap::<_, [f64; 2]>::new();
    for metric in processes.iter().flat_map(|process| &process.metrics) {
        let label = |name: &str| metric.labels.get(name).cloned().unwrap_or_default();
        let (key, at) = match &*metric.name {
            "catena_queue_lag" => ((label("group"), label("topic")), 0),
            "catena_outbox_messages" => ((label("service"), OUTBOX.to_owned()), 0),
            "catena_outbox_age_seconds" => ((label("service"), OUTBOX.to_owned()), 1),
            _ => continue,
        };
        let values = reported.entry(key).or_default();
        values[at] = values[at].max(metric.value);
    }
    reported
}
