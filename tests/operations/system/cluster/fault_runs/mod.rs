//! Fault runs of the whole system: a secure cluster with orders in SQLite and a team's program meets
//! random events under light load.
//!
//! An [event](events) is an action, a fault, or an action during a fault. After each event, the
//! fault is over, and all [promises] must hold for the [model]. A failed run prints its commands.
//!
//! ```text
//! tests/run system fault_run                                            one short run
//! CATENA_FAULT_SEEDS=1-40 tests/run system fault_run --test-threads 3   40 runs of 15 events
//! ```
//!
//! `CATENA_FAULT_EVENTS` sets another number of events.

mod actions;
mod bucket;
mod events;
mod faults;
mod mistakes;
mod model;
mod promises;
mod run;

use std::env;

use framework::Suite;

pub(crate) use self::bucket::Bucket;
use self::run::Run;
use super::{run_without_cluster, site::Orders};

const SHORT_SEED: u64 = 1;
const SHORT_EVENTS: usize = 4;
const LONG_EVENTS: usize = 15;

pub(super) fn add(suite: &mut Suite) {
    let (seeds, events) = match env::var("CATENA_FAULT_SEEDS") {
        Ok(text) => (parse_seeds(&text), LONG_EVENTS),
        Err(_) => (vec![SHORT_SEED], SHORT_EVENTS),
    };

    let events = env::var("CATENA_FAULT_EVENTS")
        .map_or(events, |text| text.parse().expect("a number of events"));

    for seed in seeds {
        suite.add(format!("cluster::fault_run::seed_{seed}"), move || {
            fault_run(seed, events)
        });
    }
}

/// Y1 to Y10.
fn fault_run(seed: u64, events: usize) -> anyhow::Result<()> {
    framework::programs::faketime_library()?;
    run_without_cluster(Orders::Sqlite, async move |site| {
        Run::new(site, seed).finish(events).await
    })
}

/// Parses a list such as `3,7-9`.
fn parse_seeds(text: &str) -> Vec<u64> {
    let number = |text: &str| -> u64 { text.parse().expect("seeds such as 3,7-9") };
    let ranges = text.split(',').map(|part| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        number(first)..=number(last)
    });
    ranges.flatten().collect()
}
