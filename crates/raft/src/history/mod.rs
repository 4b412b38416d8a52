//! Protects the cluster from a member that returns with an earlier state of its disk.
//!
//! Raft assumes that a member never forgets a vote or an entry. A restored VM snapshot breaks that
//! assumption, and the member cannot notice it alone. So members exchange [reports](report): before
//! the first Raft message of each connection, and whenever their state has advanced. A report can
//! reveal two faults.
//!
//! **A rollback.** The receiver lacks an entry that it has acknowledged.
//!
//! ```text
//!  A leads, and has entries up to 90. C was down since entry 50. B returns with entries up to 40.
//!  A ──you had entry 88, and I have 90──► B    saves 90 as its vote floor, and catches up
//!  A ✝     C ──vote for me, I have 50───► B    denied: 50 is below the floor
//! ```
//!
//! **A different history.** If B and C meet first, they elect a leader without entries 51 to 90. No
//! protocol can prevent that. When A returns, its [applied terms](terms) contradict theirs. Members
//! that differ refuse each other's messages, so A cannot win an election even with a higher term. A
//! stops when it differs from the leader of a [majority], and keeps its files.
//!
//! - [`HistoryGuard`] holds what this member knows, and decides;
//! - [`log_order`] refuses writes that would move the own log backwards;
//! - [`old_members`] reports members from before a restore, to which a restored member never yields;
//! - [`records`] has the files that carry this knowledge over a restart.

mod guard;
mod log_order;
mod majority;
mod old_members;
pub(crate) mod records;
pub(crate) mod report;
mod terms;
#[cfg(test)]
mod tests;

pub(crate) use guard::{Acknowledged, HistoryGuard, LeaderCheck, PeerKind};
pub(crate) use log_order::{LogOrder, OrderError};
pub(crate) use majority::Side;
pub use report::Introducer;
