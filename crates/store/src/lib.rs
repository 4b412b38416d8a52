//! Internal: the replicated state machine: keys, leases, watches, members, alarms and users behind one `apply`.
//!
//! ```text
//!            entry                     FrozenBatch
//!   raft ───────────▶ Store::apply ───────────────▶ Flusher ──▶ storage engine
//!                         │ publishes                   │ publishes
//!                         ▼                             ▼
//!             immutable state: key index, leases, members, alarms, records
//!                         │                             │
//!                         ▼                             ▼
//!                       Reader                     WatchStream
//! ```
//!
//! - [`Store`] is the only writer. It applies the entries of the log in order.
//! - [`Reader`] serves reads, watches, hashes and snapshots. Readers and the writer do not block
//!   one another.
//! - [`Flusher`] writes the applied changes to the storage engine in atomic batches. Each batch
//!   contains the applied position, and is written only after the log has made its entries durable.
//!
//! A published state is immutable. It contains the whole key index, which is copy-on-write. It
//! finds a record by its revision, either in memory or in a view of the storage engine that belongs
//! to the same state. So a reader needs no lock, sees the store at one point in time, and is not
//! disturbed by a compaction.
//!
//! Applying an entry reads no clock, uses no randomness, spawns no tasks and opens no sockets. Two
//! stores that applied the same entries are equal.
//!
//! # Modules
//!
//! | module | content |
//! |---|---|
//! | `state_machine` | [`Store`], [`Reader`], [`Flusher`], [`Snapshot`]: start reading at `store.rs` and `apply.rs` |
//! | `mvcc` | the versions of keys: revisions, key index, records, transactions, compaction; explained with an example |
//! | `watch` | delivery of events to watchers |
//! | `auth` | users, roles and tokens, and the authorisation of every operation |
//! | `lease`, `member`, `alarm` | the other parts of the state |
//! | `request` | the commands in the log; [`check`] validates requests, [`quota`] computes their size |
//! | [`backend`] | storage engines |
//! | [`bbolt`], [`import`] | etcd's snapshot files, and starting a new cluster from one |
//! | [`codec`] | the binary encoding of commands and small records |

mod alarm;
mod auth;
pub mod backend;
pub mod bbolt;
pub mod codec;
mod error;
pub mod import;
mod lease;
mod member;
mod mvcc;
mod request;
mod state_machine;
mod watch;

pub use auth::{
    AuthChange, AuthError, AuthInfo, AuthState, AuthVersion, Identity, Operation, TokenId,
};
pub use error::{Error, Fatal, ReadError};
pub use lease::{LeaseChange, LeaseFeed, LeaseKeys, LeaseView};
pub use member::Members;
pub use mvcc::{CompactionSlice, ReadCost, ReadMeter, ScannedSlice};
pub use request::{
    Command, LeaseCheckpoint, Member, MemberChange, Outcome, Position, Request, Response, check,
    quota,
};
pub use state_machine::{
    Entry, Flusher, FrozenBatch, KvHash, Options, RangeStream, Reader, ReplacedState,
    RestoredState, Snapshot, SnapshotLoader, Store,
};
pub use watch::{Delivery, DeliveryKind, Ready, WatchMemoryUsage, WatchQueueUsage, WatchStream};
