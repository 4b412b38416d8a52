//! Many idle watchers.

use anyhow::Result;

use super::{
    Experiment,
    ab_run::{Variant, ab_run},
    allow_connections,
    cost::Cost,
    grouped, kib,
    member_info::endpoints,
};
use crate::{
    load::{Idle, Keys, Op},
    rounds::DATASET,
};

/// Connections that the watchers share. Each watcher has its own stream.
const CONNECTIONS: usize = 100;

/// The watchers are created before each round that needs them and closed after it.
pub(super) fn run(experiment: &mut Experiment<'_>) -> Result<()> {
    let count = experiment.sizes.watchers;
    allow_connections(CONNECTIONS)?;
    let cluster = experiment.start(1, &[])?;
    let (addresses, servers) = endpoints(&cluster.members[0])?;
    DATASET.write(&addresses, &servers)?;

    let mut puts = Op::Put.workload(&DATASET, 1, &addresses, &servers)?;
    let length = experiment.sizes.length();
    // The first puts allocate memory that must not be attributed to the watchers.
    Cost::measure(length, &mut *puts, &addresses, &servers)?;

    let keys = Keys {
        prefix: "idle/",
        count,
    };

    let mut memory = Vec::new();
    let title = format!("{} idle watchers", grouped(count));
    ab_run(experiment, &title, |_, state| {
        servers.wait_until_idle()?;
        let before = servers.rss_bytes()?;
        let mut idle = None;
        if state == Variant::With {
            idle = Some(Idle::watchers(&addresses, keys, CONNECTIONS)?);
            servers.wait_until_idle()?;
            memory.push(kib(
                (servers.rss_bytes()?.saturating_sub(before)) as f64 / count as f64
            ));
        }

        let cost = Cost::measure(length, &mut *puts, &addresses, &servers)?;
        idle.as_mut().map_or(Ok(()), Idle::check)?;
        Ok(cost)
    })?;

    // Later rounds reuse memory from the first one.
    memory.truncate(1);
    experiment.spread("RSS per idle watcher", "KiB", memory, None);
    experiment.remark(format!(
        "each watcher watches its own key, which never changes, on its own stream; the streams share {CONNECTIONS} connections"
    ));
    Ok(())
}
