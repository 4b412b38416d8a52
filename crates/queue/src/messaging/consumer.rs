//! [`Consumer`]: gives the messages of a topic to a [`Handler`].

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use catena_data::{Bucket, Lease, Message, Shards, Transaction, millis, now_ms};
use catena_middleware::{Error, Result, reasons, recover};
use catena_telemetry::trace::Tracer;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    Failures, Metrics, Note, barrier_trim::Trimmed, delivery_trace::DeliveryTrace, parking::Parking,
};
use crate::{Delivery, PARTITION_LOST, Queue, Subscription, dead_letters::ONLY_FOR};

/// The time limit of a handler.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a batch may take before its partitions go to other instances: each of its 256 messages can
/// use the time limit twice. An instance that has died loses them after the lease time.
const BATCH_TIME_MAX: Duration = Duration::from_secs(3600);

/// After this time, a transaction takes no further message, because it blocks other writers.
const TRANSACTION_TIME: Duration = Duration::from_millis(50);

/// The shortest time between two commits of offsets. After a crash, the messages received since the last
/// commit are delivered again.
const COMMIT_INTERVAL: Duration = Duration::from_millis(250);

/// The most messages that wait in memory while the first database cannot park them. These are the
/// replies to the work of a few seconds, because a blocked shard accepts no new work.
const HELD_MAX: usize = 4096;

/// Handles the messages of a topic.
#[async_trait]
pub trait Handler: Send + Sync + 'static {
    /// Applies a message within 5 seconds. Several messages can share the transaction.
    ///
    /// Only what the handler does in `tx` happens exactly once; it may be called again for the same
    /// message. After an error or a panic, the message is tried again later. Meanwhile, later messages
    /// with the same key wait, and other keys continue.
    async fn handle(&self, tx: &mut Transaction, message: &Message) -> Result<()>;

    /// The bucket whose shard the transaction uses. With `None`, it uses the first database.
    fn bucket(&self, _message: &Message) -> Option<Bucket> {
        None
    }

    /// With `true`, the handler also gets duplicates, and must recognise them itself. Otherwise, a
    /// message with a bucket needs the barriers of all shards, because records do not move with buckets.
    fn recognises_duplicates(&self) -> bool {
        false
    }
}

pub(super) struct Consumer {
    pub(super) topic: String,
    pub(super) group: &'static str,
    pub(super) handler: Box<dyn Handler>,
    pub(super) shards: Shards,
    pub(super) parking: Parking,
    pub(super) trimmed: Note<Trimmed>,
    pub(super) barrier_retention: Duration,
    pub(super) metrics: Metrics,
    pub(super) tracer: Tracer,
    /// If there is a lease, only its holder consumes. With SQLite, further instances would only
    /// compete for the write lock, with smaller batches.
    pub(super) lease: Option<Lease>,
}

impl Consumer {
    /// After a failure, it leaves the group, so that an instance with a working database takes over.
    pub(super) async fn run(self: Arc<Self>, queue: Arc<dyn Queue>, stopping: CancellationToken) {
        let mut failures = Failures::new(self.group, &format!("consume the topic {}", self.topic));
        loop {
            let join = async {
                if let Some(mut lease) = self.lease.clone() {
                    lease.held().await;
                }
                self.parking.check_room().await?;
                queue
                    .subscribe_patiently(&self.topic, self.group, BATCH_TIME_MAX)
                    .await
            };

            let result = match stopping.run_until_cancelled(join).await {
                Some(Ok(mut subscription)) => {
                    let result = self
                        .consume(&mut *subscription, &stopping, &mut failures)
                        .await;
                    subscription.close().await;
                    result
                }
                Some(Err(error)) => Err(error),
                None => return,
            };
            stopping.run_until_cancelled(failures.check(result)).await;
        }
    }

    async fn consume(
        &self,
        subscription: &mut dyn Subscription,
        stopping: &CancellationToken,
        failures: &mut Failures,
    ) -> Result<()> {
        let (mut committed, mut held) = (Instant::now(), Vec::new());
        while self.lease.as_ref().is_none_or(Lease::is_held)
            && let Some(batch) = stopping.run_until_cancelled(subscription.receive()).await
        {
            let batch = self.hold_back(batch?, &mut held);
            if !batch.is_empty() {
                let database = &self.shards.databases()[0];
                database.in_place(self.process(batch)).await?;
            }
            if held.is_empty() && committed.elapsed() >= COMMIT_INTERVAL {
                match subscription.commit().await {
                    Err(error) if !error.is(&PARTITION_LOST) => return Err(error),
                    Ok(()) | Err(_) => committed = Instant::now(),
                }
                failures.on_success();
            }
        }

        match held.is_empty() {
            true => subscription.commit().await,
            false => Ok(()),
        }
    }

    /// Returns the messages to process. While the first database is blocked, it cannot park messages. So
    /// those of unavailable shards wait in `held`, with their offsets uncommitted, and other shards continue.
    fn hold_back(&self, batch: Vec<Delivery>, held: &mut Vec<Delivery>) -> Vec<Delivery> {
        if self.shards.is_first_available() || held.len() >= HELD_MAX {
            held.extend(batch);
            return std::mem::take(held);
        }

        let mut ready = Vec::new();
        for delivery in batch {
            let message = &delivery.message;
            let is_available = self
                .handler
                .bucket(message)
                .is_some_and(|bucket| self.shards.is_available(bucket));
            match is_available
                && held
                    .iter()
                    .all(|earlier| earlier.message.key != message.key)
            {
                true => ready.push(delivery),
                false => held.push(delivery),
            }
        }
        ready
    }

