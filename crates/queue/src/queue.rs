//! [`Queue`]: the interface of both back ends.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use catena_data::{Database, Message, murmur2};
use catena_middleware::{Error, Reason, Result, reasons};

use crate::{Options, Published, Weakness, kafka, sql::SqlQueue};

/// The queue has reached its size limit.
pub static QUEUE_FULL: Reason = Reason::new(503, "QUEUE_FULL", "队列已满", "the queue is full");

/// The queue cannot be reached, or a topic is getting more partitions.
pub static QUEUE_UNAVAILABLE: Reason = Reason::new(
    503,
    "QUEUE_UNAVAILABLE",
    "队列不可用",
    "the queue is unavailable",
);

/// A commit was refused, because another member of the group has the partition.
pub static PARTITION_LOST: Reason = Reason::new(
    409,
    "PARTITION_LOST",
    "分区已分配给其他消费者",
    "another consumer has taken over the partition",
);

/// The most partitions of a topic that Catena creates.
pub const PARTITIONS_MAX: u32 = 256;

/// The most messages that are received or read at a time.
pub(crate) const BATCH_MAX: usize = 256;

/// Topics with partitions. A topic is created when it is first used.
#[async_trait]
pub trait Queue: Send + Sync + 'static {
    /// Appends messages, each to the partition of its key, and waits until they are durable. After an
    /// error, some of them may have been appended, but none without the earlier ones of its key.
    async fn publish(&self, messages: &[Message]) -> Result<()>;

    /// Joins a consumer group, whose members share the partitions of the topic. A new group begins
    /// with the oldest message.
    async fn subscribe(&self, topic: &str, group: &str) -> Result<Box<dyn Subscription>>;

    /// Reads up to 256 messages of a partition from an offset on, without a group.
    async fn read(&self, topic: &str, partition: u32, offset: i64) -> Result<Vec<Delivery>>;

    /// The names of all topics, sorted.
    async fn topic_names(&self) -> Result<Vec<String>>;

    /// The offsets of a topic and of its groups. `None` if there is no such topic.
    async fn topic(&self, name: &str) -> Result<Option<Topic>>;

    /// Increases the number of a topic's partitions, and keeps the order of each key: publishing
    /// fails until all groups have committed all messages. If they need more than 30 seconds, nothing
    /// is changed.
    async fn set_partitions(&self, topic: &str, partitions: u32) -> Result<()>;

    /// Deletes the offsets of a group that has no members.
    async fn delete_group(&self, topic: &str, group: &str) -> Result<()>;

    /// Whether publishing fails with [`QUEUE_FULL`].
    async fn is_full(&self) -> Result<bool>;

    /// Closes the connections.
    async fn close(&self);

    /// Like [`publish`](Self::publish), but a topic that refuses messages does not stop the others, and
    /// the result says which messages need not be sent again.
    #[doc(hidden)]
    async fn publish_each(&self, messages: &[Message]) -> Published {
        Published::of(messages, self.publish(messages).await)
    }

    /// Like [`subscribe`](Self::subscribe). While its process runs, the member keeps its partitions for
    /// `patience` between two calls of `receive`, even if the lease time is shorter.
    #[doc(hidden)]
    async fn subscribe_patiently(
        &self,
        topic: &str,
        group: &str,
        _patience: Duration,
    ) -> Result<Box<dyn Subscription>> {
        self.subscribe(topic, group).await
    }

    /// All groups, each after its topic.
    #[doc(hidden)]
    async fn groups(&self) -> Result<Vec<(String, String)>> {
        let mut all = Vec::new();
        for name in self.topic_names().await? {
            let groups = self.topic(&name).await?.unwrap_or_default().groups;
            all.extend(groups.into_keys().map(|group| (name.clone(), group)));
        }
        Ok(all)
    }

    /// The topics that can lose messages, by their names in Kafka.
    #[doc(hidden)]
    async fn weak_topics(&self) -> Result<Vec<(String, Weakness)>> {
        Ok(Vec::new())
    }

    /// The bytes in an SQL queue, and their limit.
    #[doc(hidden)]
    async fn size(&self) -> Result<Option<(u64, u64)>> {
        Ok(None)
    }

    /// The id of a Kafka cluster; empty if its brokers report none.
    #[doc(hidden)]
    async fn cluster_id(&self) -> Result<String> {
        Ok(String::new())
    }

    /// The database of an SQL queue.
    #[doc(hidden)]
    fn database(&self) -> Option<&Database> {
        None
    }
}

