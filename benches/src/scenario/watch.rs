//! Latency of events to many watchers.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::{ScenarioRunner, check_no_errors, millis};
use crate::load::{Keys, Load, Pace, Stop, WatchFanOut};

/// Number of watchers, each on its own stream.
const WATCHERS: usize = 1000;
/// Number of connections that the streams share.
const CONNECTIONS: usize = 100;
/// Clients that send puts.
const CLIENTS: usize = 16;
/// Time for the creation of the watchers.
const WARM_UP: Duration = Duration::from_secs(2);
const LENGTH: Duration = Duration::from_secs(5);

/// Puts at a fixed rate: 20 per second to one key with 1,000 watchers, then 4,000 per second to
/// 1,000 keys with one watcher each.
pub(super) fn run(runner: &mut ScenarioRunner<'_>) -> Result<()> {
    fan(runner, ("1,000 watchers of one key", "event"), 1, 20.0)?;
    let what = ("1,000 watched keys", "put with its event");
    fan(runner, what, WATCHERS, 4000.0)
}

fn fan(
    runner: &mut ScenarioRunner<'_>,
    (what, each): (&str, &str),
    keys: usize,
    per_sec: f64,
) -> Result<()> {
    let running = runner.start()?;
    let keys = Keys {
        prefix: "watched/",
        count: keys,
    };

    let load = Load {
        clients: CLIENTS,
        connections: CONNECTIONS,
        pace: Pace::Open { per_sec },
        warm_up: WARM_UP,
        stop: Stop::After(LENGTH),
    };

    let mut fan = WatchFanOut::new(keys, WATCHERS, CONNECTIONS, WARM_UP);
    let outcome = load.run(&mut fan, &running.addresses()?, &running.servers()?);
    let outcome = check_no_errors(outcome?)?;
    let watchers = (WATCHERS / keys.count) as u64;
    let (events, due) = (fan.delays.len(), outcome.answers * watchers);
    // Events of the last puts may still be in flight when the load ends.
    ensure!(
        events * 100 >= due * 90,
        "only {events} of {due} events arrived"
    );

    let cpu = outcome.used.servers.as_secs_f64() * 1e6;
    runner.record(
        &format!("{what}: server CPU per {each}"),
        cpu / events as f64,
        "µs",
    );

    for (name, share) in [("p50", 0.5), ("p99", 0.99)] {
        let delay = millis(fan.delays.quantile(share));
        runner.record(&format!("{what}: put to event, {name}"), delay, "ms");
    }
    Ok(())
}
