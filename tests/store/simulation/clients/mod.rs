//! Clients of the simulated cluster.
//!
//! A client takes operations from the [`Workload`] of the run, sends each to a random member, waits
//! for a limited time and never retries. The member executes the operation in its own process, and
//! the operation ends with this process, as on a broken connection.

mod client;
mod final_states;
mod users;
mod watches;

pub(crate) use client::{SharedWorkload, put, run_client, with_timeout};
pub(crate) use final_states::record_final_states;
pub(crate) use users::{RANGES, ROOT, USERS, run_administrator, run_user};
pub(crate) use watches::{WitnessProgress, run_watcher, run_witness};
