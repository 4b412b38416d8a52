//! The queue in SQL tables.
//!
//! | table | a row for each | content |
//! |---|---|---|
//! | `catena_queue_topics` | topic | the first and the next offset of each partition, and the size of the messages |
//! | `catena_queue_messages` | message | its position: the topic's id, the partition and the offset in one integer |
//! | `catena_queue_groups` | topic and group | the members, and the owner and committed offset of each partition |
//!
//! A publisher locks the topic's row, and takes its offsets from there. So offsets have no gaps, and
//! all messages before the next offset are committed. With auto-increment ids, a reader would skip
//! a row that commits late.

mod group;
mod heartbeat;
mod queue;
mod retention;
mod subscription;
mod topics;

pub(crate) use queue::SqlQueue;
