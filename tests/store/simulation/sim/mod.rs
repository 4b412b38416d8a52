//! The simulated runtime: virtual time, tasks and random numbers.
//!
//! A [`Machine`] has a disk and outlives the processes of its member. [`Machine::boot`] returns the
//! [`Runtime`] of a new process. [`Machine::crash`] ends it: its tasks stop, its file operations
//! fail, and the disk keeps what it would keep after such a crash.
//!
//! Runs are deterministic: a seed always produces the same [`trace`], byte for byte. Every tenth
//! seed runs twice to verify this. All random numbers come from the seed's [`SimRng`], and waiting
//! tasks wake in order, because the executor, the queues of tokio and [`catena_runtime::watch`] are
//! first in, first out.

mod arguments;
mod coverage;
mod rng;
mod runtime;
pub(crate) mod seeds;
mod task_group;
pub(crate) mod trace;

pub(crate) use {
    arguments::{Options, read_arguments},
    coverage::{ACCESS_EVENTS, Event, FAULT_EVENTS, count_event},
    rng::SimRng,
    runtime::{Machine, now, sleep, spawn},
    seeds::{cluster_seeds, count_step, set_test_name, with_seeds, with_seeds_and_coverage},
    task_group::TaskGroup,
    trace::{digest, trace},
};
