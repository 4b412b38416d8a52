//! The life of a member, from start to stop.
//!
//! ```text
//! start: bind sockets ─► bootstrap (identity) ─► log, store, Raft ─► serve peers ─► serve clients ─► publish name: ready
//!
//! stop:  transfer leadership ─► stop accepting, close streams ─► wait for open requests (2 s) ─► stop Raft, log, store
//! ```
//!
//! Sockets are bound first, so that a port in use is reported before anything is written to disk.
//!
//! - `lifecycle`: [`Member`], a member with its sockets
//! - `temporary`: [`TemporaryMember`], a member for tests
//! - `core`: [`MemberCore`], a member without sockets
//! - `bootstrap`: determines the identity of a member, or joins a running cluster
//! - `config_log`: logs the settings of a member
//! - `publish`: publishes the member's name and client URLs through the log
//! - `embedded_kv`: in-process access to the store
//! - `kv_handle`: handles for that access, which fail once the member has stopped

mod bootstrap;
mod config_log;
mod consensus_runtime;
mod core;
mod embedded_kv;
mod error;
mod kv_handle;
mod lifecycle;
mod listeners;
mod publish;
mod temporary;

pub(crate) use self::embedded_kv::EmbeddedKv;
pub use self::{
    bootstrap::founder_ids,
    core::MemberCore,
    error::{StartError, StopReason},
    lifecycle::Member,
    listeners::{listen_for_probes, listen_while_waiting},
    temporary::TemporaryMember,
};
