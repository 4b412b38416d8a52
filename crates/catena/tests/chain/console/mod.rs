//! The console, in Chromium and with plain requests.

mod access;
mod browser;
mod changes;
mod client;
mod install;
mod outages;
mod stored_text;

use anyhow::Result;
pub(crate) use browser::add;

use self::client::Console;
use crate::{
    Case,
    fixture::{Chain, SERVICES},
};

pub(crate) const CASES: &[Case] = &[
    browser::CASES[0],
    outages::CASES[0],
    outages::CASES[1],
    access::CASES[0],
    access::CASES[1],
    changes::CASES[0],
    changes::CASES[1],
    stored_text::CASES[0],
    stored_text::CASES[1],
];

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
