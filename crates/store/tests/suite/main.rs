//! Tests of the store through its public interface:
//!
//! - `scripts`: one golden script for each rule of etcd's behaviour;
//! - `model`: random operations on the store and on a reference model;
//! - `watchers`: random watches, compared with a log of all events;
//! - `costs`: watches and lists on large stores, with the work that they take;
//! - `concurrency`, `snapshots`: readers beside the writer.

#![allow(clippy::unwrap_used, reason = "test helpers may panic")]

mod concurrency;
mod costs;
mod memory_engine;
mod model;
mod requests;
mod script_runner;
mod scripts;
mod snapshots;
mod test_member;
mod watchers;
