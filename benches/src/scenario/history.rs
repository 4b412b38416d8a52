//! A store with a long history: memory, start-up time, and latency during maintenance.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use catena_api::etcd::etcdserverpb as pb;
use framework::{Client, Cluster, Member};
use tokio::task::JoinHandle;

use super::{ScenarioRunner, check_no_errors, mib, millis};
use crate::{
    load::{Dataset, Keys, Load, Op, Pace, Stop},
    process::Servers,
    system::Running,
};

const DATASET: Dataset = Dataset {
    keys: Keys {
        prefix: "history/",
        count: 100_000,
    },
    value_bytes: 256,
};
/// Number of puts after each key has been written once.
const PUTS: u64 = 1_000_000;
/// Clients that write them.
const WRITERS: usize = 256;

/// Offered load during maintenance, which every store can handle.
const PUTS_PER_SEC: f64 = 2000.0;
const CLIENTS: usize = 64;
/// Time between the start of the load and the start of the maintenance.
const BEFORE: Duration = Duration::from_millis(500);
const LENGTH: Duration = Duration::from_secs(5);

/// Measures the first start, 100,000 keys, 1,000,000 further puts, a restart, compaction and
/// defragmentation.
pub(super) fn run(runner: &mut ScenarioRunner<'_>) -> Result<()> {
    let start = Instant::now();
    let Running::Cluster(mut cluster) = runner.start()? else {
        return Ok(());
    };
    runner.record("start to ready, empty", millis(start.elapsed()), "ms");
    fill(runner, &cluster)?;
    restart(runner, &mut cluster)?;
    maintain(runner, &cluster)
}

fn endpoints(cluster: &Cluster) -> Result<(Vec<SocketAddr>, Servers)> {
    let member = cluster.members.first().context("there is one")?;
    let pid = member.pid().context("the member runs")?;
    Ok((vec![member.address().parse()?], Servers::new(vec![pid])))
}

fn fill(runner: &mut ScenarioRunner<'_>, cluster: &Cluster) -> Result<()> {
    let (addresses, servers) = endpoints(cluster)?;
    DATASET.write(&addresses, &servers)?;
    runner.record("RSS after 100,000 keys", mib(servers.rss_bytes()?), "MiB");
    let load = Load::closed(WRITERS, Stop::Answers(PUTS));
    let mut puts = Op::Put.workload(&DATASET, WRITERS, &addresses, &servers)?;
    let outcome = check_no_errors(load.run(&mut *puts, &addresses, &servers)?)?;
    let rss = mib(outcome.rss_bytes);
    runner.record("RSS after 1,000,000 puts on them", rss, "MiB");
    let time = outcome.used.time.as_secs_f64();
    runner.record("time of these puts, 256 clients", time, "s");
    Ok(())
}

fn restart(runner: &mut ScenarioRunner<'_>, cluster: &mut Cluster) -> Result<()> {
    let member: &mut Member = cluster.members.first_mut().context("there is one")?;
    member.stop()?;
    let start = Instant::now();
    member.start()?;
    runner.runtime.block_on(member.ready())?;
    let taken = millis(start.elapsed());
    runner.record("start to ready, 1,100,000 revisions", taken, "ms");
    Ok(())
}

fn maintain(runner: &mut ScenarioRunner<'_>, cluster: &Cluster) -> Result<()> {
    let (addresses, servers) = endpoints(cluster)?;
    let runtime = runner.runtime;
    // The client's connection needs the runtime on which it will be used.
    let client = {
        let _entered = runtime.enter();
        cluster.client(0)?
    };
    let revision = runtime.block_on(client.revision())?;

    let mut loaded = |what: &str, work: JoinHandle<Result<Duration>>| -> Result<()> {
        let mut puts = Op::Put.workload(&DATASET, CLIENTS, &addresses, &servers)?;
        let mut load = Load::closed(CLIENTS, Stop::After(LENGTH));
        load.pace = Pace::Open {
            per_sec: PUTS_PER_SEC,
        };

        let outcome = check_no_errors(load.run(&mut *puts, &addresses, &servers)?)?;
        let taken = runtime.block_on(work)??;
        let p99 = millis(outcome.latencies.quantile(0.99));
        runner.record(&format!("p99 of 2,000 puts/s, {what}"), p99, "ms");
        if !taken.is_zero() {
            runner.record(&format!("time of {what}"), taken.as_secs_f64(), "s");
        }
        Ok(())
    };

    let nothing = runtime.spawn(async { Ok(Duration::ZERO) });
    loaded("undisturbed", nothing)?;
    loaded(
        "compaction",
        runtime.spawn(compact(client.clone(), revision)),
    )?;
    loaded("defragmentation", runtime.spawn(defragment(client)))
}

/// Compacts, and waits until the compaction has finished.
async fn compact(client: Client, revision: i64) -> Result<Duration> {
    tokio::time::sleep(BEFORE).await;
    let start = Instant::now();
    let request = pb::CompactionRequest {
        revision,
        physical: true,
    };
    client.kv().compact(request).await?;
    Ok(start.elapsed())
}

async fn defragment(client: Client) -> Result<Duration> {
    tokio::time::sleep(BEFORE).await;
    let start = Instant::now();
    let request = pb::DefragmentRequest {};
    client.maintenance().defragment(request).await?;
    Ok(start.elapsed())
}
