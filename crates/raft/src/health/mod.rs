//! Whether a member makes progress, and the handover of a leader that cannot do its work.
//!
//! Heartbeats and reads need no disk, so they succeed on a member whose disk hangs. This module
//! therefore times the writes that happen anyway; it writes nothing itself.
//!
//! - `decide` has the decisions, as functions of values;
//! - `monitor` samples the member, and carries them out.

mod decide;
mod monitor;

pub(crate) use decide::PeerCondition;
pub use monitor::{Health, Rollback};
pub(crate) use monitor::{Monitor, run};
