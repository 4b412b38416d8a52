//! Many keys.

use anyhow::{Context, Result};
use framework::Cluster;

use super::{
    Experiment, Goal,
    cost::{self, Cost},
    grouped,
    member_info::{endpoints, ensure_disk_space},
    mib,
};
use crate::{
    load::{Keys, Load, Stop, StridedPuts},
    process::Servers,
    system::System,
};

const VALUE_BYTES: usize = 256;
/// Disk space for a key while the keys are written, including the log and free pages.
const DISK_BYTES: u64 = 1200;
/// Memory that Catena uses for caches regardless of the number of keys: 32 MiB for pages of the
/// engine and 32 MiB for records.
const CACHE_BYTES: u64 = 64 << 20;
/// Clients that write the keys, a hundred at a time.
const WRITING_CLIENTS: usize = 32;

const COST_GOAL: Goal = Goal::AtMost(1.3);
const MEMORY_GOAL: Goal = Goal::AtMost(200.0);

/// A member with a certain number of keys.
struct Store {
    count: usize,
    /// Keeps the member running.
    _cluster: Cluster,
    addresses: Vec<std::net::SocketAddr>,
    servers: Servers,
    puts: StridedPuts,
    costs: Vec<Cost>,
}

/// Starts one member for each number of keys, and measures puts to each of them in alternating
/// rounds.
pub(super) fn run(experiment: &mut Experiment<'_>) -> Result<()> {
    let counts = experiment.sizes.keys.clone();
    ensure_disk_space(counts.iter().sum::<usize>() as u64 * DISK_BYTES)?;

    let stores = counts.into_iter().map(|count| write(experiment, count));
    let mut stores = stores.collect::<Result<Vec<_>>>()?;
    let length = experiment.sizes.length();
    for round in 0..experiment.sizes.rounds {
        experiment.progress(&format!(
            "round {} of {}",
            round + 1,
            experiment.sizes.rounds
        ));
        let first = round % stores.len();
        stores.rotate_left(first);
        for store in &mut stores {
            let cost = Cost::measure(length, &mut store.puts, &store.addresses, &store.servers);
            store.costs.push(cost?);
        }
    }

    stores.sort_by_key(|store| store.count);
    for store in &stores {
        let what = format!("put, {} keys", grouped(store.count));
        cost::record(experiment, &what, &store.costs);
    }

    let (least, most) = stores
        .first()
        .zip(stores.last())
        .context("no number of keys was given")?;
    let what = format!(
        "put, {} keys relative to {}",
        grouped(most.count),
        grouped(least.count)
    );

    cost::ratios(
        experiment,
        &what,
        &most.costs,
        &least.costs,
        Some(COST_GOAL),
    );
    experiment.remark("keys are written in transactions of 100 puts; each measured put goes to a key far from the previous one");
    Ok(())
}

fn write(experiment: &mut Experiment<'_>, count: usize) -> Result<Store> {
    let title = grouped(count);
    experiment.progress(&format!("writing {title} keys"));
    let cluster = experiment.start(1, &[])?;
    let (addresses, servers) = endpoints(&cluster.members[0])?;
    servers.wait_until_idle()?;

    let (empty, empty_anonymous) = (servers.rss_bytes()?, servers.anonymous_bytes()?);
    let keys = Keys {
        prefix: "growth/",
        count,
    };
    let (mut writing, txns) = StridedPuts::writing(keys, VALUE_BYTES);
    let load = Load::closed(WRITING_CLIENTS.min(txns as usize), Stop::Answers(txns));
    let written = cost::check_no_errors(load.run(&mut writing, &addresses, &servers)?)?;
    servers.wait_until_idle()?;

    let (rss, anonymous) = (servers.rss_bytes()?, servers.anonymous_bytes()?);
    let rate = count as f64 / written.used.time.as_secs_f64();
    experiment.record(&format!("{title} keys: write rate"), "keys/s", rate);
    experiment.record(&format!("{title} keys: RSS"), "MiB", mib(rss));

    // With fewer keys, the memory that does not depend on their number would dominate.
    if Some(&count) == experiment.sizes.keys.iter().max() {
        let each = |bytes: u64, excluded: u64| bytes.saturating_sub(excluded) as f64 / count as f64;
        let what = format!("{title} keys: RSS per key");
        if experiment.system() == System::Catena {
            let value = each(rss, empty + CACHE_BYTES);
            experiment.record_with_goal(&what, "bytes", value, MEMORY_GOAL);
            experiment.remark(format!(
                "RSS per key excludes 64 MiB of caches (32 for pages of the engine, 32 for records) and the {:.0} MiB of an empty member",
                mib(empty)
            ));
        } else {
            experiment.record(&what, "bytes", each(rss, empty));
            let value = each(anonymous, empty_anonymous);
            experiment.record(
                &format!("{title} keys: anonymous memory per key"),
                "bytes",
                value,
            );
            experiment.remark(format!(
                "RSS per key excludes the {:.0} MiB of an empty member; it includes resident pages of the engine's memory-mapped file",
                mib(empty)
            ));
        }
    }

    Ok(Store {
        count,
        _cluster: cluster,
        addresses,
        servers,
        puts: StridedPuts::puts(keys, VALUE_BYTES),
        costs: Vec::new(),
    })
}
