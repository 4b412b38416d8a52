//! The whole system as real processes: a store, a gateway and the built-in services.
//!
//! The name of each test begins with its subject: [`cluster`], [`backup`], [`chart`], [`orders`], [`observe`],
//! [`console`], [`mesh`], [`regions`], [`scaling`], [`site`] or [`own_services`]. `tests/run system mesh::` runs one
//! subject. The subjects share one program, so that the tests of one run while those of another wait.

mod backup;
mod chart;
mod cluster;
mod console;
mod fixture;
mod gateway;
mod gin_project;
mod go_project;
mod load;
mod mesh;
mod network;
mod observe;
mod orders;
mod own_services;
mod regions;
mod scaling;
mod site;

use std::{
    process::ExitCode,
    thread::available_parallelism,
    time::{Duration, Instant},
};

use anyhow::Result;
use framework::{Suite, wait_until, with_time_limit};
use futures_util::future::LocalBoxFuture;

use crate::fixture::Chain;

type Case = framework::Case<for<'a> fn(&'a mut Chain) -> LocalBoxFuture<'a, Result<()>>>;

/// The cases that take longest come first.
const CASES: &[&[Case]] = &[
    orders::faults::CASES,
    backup::CASES,
    backup::arrangements::CASES,
    orders::shards::CASES,
    site::CERTIFICATE_CASES,
    site::LOGIN_CASES,
    site::ROUTE_CASES,
    site::CASES,
    scaling::CASES,
    mesh::CASES,
    observe::traces::CASES,
    observe::trace_peers::CASES,
    observe::alerts::CASES,
    observe::health::CASES,
    observe::registered::CASES,
    orders::commands::CASES,
    orders::authentication::CASES,
    orders::upgrade::CASES,
    orders::api::CASES,
    orders::example::CASES,
    orders::webhooks::CASES,
    own_services::CASES,
    observe::monitoring::CASES,
];

/// Time limit for each step. It is far above what a step takes, so that no test fails on a busy
/// machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(240);

const TIME_LIMIT: Duration = Duration::from_secs(900);

/// The longest pause between two checks of a condition.
const POLL_PAUSE_MAX: Duration = Duration::from_secs(2);

/// Calls `condition` until it returns a value, for up to [`STEP_TIMEOUT`]. The pauses grow, so that
/// the checks leave a busy machine time to work.
async fn poll<T>(what: &str, mut condition: impl AsyncFnMut() -> Option<T>) -> Result<T> {
    let begun = Instant::now();
    let paced = async || {
        let value = condition().await;
        if value.is_none() {
            tokio::time::sleep((begun.elapsed() / 4).min(POLL_PAUSE_MAX)).await;
        }
        value
    };
    wait_until(what, STEP_TIMEOUT, paced).await
}

fn main() -> ExitCode {
    if let Some(code) = orders::example::run_if_requested() {
        return code;
    }

    // Its tests wait more than those of other suites.
    let processors = available_parallelism().map_or(1, usize::from);
    let mut suite = Suite::with_threads(processors + 2);
    cluster::add(&mut suite);
    chart::add(&mut suite);
    regions::add(&mut suite);
    own_services::add(&mut suite);
    gin_project::add(&mut suite);
    go_project::add(&mut suite);
    orders::servers::add(&mut suite);
    observe::skywalking::add(&mut suite);

    for case in CASES.concat() {
        suite.add(case.name().to_owned(), move || run(case));
    }
    console::add(&mut suite);
    suite.run()
}

#[tokio::main(flavor = "current_thread")]
async fn run(case: Case) -> Result<()> {
    let mut chain = Chain::new(framework::Target::Catena).await?;
    let result = with_time_limit(TIME_LIMIT, (case.run)(&mut chain)).await;
    chain.finish(result)
}
