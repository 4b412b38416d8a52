//! Replication: what the leader sends to the other members.
//!
//! openraft runs one replication task for each member and sends through a
//! [`RaftClient`](raft_client::RaftClient), over three independent paths:
//!
//! - log entries over a stream that stays open ([`append_stream`]), several requests ahead of their
//!   answers;
//! - heartbeats as single calls, so that entries never delay them. Their answers show when a quorum
//!   has last confirmed the leader ([`HeartbeatAnswers`]);
//! - snapshots over a stream of their own ([`send_snapshot`]).
//!
//! **Commit index.** openraft sends each new commit index in a separate request without entries.
//! If entries follow at once, they carry the commit index as well, so such a request waits for them
//! up to 1 ms ([`deferred_commit`]). It does not wait if the follower's clients wait for this
//! commit ([`CommitNotify`]). The follower's answer to it waits for the next answer
//! ([`RepeatedAnswers`]).
//!
//! **Members that are far behind** read the log from files, or receive a snapshot if the entries
//! they need are purged. Both compete with client writes for the same CPU, disks and network, so a
//! [`CatchUpLimiter`] limits their rate.

mod append_stream;
mod catch_up_limiter;
mod commit_notify;
mod deferred_commit;
mod heartbeat_answers;
mod raft_client;
mod repeated_answers;
mod send_snapshot;

#[cfg(test)]
pub(crate) use catch_up_limiter::tests;
pub(crate) use catch_up_limiter::{CatchUpLimiter, Throttle};
pub(crate) use commit_notify::CommitNotify;
pub(crate) use heartbeat_answers::HeartbeatAnswers;
pub(crate) use raft_client::RaftClientFactory;
pub(crate) use repeated_answers::RepeatedAnswers;
