//! Persistent state: the log and the state machine.
//!
//! - [`LogStorage`] implements openraft's log storage on [`catena_wal`].
//! - [`EntryApplier`] applies committed entries to [`catena_store`], in memory. A background task
//!   flushes the applied state to the engine (`engine_flush`).
//! - [`log_contents`] reads the log of a stopped member.
//!
//! Two rules connect the log and the engine:
//!
//! 1. **The log is durable first.** A batch of applied state is flushed to the engine, and a
//!    received snapshot replaces the engine, only after all earlier log records are durable.
//!    Otherwise a member could restart with applied state that contradicts its own log.
//! 2. **The log is purged last.** Entries are purged only after the engine has made them durable,
//!    since a restarted member applies the entries again that its engine lacks.
//!
//! So a snapshot is only a flush: the engine is the snapshot. Its content is copied only if a
//! follower needs it (`snapshot`).

mod convert;
mod engine_flush;
mod entry_applier;
pub mod log_contents;
mod log_storage;
mod read_positions;
mod snapshot;
mod state_machine_handle;
#[cfg(test)]
mod tests;

pub(crate) use convert::{log_id, position, stored_membership};
pub(crate) use engine_flush::EngineRequest;
pub(crate) use entry_applier::{EntryApplier, EntryApplierParts};
pub(crate) use log_contents::read_order;
pub(crate) use log_storage::LogStorage;
pub(crate) use snapshot::SnapshotData;
pub(crate) use state_machine_handle::StateMachineHandle;
