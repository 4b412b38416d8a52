//! Clusters in one process over a network in memory, with real files and in real time.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod cluster;
mod delayed_answers;
mod failover;
mod level;
mod membership;
mod network;
mod restore;
mod single_member;
mod snapshot;
mod three_members;
mod transfer;
