//! [`KafkaSubscription`]: a member of a consumer group.

use std::{collections::HashMap, mem::take, sync::Arc, time::Duration};

use async_trait::async_trait;
use catena_middleware::{Error, Result};
use futures_util::FutureExt;
use rdkafka::{
    Offset, TopicPartitionList,
    consumer::{CommitMode, Consumer, StreamConsumer},
    error::{KafkaError, RDKafkaErrorCode as Code},
};
use tokio::{
    sync::Mutex,
    time::{Instant, error::Elapsed, timeout, timeout_at},
};

use super::{
    cluster::{Cluster, TIMEOUT, group_id, retry},
    context::{Context, lock},
    record,
    threads::{DropOnThread, blocking},
};
use crate::{
    Delivery, PARTITION_LOST, QUEUE_UNAVAILABLE, Subscription, dead_letters, queue::BATCH_MAX,
};

/// How long `receive` waits for a message.
const RECEIVE_WAIT: Duration = Duration::from_millis(500);

/// The lock keeps `receive` from moving the positions while a commit, whose future was dropped, runs.
pub(super) struct KafkaSubscription(DropOnThread<Arc<Mutex<Member>>>);

struct Member {
    consumer: StreamConsumer<Context>,
    cluster: Arc<Cluster>,
    topic: String,
    is_replay: bool,
    /// The positions at the last commit. A `TopicPartitionList` would keep the consumer from ending.
    committed: HashMap<(String, i32), Offset>,
    /// An error that ends this subscription. librdkafka would skip messages that it cannot read.
    failure: Option<Error>,
}

impl KafkaSubscription {
    pub(super) fn join(
        cluster: &Arc<Cluster>,
        topic: &str,
        group: &str,
        patience: Duration,
    ) -> Result<Self> {
        let id = group_id(topic, group);
        let session_ms = cluster.address.config.get("session.timeout.ms");
        let session_ms = session_ms.and_then(|text| text.parse().ok());
        let session_ms: u128 = session_ms.unwrap_or(cluster.options.lease_time.as_millis());
        // A thread of librdkafka sends the heartbeats, also while the member handles its messages.
        let poll_ms = session_ms.max(patience.as_millis());
        let consumer: StreamConsumer<Context> = cluster.consumer(&[
            ("group.id", &id),
            ("partition.assignment.strategy", "range"),
            ("session.timeout.ms", &session_ms.to_string()),
            ("max.poll.interval.ms", &poll_ms.to_string()),
            (
                "heartbeat.interval.ms",
                &(session_ms / 10).min(1000).to_string(),
            ),
            // New partitions are noticed after this time.
            ("topic.metadata.refresh.interval.ms", "5000"),
            ("metadata.max.age.ms", "900000"),
        ])?;

        cluster.check(consumer.subscribe(&[topic]))?;
        cluster.note_joined(id);

        let member = Member {
            consumer,
            cluster: cluster.clone(),
            topic: topic.to_owned(),
            is_replay: group == dead_letters::REPLAY_GROUP
                && dead_letters::is_dead_letter_topic(topic),
            committed: HashMap::new(),
            failure: None,
        };
        Ok(Self(DropOnThread::new(Arc::new(Mutex::new(member)))))
    }
}

impl Member {
    /// Waits only while the batch is empty, so that a dropped future loses nothing.
    async fn receive(&mut self) -> Result<Vec<Delivery>> {
        let (end, mut batch) = (Instant::now() + RECEIVE_WAIT, Vec::new());
        while batch.len() < BATCH_MAX && self.failure.is_none() {
            let next = match batch.is_empty() {
                true => timeout_at(end, self.consumer.recv()).await.ok(),
                false => self.consumer.recv().now_or_never(),
            };
            match next {
                None => break,
                Some(Ok(record)) => {
                    batch.push(record::decode(&record));
                    lock(&self.consumer.context().received).from_own_partitions = true;
                }
                Some(Err(error)) => match error.rdkafka_error_code() {
                    Some(Code::AllBrokersDown) if batch.is_empty() => {
                        return self.cluster.check(Err(error));
                    }
                    _ if is_transient(&error) => {}
                    _ => self.failure = Some(self.cluster.context.unavailable(error)),
                },
            }
        }

        match &self.failure {
            Some(error) if batch.is_empty() => Err(error.clone()),
            _ => Ok(batch),
        }
    }

    /// Commits the consumer's positions. Unlike the offsets of messages, they also pass the markers
    /// of transactions.
    fn commit(&mut self) -> Result<()> {
        let positions = self.cluster.check(self.consumer.position())?;
        let mut moved = TopicPartitionList::new();
        for position in positions.elements() {
            let (partition, offset) = (position.partition(), position.offset());
            let before = self.committed.get(&(self.topic.clone(), partition));
            if matches!(offset, Offset::Offset(_)) && before != Some(&offset) {
                (self.cluster).check(moved.add_partition_offset(&self.topic, partition, offset))?;
            }
        }

        let mut is_refused = false;
        if moved.count() > 0 {
            match retry(|| self.consumer.commit(&moved, CommitMode::Sync)) {
                Err(error) if is_fenced(&error) => is_refused = true,
                result => {
                    self.cluster.check(result)?;
                    self.committed = positions.to_topic_map();
                    self.delete_dead_letters();
                }
            }
        }

        let received = take(&mut *lock(&self.consumer.context().received));
        match received.from_lost_partitions || (is_refused && received.from_own_partitions) {
            true => Err(Error::of(&PARTITION_LOST)),
            false => Ok(()),
        }
    }

    /// Kafka forgets the offsets of a group that has had no members for a week. Dead letters that were
    /// replayed or discarded would then appear again.
    fn delete_dead_letters(&self) {
        if self.is_replay
            && let Err(error) = self.cluster.delete_committed(&self.topic)
        {
            tracing::warn!(topic = self.topic, ?error, "cannot delete old dead letters");
        }
    }
}

/// Whether librdkafka recovers from an error by itself.
fn is_transient(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(
            Code::AllBrokersDown
                | Code::BrokerTransportFailure
                | Code::OperationTimedOut
                | Code::PollExceeded
                | Code::Resolve
        )
    )
}

fn is_fenced(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(
            Code::AssignmentLost
                | Code::IllegalGeneration
                | Code::RebalanceInProgress
                | Code::UnknownMemberId
        )
    )
}

/// A commit of librdkafka has no time limit of its own.
fn commit_timed_out(_: Elapsed) -> Error {
    Error::of(&QUEUE_UNAVAILABLE).with_message("Kafka: a commit has timed out")
}

#[async_trait]
impl Subscription for KafkaSubscription {
    async fn receive(&mut self) -> Result<Vec<Delivery>> {
        let member = timeout(TIMEOUT, self.0.lock()).await;
        member.map_err(commit_timed_out)?.receive().await
    }

    async fn commit(&mut self) -> Result<()> {
        let commit = async {
            let mut member = Arc::clone(&self.0).lock_owned().await;
            blocking(move || member.commit()).await
        };
        timeout(2 * TIMEOUT, commit)
            .await
            .map_err(commit_timed_out)?
    }

    async fn close(self: Box<Self>) {
        self.0.close().await;
    }
}
