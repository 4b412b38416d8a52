//! The load of a Kubernetes cluster.

use std::time::Duration;

use anyhow::Result;

use super::{ScenarioRunner, check_no_errors, millis};
use crate::{
    load::{KubernetesMix, Load, Stop},
    rounds::DATASET,
};

const CLIENTS: usize = 64;
const LENGTH: Duration = Duration::from_secs(5);

/// Runs 64 clients in a closed loop.
pub(super) fn run(runner: &mut ScenarioRunner<'_>) -> Result<()> {
    let running = runner.start()?;
    let (addresses, servers) = (running.addresses()?, running.servers()?);
    DATASET.write(&addresses, &servers)?;
    let mut load = Load::closed(CLIENTS, Stop::After(LENGTH));
    load.warm_up = Duration::from_millis(500);

    let mut mix = KubernetesMix::new(&DATASET, CLIENTS)?;
    let outcome = check_no_errors(load.run(&mut mix, &addresses, &servers)?)?;
    let what = "Kubernetes mix, 64 clients";
    let each = 1e6 / outcome.per_sec();
    runner.record(&format!("{what}: time per request"), each, "µs");
    runner.record(
        &format!("{what}: server CPU per request"),
        outcome.server_micros(),
        "µs",
    );

    let p99 = millis(outcome.latencies.quantile(0.99));
    runner.record(&format!("{what}: p99"), p99, "ms");
    Ok(())
}
