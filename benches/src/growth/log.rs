//! A long log.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use framework::{Cluster, Member};

use super::{
    Experiment, cost,
    member_info::{disk_bytes, drop_page_cache, endpoints, ensure_disk_space},
    mib,
};
use crate::{
    load::{Dataset, Keys, Load, Op, Stop},
    system::System,
};

const DATASET: Dataset = Dataset {
    keys: Keys {
        prefix: "log/",
        count: 1000,
    },
    value_bytes: 16 << 10,
};
const CLIENTS: usize = 64;
/// Time limit for the member to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(300);
/// Raises the quota, because all written values stay in the uncompacted history.
const ROOM_FLAG: &str = "--quota-backend-bytes=68719476736";
/// Flags that keep the whole log. Catena's log also has a limit in bytes, which no flag changes.
const KEEP_FLAGS: [&str; 3] = [
    ROOM_FLAG,
    "--snapshot-count=1000000000",
    "--snapshot-catchup-entries=1000000000",
];

/// Measures once with the default settings and once with flags that keep the log.
pub(super) fn run(experiment: &mut Experiment<'_>) -> Result<()> {
    let bytes = experiment.sizes.log_mib << 20;
    // Space for the log and for the engine, which copies pages on write.
    ensure_disk_space(bytes * 3)?;

    start_again(experiment, "purged by default", &[ROOM_FLAG], bytes)?;
    if experiment.system() == System::Catena || experiment.sizes.short {
        start_again(experiment, "kept by flags", &KEEP_FLAGS, bytes)?;
    } else {
        experiment.remark("not measured with a log kept by flags: this system reads the whole log into memory when it starts");
    }

    experiment.remark(format!(
        "{} MiB of values of 16 KiB are written to 1,000 keys; the log is purged by default or kept by flags ({}; Catena purges it at 256 MiB regardless); the kernel's page cache for the data directory is dropped before the start",
        bytes >> 20,
        KEEP_FLAGS.join(" ")
    ));
    Ok(())
}

fn start_again(
    experiment: &mut Experiment<'_>,
    what: &str,
    flags: &[&str],
    bytes: u64,
) -> Result<()> {
    experiment.progress(&format!("log {what}"));
    let mut cluster = experiment.start(1, flags)?;
    let (addresses, servers) = endpoints(&cluster.members[0])?;
    let count = bytes / DATASET.value_bytes as u64;
    let mut puts = Op::Put.workload(&DATASET, CLIENTS, &addresses, &servers)?;
    let load = Load::closed(CLIENTS, Stop::Answers(count));
    let outcome = cost::check_no_errors(load.run(&mut *puts, &addresses, &servers)?)?;
    let rate = mib(bytes) / outcome.used.time.as_secs_f64();
    experiment.record(&format!("{what}: write rate"), "MiB/s", rate);
    let peak = mib(servers.peak_bytes()?);
    experiment.record(&format!("{what}: RSS peak during the writes"), "MiB", peak);
    servers.wait_until_idle()?;
    let revision = revision(experiment, &cluster)?;

    experiment.progress(&format!("log {what}: restarting the member"));
    let member = cluster.members.first_mut().context("there is one")?;
    member.stop()?;
    let data = member.data_dir().join("member");
    for (name, folder) in [("log", "wal"), ("engine and snapshots", "snap")] {
        let used = mib(disk_bytes(&data.join(folder))?);
        experiment.record(&format!("{what}: {name} on the disk"), "MiB", used);
    }
    drop_page_cache(&data)?;
    let start = Instant::now();
    member.start()?;
    wait_ready(experiment, member)?;
    experiment.record(
        &format!("{what}: start to ready"),
        "s",
        start.elapsed().as_secs_f64(),
    );
    let (_, servers) = endpoints(member)?;
    experiment.record(
        &format!("{what}: RSS peak during the start"),
        "MiB",
        mib(servers.peak_bytes()?),
    );
    servers.wait_until_idle()?;
    experiment.record(
        &format!("{what}: RSS after the start"),
        "MiB",
        mib(servers.rss_bytes()?),
    );
    let found = self::revision(experiment, &cluster)?;
    ensure!(
        found == revision,
        "the revision changed from {revision} to {found}"
    );
    Ok(())
}

/// Waits longer than the test framework does.
fn wait_ready(experiment: &Experiment<'_>, member: &mut Member) -> Result<()> {
    let end = Instant::now() + READY_TIMEOUT;
    loop {
        match experiment.runtime.block_on(member.ready()) {
            Err(_) if member.pid().is_some() && Instant::now() < end => {}
            ready => return ready,
        }
    }
}

fn revision(experiment: &Experiment<'_>, cluster: &Cluster) -> Result<i64> {
    // The client's connection needs the runtime on which it will be used.
    let _entered = experiment.runtime.enter();
    let client = cluster.client(0)?;
    Ok(experiment.runtime.block_on(client.revision())?)
}
