//! Partial failures: what the clients of the healthy members notice. Each member has a network
//! namespace, so this needs root, iptables and strace.

use std::{
    fmt::Write,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow};
use framework::{
    Client, Cluster,
    machine::{Network, SyscallInjection},
};
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use tokio::time::{MissedTickBehavior, interval, sleep, sleep_until, timeout_at};

use crate::{report::Spread, system::System};

/// How long the load runs before the fault.
const SETTLE_TIME: Duration = Duration::from_millis(500);

/// How long the fault lasts. It is longer than the timeout of a request.
const FAULT_TIME: Duration = Duration::from_secs(8);

/// A flapping leader is alternately cut off and connected for this time.
const FLAP_TIME: Duration = Duration::from_secs(2);

/// The pause between two requests of a client.
const PAUSE: Duration = Duration::from_millis(10);

/// The further writers on each member in a round under load.
const BUSY_WRITERS: usize = 8;

const LEASE_TTL_SECS: i64 = 3;

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    DropPackets,
    DropCalls,
    DropCallsUnderLoad,
    CutLink,
    DelaySyncs { seconds: u64 },
    Flap,
}

const FAULTS: [(Fault, &str); 7] = [
    (Fault::DropPackets, "all packets to the leader are dropped"),
    (
        Fault::DropCalls,
        "calls to the leader's peer port are dropped",
    ),
    (Fault::DropCallsUnderLoad, "the same under load"),
    (
        Fault::CutLink,
        "the link between the leader and one follower is cut",
    ),
    (Fault::DelaySyncs { seconds: 60 }, "the leader's disk hangs"),
    (
        Fault::DelaySyncs { seconds: 2 },
        "the leader's disk takes 2 s for a sync",
    ),
    (Fault::Flap, "the first leader flaps"),
];

struct Round {
    without_writes: Duration,
    failures: u32,
    has_lost_lease: bool,
    had_election: bool,
}

/// Measures all faults, and returns a section of the report.
pub(crate) fn measure(rounds: u32) -> Result<String> {
    // Programs cannot be downloaded from inside the namespace.
    System::Catena.program()?;
    System::Etcd37.program()?;
    // The thread enters the namespace of the clients, and the main thread must stay outside.
    let table = thread::spawn(move || table(rounds)).join();
    let table = table.map_err(|_| anyhow!("the benchmark has panicked"))??;
    Ok(format!(
        "
## Partial failures

| fault | Catena, ms | etcd 3.7.1, ms | ratio | failed requests | lost leases | rounds with an election |
|---|--:|--:|--:|--:|--:|--:|
{table}
The times are the longest interval without a successful write through the healthy members, as medians (lowest–highest) of {rounds} rounds.
The last three columns are sums, for Catena / etcd. A fault lasts {FAULT_TIME:?}; iptables drops the packets, and strace delays the syncs. A write
starts every {PAUSE:?}, whether or not earlier ones have ended. Each healthy member also has a writer and a linearizable reader, whose failures
are counted, and one renews a lease of {LEASE_TTL_SECS} s every second. Under load, all members have {BUSY_WRITERS} further writers. A flapping member is
alternately cut off and connected for {FLAP_TIME:?}.
"
    ))
}

#[tokio::main(flavor = "current_thread")]
async fn table(rounds: u32) -> Result<String> {
    let network = Network::up().await?;
    network.enter()?;

    let mut table = String::new();
    for (fault, title) in FAULTS {
        let mut own = Vec::new();
        let mut of_etcd = Vec::new();
        for _ in 0..rounds {
            own.push(round(&network, System::Catena, fault).await?);
            of_etcd.push(round(&network, System::Etcd37, fault).await?);
        }
        let row = row(&own, &of_etcd).context("no round")?;
        eprintln!("{title}: {row}");
        writeln!(table, "| {title} | {row} |")?;
    }
    Ok(table)
}

fn row(own: &[Round], of_etcd: &[Round]) -> Option<String> {
    let millis = |rounds: &[Round]| {
        Spread::of(
            rounds
                .iter()
                .map(|round| 1e3 * round.without_writes.as_secs_f64())
                .collect(),
        )
    };

    let own_ms = millis(own)?;
    let etcd_ms = millis(of_etcd)?;
    let ratio = own_ms.relative_to(etcd_ms.median);
    let sums = |count: fn(&Round) -> u32| {
        [own, of_etcd]
            .map(|rounds| rounds.iter().map(count).sum::<u32>().to_string())
            .join(" / ")
    };

    Some(format!(
        "{own_ms:.0} | {etcd_ms:.0} | {ratio} | {} | {} | {}",
        sums(|round| round.failures),
        sums(|round| round.has_lost_lease.into()),
        sums(|round| round.had_election.into()),
    ))
}