    /// Removes the duplicates that are too old for the barrier.
    async fn remove_trimmed(&self, batch: &mut Vec<Delivery>) -> Result<()> {
        let recent_ms = now_ms() - millis(self.barrier_retention);
        let is_old = |delivery: &Delivery| delivery.sent_ms.is_some_and(|ms| ms < recent_ms);
        if batch.iter().any(is_old)
            && let Some(trimmed) = self.trimmed.read().await?
        {
            batch.retain(|delivery| !trimmed.contains(delivery));
        }
        Ok(())
    }

    /// Applies or parks each message.
    async fn process(&self, mut batch: Vec<Delivery>) -> Result<()> {
        self.remove_trimmed(&mut batch).await?;
        let messages = batch.iter().map(|delivery| &delivery.message);
        let is_own = |message: &&Message| {
            message
                .headers
                .get(ONLY_FOR)
                .is_none_or(|group| group == self.group)
        };
        let messages: Vec<&Message> = messages.filter(is_own).collect();
        if messages.is_empty() {
            return Ok(());
        }

        let mut parked_keys = self.parking.parked_keys(&messages).await?;
        let (mut waiting, ready): (Vec<_>, Vec<_>) = messages
            .into_iter()
            .partition(|message| parked_keys.contains(&message.key));

        let mut by_shard: BTreeMap<usize, Vec<&Message>> = BTreeMap::new();
        for message in ready {
            by_shard
                .entry(self.shard_of(message))
                .or_default()
                .push(message);
        }

        for messages in by_shard.values() {
            let mut rest = &messages[..];
            while !rest.is_empty()
                && let Ok(count) = self.apply(rest).await
            {
                rest = &rest[count..];
            }

            // If messages remain, a batch has failed and was rolled back. Apply them one by one, and park those that fail.
            for &message in rest {
                if parked_keys.contains(&message.key) {
                    waiting.push(message);
                } else if let Err(error) = self.apply(&[message]).await {
                    self.parking.park_failed(message, &error).await?;
                    parked_keys.insert(message.key.clone());
                }
            }
        }
        self.parking.park_waiting(&waiting).await
    }

    fn shard_of(&self, message: &Message) -> usize {
        self.handler
            .bucket(message)
            .map_or(0, |bucket| self.shards.index_of(bucket))
    }

    /// Applies the first messages in one transaction, and returns their number.
    pub(super) async fn apply(&self, messages: &[&Message]) -> Result<usize> {
        let mut traces = vec![DeliveryTrace::start(&self.tracer, messages[0])];
        let result = self.apply_traced(messages, &mut traces).await;
        let count = traces.len();
        for trace in traces {
            match &result {
                // Each message of a failed batch is tried again on its own.
                Err(_) if messages.len() > 1 => trace.roll_back(),
                result => trace.finish(result.as_ref().err()),
            }
        }

        result?;
        self.metrics
            .consumed
            .with_label_values(&[&self.topic, self.group])
            .inc_by(count as u64);
        Ok(count)
    }

    /// Adds a trace for each message after the first.
    async fn apply_traced<'a>(
        &self,
        messages: &[&'a Message],
        traces: &mut Vec<DeliveryTrace<'a>>,
    ) -> Result<()> {
        let database = &self.shards.databases()[self.shard_of(messages[0])];
        let mut tx = traces[0].span.clone().scope(database.begin()).await?;
        let begun = Instant::now();
        for (index, message) in messages.iter().enumerate() {
            if index > 0 {
                traces.push(DeliveryTrace::start(&self.tracer, message));
            }
            traces[index]
                .span
                .clone()
                .scope(self.handle(&mut tx, message))
                .await?;
            if begun.elapsed() > TRANSACTION_TIME {
                break;
            }
        }

        // The shared commit appears in the first trace that is sampled.
        let sampled = traces.iter().find(|trace| trace.span.is_recording());
        let span = sampled.unwrap_or(&traces[0]).span.clone();
        span.scope(tx.commit()).await
    }

    async fn handle(&self, tx: &mut Transaction, message: &Message) -> Result<()> {
        let bucket = self.handler.bucket(message);
        if let Some(bucket) = bucket {
            self.shards.lock(tx, bucket).await?;
        }

        let name = || format!("{}/{}", self.topic, message.id);
        let is_new = match bucket {
            _ if self.handler.recognises_duplicates() => true,
            Some(_) => self.shards.first_time(tx, &name()).await?,
            None => tx.first_time(&name()).await?,
        };

        if is_new {
            let handled = timeout(
                HANDLER_TIMEOUT,
                recover::catch(self.handler.handle(tx, message)),
            )
            .await;
            handled.map_err(|_elapsed| Error::of(&reasons::DEADLINE_EXCEEDED))???;
        }
        Ok(())
    }
}
