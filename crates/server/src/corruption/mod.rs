//! Corruption checks: members compare hashes of their keys.
//!
//! | check | made by | compares | on a difference |
//! |---|---|---|---|
//! | initial | each member, before it serves | the history up to its own revision | the member does not start |
//! | periodic | the leader | the history up to its own revision | the alarm CORRUPT |
//! | compaction | the leader | the hashes that the members computed while they compacted | the alarm CORRUPT |
//! | self | each member that can heal | the history up to its own revision | the member stops if it is in the minority |
//!
//! Members that have applied the same entries have the same hash, but they apply them at different
//! times. So a question names a log index and a revision, and a member answers only with a hash of
//! exactly that history. A member is skipped if it is behind, has compacted further, is down, or
//! runs a version without this call.
//!
//! - `fingerprint`: the peer call;
//! - `verdict`: which members are corrupt;
//! - `checks`: etcd's three checks; `self_check`: the fourth;
//! - `advice`: what a corrupt member logs.

mod advice;
mod checks;
mod fingerprint;
mod self_check;
mod verdict;

pub(crate) use checks::{initial_check, spawn};
pub(crate) use fingerprint::register_handler;