async fn start_cluster(network: &Network, system: System) -> Result<Cluster> {
    network.heal().await?;
    let mut setup = system.setup(3, system.program()?)?;
    for (index, placement) in setup.placements.iter_mut().enumerate() {
        let host = Network::host_of(index);
        placement.host = Some(Network::address(&host));
        placement.launcher = network.launcher(&host);
    }
    Cluster::start(setup).await
}

async fn round(network: &Network, system: System, fault: Fault) -> Result<Round> {
    let cluster = start_cluster(network, system).await?;
    let first = cluster.leader().await?;
    let [leader, near, far] = [0, 1, 2].map(|step| cluster.client((first + step) % 3));
    let all = [leader?, near?, far?];
    let healthy = if fault == Fault::CutLink {
        &all[..2]
    } else {
        &all[1..]
    };
    let term = all[1].status().await?.raft_term;
    let lease = all[1].grant(LEASE_TTL_SECS, 0).await?.id;

    // The fault must not keep a fixed distance to the members' timers.
    let begin = Instant::now() + SETTLE_TIME + Duration::from_millis(rand::random_range(0..1000));
    let end = begin + FAULT_TIME;
    let workers = healthy
        .iter()
        .flat_map(|client| [true, false].map(|is_write| count_failures(client, is_write, end)));
    let busy_writers = if fault == Fault::DropCallsUnderLoad {
        BUSY_WRITERS * all.len()
    } else {
        0
    };
    let load = all
        .iter()
        .cycle()
        .take(busy_writers)
        .map(|client| count_failures(client, true, end));
    let (injected, without_writes, failures, _, _) = tokio::join!(
        inject(network, &cluster, first, fault, begin),
        longest_pause(healthy, end),
        join_all(workers),
        join_all(load),
        timeout_at(end.into(), renew(&all[1], lease)),
    );
    injected?;

    Ok(Round {
        without_writes,
        failures: failures.into_iter().sum(),
        has_lost_lease: !all[1].leases().await?.contains(&lease),
        had_election: all[1].status().await?.raft_term > term,
    })
}

async fn inject(
    network: &Network,
    cluster: &Cluster,
    leader: usize,
    fault: Fault,
    begin: Instant,
) -> Result<()> {
    let [host, near, far] = [0, 1, 2].map(|step| Network::host_of((leader + step) % 3));
    let member = &cluster.members[leader];
    sleep_until(begin.into()).await;
    match fault {
        Fault::DropPackets => {
            network.fault(&["oneway", &near, &host]).await?;
            network.fault(&["oneway", &far, &host]).await
        }
        Fault::DropCalls | Fault::DropCallsUnderLoad => {
            let url = member.peer_url();
            let (_, port) = url.rsplit_once(':').context("a peer URL has a port")?;
            network.fault(&["filter", &host, port]).await
        }
        Fault::CutLink => network.fault(&["cut", &host, &far]).await,
        Fault::DelaySyncs { seconds } => {
            let dir = tempfile::tempdir()?;
            let pid = member.pid().context("the leader has ended")?;
            let delay = format!("delay_enter={seconds}s");
            let _injection =
                SyscallInjection::attach(dir.path(), pid, "fsync,fdatasync", &delay).await?;
            // Detaching blocks this thread, so the measurement must have ended.
            sleep_until((begin + FAULT_TIME + 10 * PAUSE).into()).await;
            Ok(())
        }
        Fault::Flap => {
            while begin.elapsed() < FAULT_TIME {
                network.fault(&["isolate", &host]).await?;
                sleep(FLAP_TIME).await;
                network.heal().await?;
                sleep(FLAP_TIME).await;
            }
            Ok(())
        }
    }
}

/// Starts writes until `end`, and returns the longest time in which none has succeeded.
async fn longest_pause(clients: &[Client], end: Instant) -> Duration {
    let mut ticks = interval(PAUSE);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let mut clients = clients.iter().cycle();
    let mut writes = FuturesUnordered::new();
    let mut last_success = Instant::now();
    let mut longest = Duration::ZERO;
    while Instant::now() < end {
        tokio::select! {
            _ = ticks.tick() => writes.extend(clients.next().map(|client| client.put("probe", ""))),
            Some(write) = writes.next() => if write.is_ok() {
                longest = longest.max(last_success.elapsed());
                last_success = Instant::now();
            },
        }
    }
    longest.max(last_success.elapsed())
}

async fn count_failures(client: &Client, is_write: bool, end: Instant) -> u32 {
    let request = async || {
        if is_write {
            client.put("key", "value").await.is_ok()
        } else {
            client.get("key").await.is_ok()
        }
    };
    let mut failures = 0;
    while let Ok(has_succeeded) = timeout_at(end.into(), request()).await {
        failures += u32::from(!has_succeeded);
        sleep(PAUSE).await;
    }
    failures
}

async fn renew(client: &Client, lease: i64) {
    let mut ticks = interval(Duration::from_secs(1));
    loop {
        ticks.tick().await;
        let _checked_after_the_round = client.keep_alive(lease).await;
    }
}
