//! The order chain as real processes, used through the gateway and `catena ctl`.

mod api;
mod authentication;
mod commands;
mod example;
mod faults;
mod fixture;
mod gateway;
mod load;

use std::{process::ExitCode, time::Duration};

use anyhow::Result;
use framework::{Suite, wait_until, with_time_limit};
use futures_util::future::LocalBoxFuture;

use crate::fixture::Chain;

type Case = framework::Case<for<'a> fn(&'a mut Chain) -> LocalBoxFuture<'a, Result<()>>>;

/// The cases that take longest come first.
const CASES: &[&[Case]] = &[
    faults::CASES,
    commands::CASES,
    authentication::CASES,
    api::CASES,
    example::CASES,
];

/// Time limit for each step. It is far above what a step takes, so that no test fails on a busy
/// machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

const TIME_LIMIT: Duration = Duration::from_secs(600);

/// Pause between two requests that wait for a condition, so that they leave the services time to work.
const POLL_PAUSE: Duration = Duration::from_millis(100);

/// Calls `condition` until it returns a value, for up to [`STEP_TIMEOUT`].
async fn poll<T>(what: &str, mut condition: impl AsyncFnMut() -> Option<T>) -> Result<T> {
    let paced = async || {
        let value = condition().await;
        if value.is_none() {
            tokio::time::sleep(POLL_PAUSE).await;
        }
        value
    };
    wait_until(what, STEP_TIMEOUT, paced).await
}

fn main() -> ExitCode {
    if let Some(code) = example::run_if_requested() {
        return code;
    }
    let mut suite = Suite::from_args();
    for case in CASES.concat() {
        suite.add(case.name().to_owned(), move || run(case));
    }
    suite.run()
}

#[tokio::main(flavor = "current_thread")]
async fn run(case: Case) -> Result<()> {
    let mut chain = Chain::new(framework::Target::Catena).await?;
    let result = with_time_limit(TIME_LIMIT, (case.run)(&mut chain)).await;
    chain.finish(result)
}
