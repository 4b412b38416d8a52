//! Storage engines: where the applied state is stored, as ordered maps called buckets.
//!
//! Every engine keeps this contract, which the tests in `tests` check for each of them:
//!
//! - [`Backend::write`] is atomic, and durable when it returns. One thread at a time calls it. A write to
//!   a staged engine is durable only when that engine is promoted.
//! - [`Backend::view`] is a consistent snapshot. It does not block writes, and later writes do not
//!   change it.
//! - Keys are ordered bytewise within a bucket.
//! - After a crash, a kill or a loss of power, every batch whose write had returned is there. The
//!   batch that was being written is there as a whole or not at all.
//! - Memory use does not grow with the stored data.
//!
//! The engine in memory is not durable, and its memory use does grow.
//!
//! The Raft log is not stored here. A batch is written only after the log has made its entries
//! durable.
//!
//! | file | content |
//! |---|---|
//! | `engine.rs` | [`open`] finds or creates an engine in a directory |
//! | `traits.rs`, `bucket.rs` | [`Backend`], [`View`], and the buckets |
//! | `redb/`, `sled/`, `memory.rs` | the engines; the one in memory is for tests |
//! | `defrag.rs`, `scan_cursor.rs` | online defragmentation of the engines that have files |
//! | `staged.rs` | [`StagedEngine`], an engine that is filled first and then replaces the one in use |
//! | `snapshot_stream/` | [`Dump`] and [`Loader`] carry the contents from one member to another |
//! | `directory.rs` | the files in an engine's directory, and the removal of those that a crash left |

mod bucket;
mod defrag;
mod directory;
mod engine;
mod memory;
mod redb;
mod scan_cursor;
mod sled;
mod snapshot_stream;
mod staged;
mod traits;

#[cfg(test)]
mod tests;

pub use bucket::Bucket;
pub use engine::{Engine, REDB_MAGIC, open, open_redb_file};
pub use snapshot_stream::{Dump, FRAME_BYTES_MAX, LoadError, LoadSummary, Loader};
pub use staged::StagedEngine;
pub use traits::{Backend, Change, Sizes, View, Visit};
