//! A message queue, and the tasks that connect a service's database with it.
//!
//! ```text
//! transaction ──► outbox ──relay──► topic ──consumer──► barrier + handler + outbox
//! └─── one commit ────┘                                 └─────── one commit ─────┘
//! ```
//!
//! - [`Queue`]: topics, partitions and consumer groups, in SQL tables or in Kafka. Delivery is at
//!   least once, and in order for each key.
//! - [`Messaging`]: relays the outbox of a service, and gives messages to its [`Handler`]s. A message
//!   takes effect in the service's database exactly once.
//! - [`dead_letters`]: the messages that a handler has failed to handle.
//!
//! Services get all this from `catena-app` with the feature `queue`. They then see only the topics of
//! their namespace.

pub mod dead_letters;
#[cfg_attr(feature = "kafka", path = "kafka/mod.rs")]
#[cfg_attr(not(feature = "kafka"), path = "no_kafka.rs")]
mod kafka;
mod messaging;
#[doc(hidden)]
pub mod namespace;
mod options;
mod published;
mod queue;
mod sql;
mod weakness;

pub use async_trait::async_trait;
pub use catena_data::Message;
pub use messaging::{Handler, Messaging, OUTBOX_FULL};
#[doc(hidden)]
pub use messaging::{Job, Metrics, Progress, Schedule};
pub use options::Options;
#[doc(hidden)]
pub use published::Published;
pub use queue::{
    Delivery, PARTITION_LOST, PARTITIONS_MAX, QUEUE_FULL, QUEUE_UNAVAILABLE, Queue, Subscription,
    Topic, check_url, connect,
};
#[doc(hidden)]
pub use weakness::Weakness;