/// A member of a consumer group. If it does not call [`receive`](Self::receive) for
/// [`Options::lease_time`], it loses its partitions.
#[async_trait]
pub trait Subscription: Send {
    /// Returns the next messages of this member's partitions, or none after about a second. If the
    /// future is dropped, no message is skipped.
    async fn receive(&mut self) -> Result<Vec<Delivery>>;

    /// Acknowledges all messages received so far. Fails with [`PARTITION_LOST`] if some of them are
    /// from a partition that was lost; the subscription can still be used.
    async fn commit(&mut self) -> Result<()>;

    /// Leaves the group without a commit, so that others take over at once.
    async fn close(self: Box<Self>);
}

/// A message, and its place in its topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Delivery {
    /// The message.
    pub message: Message,
    /// The partition, from 0.
    pub partition: u32,
    /// The position in the partition, from 0.
    pub offset: i64,
    /// When the message was sent to the queue, by its publisher's clock.
    pub(crate) sent_ms: Option<i64>,
}

/// The state of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Topic {
    /// For each partition, the offsets of its stored messages.
    pub partitions: Vec<Range<i64>>,
    /// For each group and partition, the offset of the first message that is not committed. A list
    /// can lack the last partitions.
    pub groups: BTreeMap<String, Vec<i64>>,
}

impl Topic {
    /// For each partition, the offsets of the messages that a group has not committed.
    pub fn uncommitted(&self, group: &str) -> Vec<Range<i64>> {
        let committed = self
            .groups
            .get(group)
            .into_iter()
            .flatten()
            .chain(std::iter::repeat(&0));
        let rest = |(stored, committed): (&Range<i64>, &i64)| {
            stored.start.max(*committed).min(stored.end)..stored.end
        };
        self.partitions.iter().zip(committed).map(rest).collect()
    }

    /// The number of messages that a group has not committed.
    pub fn lag(&self, group: &str) -> i64 {
        self.uncommitted(group)
            .iter()
            .map(|rest| rest.end - rest.start)
            .sum()
    }

    /// The reason why partitions cannot be added now. Messages that no group has read yet count too.
    pub(crate) fn undrained(&self) -> Option<String> {
        match self.groups.keys().find(|group| self.lag(group) > 0) {
            Some(group) => Some(format!("the group {group} has not consumed all messages")),
            None if self.groups.is_empty() && self.lag("") > 0 => {
                Some("no group has consumed the messages".to_owned())
            }
            None => None,
        }
    }

    /// Checks the new number of partitions.
    pub(crate) fn check_growth(&self, partitions: u32) -> Result<()> {
        let current = self.partitions.len() as u32;
        match (current..=PARTITIONS_MAX).contains(&partitions) {
            true => Ok(()),
            false => Err(Error::of(&reasons::INVALID_PARAM).with_message(format!(
                "the topic has {current} partitions; their number can only grow, up to {PARTITIONS_MAX}"
            ))),
        }
    }
}

/// The partition of a key, as in Kafka's Java client.
pub(crate) fn partition_of(key: &str, partitions: usize) -> usize {
    murmur2(key.as_bytes()) as usize % partitions.max(1)
}

pub(crate) fn not_found(kind: &str, name: &str) -> Error {
    Error::of(&reasons::NOT_FOUND).with_message(format!("there is no {kind} {name:?}"))
}

/// Checks the form of a URL for [`connect`].
pub fn check_url(url: &str) -> Result<(), String> {
    match url.starts_with("kafka:") {
        true => kafka::check_url(url),
        false => Database::check_sql_url(url).map_err(|_| {
            "expected sqlite:FILE, mysql://…, mariadb://…, postgres://… or kafka://…".to_owned()
        }),
    }
}

/// Opens the queue at a URL: that of an SQL database, or `kafka://HOST:PORT`. The error is a message
/// for the operator.
///
/// The topics have their names in the queue here, with the prefixes of namespaces.
pub async fn connect(url: &str, options: &Options) -> Result<Arc<dyn Queue>, String> {
    check_url(url)?;
    if !(1..=PARTITIONS_MAX).contains(&options.partitions) {
        return Err(format!(
            "a topic must have 1 to {PARTITIONS_MAX} partitions"
        ));
    }
    match url.starts_with("kafka:") {
        true => kafka::connect(url, options).await,
        false => Ok(Arc::new(SqlQueue::connect(url, options).await?)),
    }
}
