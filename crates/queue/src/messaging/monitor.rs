//! Measures the outboxes and the lag of a service.

use std::{sync::Arc, time::Duration};

use catena_data::{Database, Listener, outbox};
use catena_middleware::{Error, Reason, Result};
use futures_util::future::select_all;
use tokio::time::sleep;

use super::messaging::Shared;
use crate::{QUEUE_FULL, dead_letters};

/// Too many messages wait in the outbox, because the queue is down or too slow.
pub static OUTBOX_FULL: Reason = Reason::new(
    503,
    "OUTBOX_FULL",
    "待发送的消息过多",
    "too many messages wait to be sent",
);

const CAPACITY_INTERVAL: Duration = Duration::from_secs(1);
const LAG_INTERVAL: Duration = Duration::from_secs(5);

/// The failed reads in a row after which the first database counts as down.
const FAILURES_MAX: u32 = 3;

/// The results of the last measurements.
#[derive(Clone, Debug, Default)]
pub(super) struct Status {
    pub(super) is_outbox_full: bool,
    pub(super) is_queue_full: bool,
    pub(super) database_error: Option<Error>,
}

impl Status {
    pub(super) fn check_capacity(&self) -> Result<()> {
        let reason = match (self.is_queue_full, self.is_outbox_full) {
            (true, _) => &QUEUE_FULL,
            (false, true) => &OUTBOX_FULL,
            (false, false) => return Ok(()),
        };
        Err(Error::of(reason).with_retry_after(5 * CAPACITY_INTERVAL))
    }
}

/// The databases that a measurement reads.
struct Sources(Vec<Listener>);

impl Sources {
    /// `None` stands for Kafka.
    fn new<'a>(databases: impl IntoIterator<Item = Option<&'a Database>>) -> Self {
        let listeners = databases.into_iter().map(|it| Some(it?.listen("")));
        Self(listeners.collect::<Option<_>>().unwrap_or_default())
    }

    /// Pauses. A measurement that `is_stable` changes only with a write, so the pause then lasts until there is one.
    async fn pause(&mut self, pause: Duration, is_stable: bool) {
        sleep(pause).await;
        if is_stable && !self.0.is_empty() {
            select_all(self.0.iter_mut().map(|it| Box::pin(it.wait_for_write()))).await;
        }
    }
}

pub(super) async fn watch_outboxes(shared: Arc<Shared>) {
    let outbox_max = shared
        .metrics
        .outbox_max
        .with_label_values(&[shared.service]);
    outbox_max.set(shared.options.outbox_max.try_into().unwrap_or(i64::MAX));

    let mut sources = Sources::new(shared.shards.databases().iter().map(Some));
    let mut failures = 0;
    loop {
        let mut backlogs = Vec::new();
        for database in shared.shards.in_use() {
            backlogs.push(outbox::backlog(database).await);
        }

        let error = backlogs[0].as_ref().err().cloned();
        failures = if error.is_some() { failures + 1 } else { 0 };

        let known = || backlogs.iter().flatten();
        let (metrics, service) = (&shared.metrics, [shared.service]);
        metrics
            .outbox
            .with_label_values(&service)
            .set(known().map(|backlog| backlog.messages).sum());

        let unavailable = shared.shards.unavailable_buckets();
        metrics
            .unavailable_buckets
            .with_label_values(&service)
            .set(unavailable as i64);

        let age = known().map(|backlog| backlog.age).max().unwrap_or_default();
        metrics
            .outbox_age
            .with_label_values(&service)
            .set(age.as_secs().cast_signed());
        shared.status.send_modify(|status| {
            status.is_outbox_full = known()
                .any(|backlog| backlog.messages.cast_unsigned() >= shared.options.outbox_max);
            status.database_error = error.filter(|_| failures >= FAILURES_MAX);
        });

        let are_empty = backlogs
            .iter()
            .all(|it| it.as_ref().is_ok_and(|it| it.messages == 0));
        // A shard can become blocked without a write.
        let is_stable = are_empty && backlogs.len() == 1 && unavailable == 0;
        sources.pause(CAPACITY_INTERVAL, is_stable).await;
    }
}

/// This is a task of its own, because a queue that is down answers slowly.
pub(super) async fn watch_queue_size(shared: Arc<Shared>) {
    let mut sources = Sources::new([shared.queue.database()]);
    loop {
        let is_full = shared.queue.is_full().await.ok();
        shared
            .status
            .send_modify(|status| status.is_queue_full = is_full == Some(true));
        sources.pause(CAPACITY_INTERVAL, is_full.is_some()).await;
    }
}

/// After an error, a metric keeps its last value. The consumers log the errors.
pub(super) async fn watch_lag(shared: Arc<Shared>) {
    let (queue, metrics) = (&*shared.queue, &shared.metrics);
    let mut sources = Sources::new([queue.database(), shared.shards.databases().first()]);
    sleep(CAPACITY_INTERVAL).await;

    loop {
        let size = queue.size().await;
        if let Ok(Some((size, budget))) = size {
            for (gauge, bytes) in [(&metrics.size, size), (&metrics.budget, budget)] {
                gauge
                    .with_label_values(&[""; 0])
                    .set(bytes.try_into().unwrap_or(i64::MAX));
            }
        }

        for consumer in shared.consumers() {
            let labels @ [topic, group] = [consumer.topic.as_str(), consumer.group];
            if let Ok(Some(topic)) = queue.topic(topic).await {
                metrics.lag.with_label_values(&labels).set(topic.lag(group));
                metrics
                    .partitions
                    .with_label_values(&labels)
                    .set(topic.partitions.len() as i64);
            }

            if let Ok(dead) = dead_letters::count(queue, topic, group).await {
                metrics.dead.with_label_values(&labels).set(dead);
            }
            if let Ok((parked, _)) = consumer.parking.measure().await {
                metrics.parked.with_label_values(&labels).set(parked);
            }
        }
        sources.pause(LAG_INTERVAL, size.is_ok()).await;
    }
}
