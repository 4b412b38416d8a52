//! [`Options`]: the settings of a queue and of its clients.

use std::time::Duration;

use crate::namespace::CLAIMS_TOPIC;

/// The settings of a queue and of its clients. All clients of a queue should have the same.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The number of partitions of a new topic.
    pub partitions: u32,
    /// How long an SQL queue keeps messages that all groups have committed. With `None`, this client
    /// deletes nothing.
    pub retention: Option<Duration>,
    /// The size of an SQL queue's messages above which publishing fails. From half of it on,
    /// committed messages are deleted before their time.
    pub max_bytes: u64,
    /// After this time, the partitions and the relay of a process that has died or stalls go to
    /// another one.
    pub lease_time: Duration,
    /// How often a handler gets a message before it becomes a dead letter.
    pub attempts: u32,
    /// The pause after the first failed attempt. It doubles each time, up to 5 minutes.
    pub retry_pause: Duration,
    /// The number of messages in an outbox from which [`check_capacity`] fails.
    ///
    /// [`check_capacity`]: crate::Messaging::check_capacity
    pub outbox_max: u64,
    /// How long the barrier remembers a message, after all copies in the queue were consumed.
    pub barrier_retention: Duration,
}

impl Options {
    /// The number of partitions with which this topic is created.
    pub(crate) fn partitions_of(&self, topic: &str) -> u32 {
        match topic {
            CLAIMS_TOPIC => 1,
            _ => self.partitions,
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            partitions: 8,
            retention: Some(Duration::from_secs(3600)),
            max_bytes: 1 << 30,
            lease_time: Duration::from_secs(10),
            attempts: 5,
            retry_pause: Duration::from_secs(1),
            outbox_max: 100_000,
            barrier_retention: Duration::from_secs(7 * 24 * 3600),
        }
    }
}
