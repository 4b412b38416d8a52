//! Many idle connections.

use std::time::Instant;

use anyhow::Result;

use super::{
    Experiment,
    ab_run::{MeasuredMember, Variant, ab_run},
    allow_connections, grouped, kib,
};
use crate::load::Idle;

/// Uses two members, one of which has the idle connections all the time. Opening them again for
/// each round would exhaust the machine's ports.
pub(super) fn run(experiment: &mut Experiment<'_>) -> Result<()> {
    let count = experiment.sizes.connections;
    allow_connections(count)?;

    let mut members = [
        MeasuredMember::start(experiment)?,
        MeasuredMember::start(experiment)?,
    ];
    let title = format!("{} idle connections", grouped(count));
    experiment.progress(&title);

    let MeasuredMember {
        addresses, servers, ..
    } = &members[Variant::With as usize];
    let (before, start) = (servers.rss_bytes()?, Instant::now());
    let mut idle = Idle::connections(addresses, count)?;
    let each = start.elapsed().as_secs_f64() * 1e6 / count as f64;
    servers.wait_until_idle()?;

    let memory = servers.rss_bytes()?.saturating_sub(before) as f64 / count as f64;
    experiment.record("time to open a connection", "µs", each);
    experiment.record("RSS per idle connection", "KiB", kib(memory));
    ab_run(experiment, &title, |_, state| {
        members[state as usize].cost()
    })?;
    idle.check()?;
    experiment
        .remark("two members run side by side: one has the idle connections, the other has none");
    Ok(())
}
