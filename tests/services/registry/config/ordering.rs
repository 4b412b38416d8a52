//! Every version is delivered to every client, in order.
//!
//! These cases need a store of their own: in a shared one, other cases compact the history, after
//! which versions may be skipped. The variable `CATENA_CONFIG_PUBLICATIONS` sets the number of
//! publications.

use std::{
    env,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use catena_config::{Config, ConfigCenter, ExpectedVersion, Subscription};
use framework::wait_until;
use futures_util::future::try_join_all;
use parking_lot::Mutex;

use crate::{
    config::center::{Limits, main_document, open, options, rate},
    fixture::{Case, Fixture, STEP_TIMEOUT, SwitchableKv, case, latency_limit},
};

pub(crate) const CASES: &[Case] = &[
    case!(versions_are_applied_in_order_despite_disconnects),
    case!(publication_reaches_a_hundred_processes),
];

/// Number of versions published while a process is repeatedly disconnected from the store.
const PUBLICATIONS: u64 = 300;

/// Within every 25 publications, the process is disconnected from the 10th to the 15th.
const DISCONNECT_EVERY: u64 = 25;
const DISCONNECT_AT: u64 = 10;
const RECONNECT_AT: u64 = 15;

/// Number of processes that watch the configuration.
const PROCESSES: usize = 100;
const ROUNDS: u64 = 20;

/// Time limit for the application of 99 % of the publications.
const APPLIED_LIMIT: Duration = Duration::from_secs(1);

/// Time limit for one publication, from which the time limit of the whole case follows.
pub(crate) const PUBLICATION_TIMEOUT: Duration = Duration::from_millis(200);

/// The number of publications.
pub(crate) fn publications() -> u64 {
    let wanted = env::var("CATENA_CONFIG_PUBLICATIONS").ok();
    wanted
        .and_then(|wanted| wanted.parse().ok())
        .unwrap_or(PUBLICATIONS)
}

/// The rates that a process has applied, and when.
type AppliedRates = Arc<Mutex<Vec<(u64, Instant)>>>;

/// Records every applied rate.
fn observe(config: &Config) -> Result<(AppliedRates, Subscription)> {
    let applied = AppliedRates::default();
    let log = applied.clone();
    let watched = config.watch::<Limits>("limits")?;
    let record = move |limits: &Arc<Limits>| log.lock().push((limits.rate, Instant::now()));
    let subscription = watched.on_change(record)?;
    Ok((applied, subscription))
}

/// Waits until `rate` has been applied.
async fn wait_for_applied(applied: &AppliedRates, rate: u64) -> Result<()> {
    wait_until(
        &format!("rate {rate} is applied"),
        STEP_TIMEOUT,
        async || {
            let last = applied.lock().last().map(|(rate, _)| *rate);
            (last == Some(rate)).then_some(())
        },
    )
    .await
}

/// Checks that all rates up to `last` were applied, each once and in order.
fn check_all_applied(applied: &AppliedRates, last: u64) -> Result<()> {
    let rates: Vec<_> = applied.lock().iter().map(|(rate, _)| *rate).collect();
    let out_of_place = rates
        .iter()
        .zip(1..)
        .find(|(rate, wanted)| **rate != *wanted);
    ensure!(
        out_of_place.is_none(),
        "applied and expected rates differ: {out_of_place:?}"
    );
    ensure!(rates.len() as u64 == last, "{} of {last}", rates.len());
    Ok(())
}

async fn versions_are_applied_in_order_despite_disconnects(fixture: &Fixture) -> Result<()> {
    let publications = publications();
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    center.publish(&name, rate(0), ExpectedVersion::Any).await?;

    let switch = SwitchableKv::new(fixture.kv.clone());
    let config = open(options(switch.clone(), fixture, "u-1")).await?;
    let (applied, _subscription) = observe(&config)?;

    for n in 1..=publications {
        match n % DISCONNECT_EVERY {
            DISCONNECT_AT => switch.disconnect(),
            RECONNECT_AT => switch.connect(fixture.kv.clone()),
            _ => {}
        }
        center
            .publish(&name, rate(n), ExpectedVersion::Version(n))
            .await?;
    }

    switch.connect(fixture.kv.clone());
    wait_for_applied(&applied, publications).await?;
    check_all_applied(&applied, publications)
}

async fn publication_reaches_a_hundred_processes(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    center.publish(&name, rate(0), ExpectedVersion::Any).await?;

    let opening = (0..PROCESSES).map(|n| {
        let store = options(fixture.kv.clone(), fixture, &format!("u-{n}"));
        open(store)
    });
    let configs = try_join_all(opening).await?;
    let observed: Result<Vec<_>> = configs.iter().map(observe).collect();
    let observed = observed?;

    let mut published = Vec::new();
    for n in 1..=ROUNDS {
        published.push(Instant::now());
        center
            .publish(&name, rate(n), ExpectedVersion::Version(n))
            .await?;
        for (applied, _) in &observed {
            wait_for_applied(applied, n).await?;
        }
    }

    let mut took = Vec::new();
    for (applied, _) in &observed {
        check_all_applied(applied, ROUNDS)?;
        let applied = applied.lock();
        let arrivals = applied.iter().zip(&published);
        took.extend(arrivals.map(|((_, arrived), published)| *arrived - *published));
    }
    took.sort_unstable();

    let at = |percent: usize| {
        took.get((took.len() - 1) * percent / 100)
            .context("arrivals")
    };
    let (half, p99, last) = (at(50)?, at(99)?, at(100)?);
    eprintln!(
        "from publication to application on {PROCESSES} processes: p50 {half:?}, p99 {p99:?}, max {last:?}"
    );
    ensure!(*p99 < latency_limit(APPLIED_LIMIT), "p99 {p99:?}");
    Ok(())
}
