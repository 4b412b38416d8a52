//! Crashes the order chain at each of its crash points, restores its databases and repairs its
//! orders. Then checks that no stock is lost or sold twice, no charge lacks an order, every order
//! reaches a final state, and every user is notified.
//!
//! ```text
//! cargo test --test crash_points                          most cases, with seed 1
//! tests/run crash_points                                  the repairs, outages and restores, with seeds 1 and 2
//! CATENA_CRASH_SEEDS=50 cargo test --test crash_points    all cases, with seeds 1 to 50
//! ```
//!
//! The seed is the end of a test's name. It selects the orders, the message at which the fault
//! happens, the payment provider, and which messages are delivered two or three times. It does not
//! fix the schedule of threads. `CATENA_CRASH_LOG=FILE` writes the log of the services to a file.
//!
//! The real services run in this process on SQLite, each on a runtime of its own. They have no fail
//! points: a trap in the queue or in a mock server stops a task, and the test then drops the
//! runtime. Steps are repeated only in the cases about the reconciliation, so that it cannot hide a
//! lost message in the others.

#![allow(clippy::unwrap_used, reason = "a test")]
// The futures of the cases are deeply nested.
#![recursion_limit = "256"]

mod chain;
mod customers;
mod faults;
mod instance;
mod invariants;
mod mocks;
mod operations;
mod operator;
mod points;
mod provider;
mod queue;
mod restores;

use std::{env, process::ExitCode, time::Duration};

use framework::Suite;
use futures_util::future::LocalBoxFuture;

use crate::chain::Chain;

/// Tests at a time. They mostly wait for timers.
const THREADS: usize = 6;

/// The time limit of each wait.
const WAIT_LIMIT: Duration = Duration::from_secs(120);

type Case = framework::Case<for<'a> fn(&'a Chain) -> LocalBoxFuture<'a, ()>>;

fn main() -> ExitCode {
    let crashes = [points::CASES, operations::CASES];
    let repairs = [provider::CASES];
    let extended = [
        operations::EXTENDED_CASES,
        provider::EXTENDED_CASES,
        restores::EXTENDED_CASES,
    ];

    let (seeds, cases) = match env::var("CATENA_CRASH_SEEDS") {
        Ok(text) => (
            (text.parse().ok().filter(|seeds| *seeds > 0))
                .expect("CATENA_CRASH_SEEDS must be a positive number"),
            [&crashes[..], &repairs, &extended].concat(),
        ),
        Err(_) if framework::is_extended() => (2, [&repairs[..], &extended].concat()),
        Err(_) => (1, [&crashes[..], &repairs].concat()),
    };

    let mut suite = Suite::with_threads(THREADS);
    for seed in 1..=seeds {
        for case in cases.iter().copied().flatten() {
            suite.add(format!("{}::seed_{seed:02}", case.name()), move || {
                run(case, seed);
                Ok(())
            });
        }
    }
    suite.run()
}

fn run(case: &Case, seed: u64) {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
    runtime.block_on(async {
        let chain = Chain::new(case.name(), seed).await;
        (case.run)(&chain).await;
        chain.check().await;
        chain.stop().await;
    });
}

/// Repeats an attempt until it succeeds. Panics with its last error at the time limit.
async fn eventually<T, E: std::fmt::Debug>(
    what: &str,
    attempt: impl AsyncFnMut() -> Result<T, E>,
) -> T {
    framework::eventually(what, WAIT_LIMIT, attempt)
        .await
        .unwrap()
}

/// Waits for a condition.
async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    eventually(what, async || condition().await.then_some(()).ok_or(false)).await;
}
