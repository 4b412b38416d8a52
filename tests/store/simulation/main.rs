//! Runs whole members in one thread on virtual time, with a simulated disk that loses unsynced data
//! and a simulated network.
//!
//! All random choices of a run come from one seed, and the same seed gives the same run, event by
//! event. After a failure the suite prints the seed and the command that repeats the run; with
//! `--trace` this command prints all events. `--seeds N --from S` runs other seeds than the default
//! ones.
//!
//! The simulated network carries messages and has no sockets, so TLS does not apply here. The suite
//! `robustness` tests TLS under faults.
//!
//! - [`sim`]: virtual time, tasks, randomness and seeds; [`disk`] and [`network`]: their
//!   simulation;
//! - [`cluster`]: members on simulated machines; [`clients`]: operations, watches and users;
//!   [`invariants`]: checks inside the members;
//! - [`tests`]: the tests.

#![allow(clippy::unwrap_used, reason = "a test")]

mod clients;
mod cluster;
mod disk;
mod invariants;
mod network;
mod sim;
mod tests;

use std::process::ExitCode;

use catena_allocator as _;
use libtest_mimic::Trial;

/// It takes 20 million steps, so only the optimised build of `tests/run` runs it.
const LONG_TEST: &str = "sim::a_run_that_hangs_fails";

fn main() -> ExitCode {
    let arguments = sim::read_arguments();
    let trials = tests::CASES.iter().map(|(name, run)| {
        Trial::test(*name, move || {
            sim::set_test_name(name);
            run();
            Ok(())
        })
        .with_ignored_flag(*name == LONG_TEST && !sim::seeds::is_extended())
    });
    libtest_mimic::run(&arguments, trials.collect()).exit_code()
}
