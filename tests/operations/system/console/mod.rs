//! The console, in Chromium and with plain requests.

mod access;
mod browser;
mod changes;
mod client;
pub(crate) mod install;
mod keys;
mod outages;
mod own_service;
mod routes;
mod stored_text;
mod trace_logs;
mod values;

use anyhow::Result;
use framework::Suite;

use self::client::Console;
use crate::{
    Case,
    fixture::{Chain, SERVICES},
};

const CASES: &[&[Case]] = &[
    browser::CASES,
    outages::CASES,
    access::CASES,
    changes::CASES,
    keys::CASES,
    routes::CASES,
    stored_text::CASES,
    trace_logs::CASES,
    values::CASES,
];

pub(crate) fn add(suite: &mut Suite) {
    for case in CASES.concat() {
        suite.add(case.name().to_owned(), move || crate::run(case));
    }
    browser::add(suite);
}

/// Starts only the console.
async fn start_alone(chain: &mut Chain) -> Result<Console> {
    chain.add("console", &["console"])?;
    Console::of(chain, "console").await
}

/// Starts the collector, and one process with the gateway, the chain and the console.
async fn start_with_chain(chain: &mut Chain) -> Result<Console> {
    let flag = format!("--collector-database={}", chain.sqlite("traces"));
    chain.add_with("collector", &["collector"], &[&flag])?;
    chain.add("all", &[&["gateway", "console"], &SERVICES[..]].concat())?;
    chain.wait_until_ready().await?;
    Console::of(chain, "all").await
}
