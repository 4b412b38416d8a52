//! Cluster membership.
//!
//! The leader performs membership changes, one at a time; other members forward them. A change is
//! checked against the applied state ([`plan`]). Then one log entry carries both the new Raft
//! configuration and the record for the state machine, so the two cannot diverge.
//!
//! **New voters are learners first.** A Raft configuration takes effect when it is appended, so a
//! new voter that never starts could cost a small cluster its quorum forever. A member that is
//! added as a voter therefore receives the log as a learner until it has caught up, while the state
//! machine and all clients already list it as a voter. [`promote_pending`] makes it a voter in
//! Raft.
//!
//! **Connected members.** etcd requires that a member has been connected for five seconds before a
//! change. Here it must have answered a heartbeat within the last election timeout. So a change
//! need not wait for five seconds after an election.

mod change;
pub mod id;
pub(crate) mod level;
mod plan;
mod promotion;
pub(crate) mod replacement;
mod single_member;

pub(crate) use change::{change, forwarded};
pub(crate) use promotion::promote_pending;
pub(crate) use single_member::SingleMember;
