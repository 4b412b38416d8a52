//! The queue in Kafka, through librdkafka.
//!
//! A group belongs to one topic, as in the SQL queue, so its id in Kafka is `TOPIC:GROUP`. Most calls
//! of librdkafka block, also those that destroy a client. They run on threads of their own.

mod address;
mod cluster;
mod context;
mod durability;
mod growth;
mod properties;
mod publisher;
mod queue;
mod record;
mod subscription;
mod threads;

pub(crate) use address::check_url;
pub(crate) use queue::connect;
