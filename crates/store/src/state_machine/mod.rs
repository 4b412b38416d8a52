//! The state machine: applies the entries of the log and publishes the resulting states to readers.
//!
//! Only this module combines keys, leases, members, alarms and watches. Those modules do not know
//! one another.
//!
//! | file | content |
//! |---|---|
//! | `store.rs`, `apply.rs` | [`Store`], the only writer, and the execution of each command |
//! | `state.rs`, `shared_state.rs` | one immutable state, and the publication of the newest one |
//! | `reader.rs`, `snapshot.rs` | [`Reader`] and [`Snapshot`], the two ways to read a state |
//! | `pending_batch.rs`, `flusher.rs` | the changes that are not in the storage engine yet, and writing them to it |
//! | `meta_bucket.rs` | applied position, membership and compaction progress in the engine |
//! | `restore.rs`, `restore_index.rs` | rebuilding the state from the engine at start |
//! | `snapshot_loader.rs` | rebuilding the state from a snapshot while it is received |

mod apply;
mod flusher;
pub(crate) mod meta_bucket;
mod pending_batch;
mod reader;
mod restore;
mod restore_index;
mod shared_state;
mod snapshot;
mod snapshot_loader;
mod state;
mod store;

pub use flusher::{Flusher, FrozenBatch};
pub use reader::{KvHash, RangeStream, Reader};
pub use snapshot::Snapshot;
pub use snapshot_loader::SnapshotLoader;
pub use store::{Entry, Options, ReplacedState, RestoredState, Store};

pub(crate) use shared_state::SharedState;
