//! Large values.

use anyhow::Result;

use super::{
    Experiment,
    cost::{self, Cost},
    member_info::{endpoints, ensure_disk_space},
    mib,
};
use crate::load::{Dataset, Keys, Load, Op, Stop};

/// Values of 1 MiB.
const DATASET: Dataset = Dataset {
    keys: Keys {
        prefix: "large/",
        count: 32,
    },
    value_bytes: 1 << 20,
};
/// Clients, each with its own connection.
const CLIENTS: usize = 8;

/// Measures puts, then linearizable reads.
pub(super) fn run(experiment: &mut Experiment<'_>) -> Result<()> {
    let count = experiment.sizes.values;
    // Space for the log and for the engine, which copies pages on write.
    ensure_disk_space(count * 4 * DATASET.value_bytes as u64)?;

    let cluster = experiment.start(1, &[])?;
    let (addresses, servers) = endpoints(&cluster.members[0])?;
    DATASET.write(&addresses, &servers)?;

    for (op, what) in [(Op::Put, "put of 1 MiB"), (Op::Get, "get of 1 MiB")] {
        servers.wait_until_idle()?;
        experiment.progress(what);
        servers.reset_peak()?;
        let mut workload = op.workload(&DATASET, CLIENTS, &addresses, &servers)?;
        let mut load = Load::closed(CLIENTS, Stop::Answers(count));
        load.connections = CLIENTS;
        let outcome = cost::check_no_errors(load.run(&mut *workload, &addresses, &servers)?)?;
        cost::record(experiment, what, &[Cost::of(&outcome)]);
        let peak = mib(servers.peak_bytes()?);
        experiment.record(&format!("{what}: RSS peak"), "MiB", peak);
    }

    experiment.remark(format!("{CLIENTS} clients, {count} requests of each kind"));
    Ok(())
}
