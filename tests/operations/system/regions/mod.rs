//! Three regions in network namespaces, with BIND between the client and their DNS servers.
//!
//! Twenty random failures take long, so they run only if they are named:
//! `tests/run system twenty_failures --nocapture`. `SEED` repeats a run.

mod failures;
mod operation;
mod report;
mod traffic;
mod world;

use std::{env, thread};

use anyhow::{Result, anyhow};
use framework::{Suite, with_time_limit};

use self::world::World;
use crate::TIME_LIMIT;

pub(crate) fn add(suite: &mut Suite) {
    let mut add =
        |name: &str, test: fn() -> Result<()>| suite.add(format!("regions::{name}"), test);
    if env::args().any(|argument| argument.contains("twenty_failures")) {
        add("twenty_failures", || run(failures::twenty_failures));
    }
    add(
        "failure_moves_clients_and_writes_but_a_false_report_does_not",
        || run(failures::false_report_and_failure),
    );
    add("operator_mirrors_drains_and_restores", operation::run);
}

/// Runs a test on the host of the client. It gets a thread of its own, which stays in that namespace.
fn run(test: impl AsyncFnOnce(&mut World) -> Result<()> + Send + 'static) -> Result<()> {
    let thread = thread::spawn(|| {
        let mut world = World::new()?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let result = runtime.block_on(with_time_limit(4 * TIME_LIMIT, async {
            world.start().await?;
            test(&mut world).await
        }));
        result.map_err(|error| world.with_logs(error))
    });
    thread
        .join()
        .map_err(|_| anyhow!("the test has panicked"))?
}
