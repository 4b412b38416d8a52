//! The contract of [`catena_queue::Queue`]: each case runs on every back end.

mod administration;
mod delivery;
mod fixture;
#[cfg(feature = "kafka")]
mod kafka;
mod messaging;
mod namespaces;
mod service;
mod sql;

use std::{any::Any, process::ExitCode, time::Duration};

use anyhow::Result;
use framework::{Suite, with_time_limit};
use futures_util::future::LocalBoxFuture;

use crate::fixture::Fixture;

type Case = framework::Case<for<'a> fn(&'a Fixture) -> LocalBoxFuture<'a, Result<()>>>;

/// Returns the URL of a queue for one case, and a value that keeps the queue alive. An SQL queue must
/// be empty.
type Open = fn() -> Result<(String, Box<dyn Any>)>;

/// The name of each back end, and the cases that only its kind has.
const BACK_ENDS: &[(&str, Open, &[&[Case]])] = &[
    #[cfg(feature = "kafka")]
    ("kafka", kafka::open, &[kafka::CASES]),
    (
        "sqlite",
        sql::open_sqlite,
        &[sql::CASES, namespaces::SQL_CASES],
    ),
];

const TIME_LIMIT: Duration = Duration::from_secs(300);

fn main() -> ExitCode {
    #[cfg(not(feature = "kafka"))]
    eprintln!("skipped: kafka: it needs `--features kafka`");

    // The cases mostly wait.
    let mut suite = Suite::with_threads(6);
    for &(back_end, open, own) in BACK_ENDS {
        let common = [messaging::CASES, namespaces::CASES, delivery::CASES];
        for case in [&[administration::CASES], own, &common].concat().concat() {
            suite.add(format!("{back_end}::{}", case.name()), move || {
                run(open, case)
            });
        }
    }

    #[cfg(feature = "kafka")]
    suite.add_alone(format!("kafka::{}", kafka::LAST_CASE.name()), || {
        run(kafka::open, kafka::LAST_CASE)
    });

    let code = suite.run();
    #[cfg(feature = "kafka")]
    if let Err(error) = kafka::stop() {
        eprintln!("{error:#}");
        return ExitCode::FAILURE;
    }
    code
}

fn run(open: Open, case: Case) -> Result<()> {
    let (url, _server) = open()?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(with_time_limit(TIME_LIMIT, async {
        let fixture = Fixture::new(url, case.name().replace("::", "-")).await?;
        let result = (case.run)(&fixture).await;
        fixture.queue.close().await;
        result
    }))
}
