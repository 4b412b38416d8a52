//! A region fails while a client resolves the name through BIND, and writes.

use std::{
    env,
    hash::{DefaultHasher, Hash, Hasher},
    process,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use framework::http_request;
use tokio::time::sleep;

use super::{
    report::Report,
    traffic::write,
    world::{GLOBAL, HOSTS, World, dig, store},
};
use crate::network::address;
use crate::{STEP_TIMEOUT, poll};

/// A result must last longer than the TTL in DNS.
const STABLE_FOR: Duration = Duration::from_secs(6);

const PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug)]
enum Failure {
    /// The region loses all connections.
    Cut,
    /// Clients still reach the region and its DNS server, but other regions do not.
    Partition,
    /// This percentage of the packets from and to the region is lost.
    Loss(u64),
    KilledGateway,
}

impl Failure {
    fn title(self) -> &'static str {
        match self {
            Self::Cut => "the region loses all connections",
            Self::Partition => "the region is cut off from the others, but not from clients",
            Self::Loss(_) => "the region loses 50 to 90 % of its packets",
            Self::KilledGateway => "the region's gateway is killed",
        }
    }

    fn begin(self, world: &mut World, host: usize) -> Result<()> {
        let others = ["1", "2", "3", "c"]
            .into_iter()
            .filter(|it| *it != host.to_string());
        let lines = match self {
            Self::Cut => others.map(|it| format!("cut {host} {it}")).collect(),
            Self::Partition => vec![format!("isolate {host}")],
            Self::Loss(percent) => others
                .flat_map(|it| {
                    [
                        format!("loss {host} {it} {percent}"),
                        format!("loss {it} {host} {percent}"),
                    ]
                })
                .collect(),
            Self::KilledGateway => return world.take("gateway", host).map(drop),
        };

        lines
            .iter()
            .try_for_each(|it| world.network.run(it).map(drop))
    }

    fn end(self, world: &mut World, host: usize) -> Result<()> {
        match self {
            Self::KilledGateway => world.spawn("gateway", host),
            Self::Cut | Self::Partition | Self::Loss(_) => world.network.run("heal").map(drop),
        }
    }
}

/// The time from `begun` to the first of the successes that then last for [`STABLE_FOR`].
async fn time_until(
    what: &str,
    begun: Instant,
    succeeds: impl AsyncFn() -> bool,
) -> Result<Duration> {
    let mut since = None;
    loop {
        since = succeeds().await.then(|| since.unwrap_or_else(Instant::now));
        if let Some(since) = since.filter(|it| it.elapsed() >= STABLE_FOR) {
            return Ok(since - begun);
        }
        ensure!(
            begun.elapsed() < STEP_TIMEOUT,
            "timed out waiting for: {what}"
        );
        sleep(PAUSE).await;
    }
}

/// Returns the times until DNS has moved, and until the client's writes succeed in another region.
async fn fail(world: &mut World, failure: Failure, host: usize) -> Result<(Duration, Duration)> {
    let begun = Instant::now();
    failure.begin(world, host)?;
    let resolve =
        async || Some(dig("@127.0.0.1").await).filter(|it| !it.is_empty() && *it != address(host));
    tokio::try_join!(
        time_until("DNS moves", begun, async || resolve().await.is_some()),
        time_until("the client succeeds", begun, async || {
            match resolve().await {
                Some(ip) => write(&ip).await.is_some_and(|writer| writer != host),
                None => false,
            }
        }),
    )
}

pub(super) async fn false_report_and_failure(world: &mut World) -> Result<()> {
    // Only the observer of r3 misses the gateway of r1.
    world.network.run(&format!(
        "exec 1 iptables -w 5 -A FAULT -s {} -p tcp --dport 8080 -j REJECT",
        address(3)
    ))?;
    world
        .regions(GLOBAL, |rows| rows[0]["reported_down_by"][0] == "r3")
        .await?;
    let reported = Instant::now();
    while reported.elapsed() < STABLE_FOR {
        let rows = world.regions(GLOBAL, |_| true).await?;
        ensure!(
            rows[0]["health"] == "up" && rows[0]["is_writer"] == true,
            "{rows:?}"
        );
        for server in HOSTS.map(address) {
            let found = dig(&format!("@{server}")).await;
            ensure!(
                found.is_empty() || found == address(1),
                "{server} answers {found}"
            );
        }
        sleep(4 * PAUSE).await;
    }
    ensure!(world.traffic.handovers()?.is_empty());
    world.network.run("heal")?;

    fail(world, Failure::Partition, 1).await?;
    ensure!(world.traffic.handovers()?.len() == 1);
    let refused = http_request(&format!("{}:8080", address(1)), "POST", "/orders", "{}").await?;
    ensure!(
        refused.status == 503 && refused.body.contains("NO_WRITER"),
        "{refused:?}"
    );
    ensure!(refused.headers.contains_key("retry-after"));
    let read = http_request(&format!("{}:8080", address(1)), "GET", "/orders", "").await?;
    ensure!(read.body == "1", "{read:?}");
    world
        .regions(&store(2), |rows| {
            rows[0]["health"] == "down" && rows[0]["lag_seconds"] != 0
        })
        .await
        .map(drop)
}

pub(super) async fn twenty_failures(world: &mut World) -> Result<()> {
    let seed: u64 = env::var("SEED").map_or(Ok(process::id().into()), |it| it.parse())?;
    println!("seed {seed}");
    let mut hasher = DefaultHasher::new();
    let mut random = |count: u64| {
        seed.hash(&mut hasher);
        hasher.finish() % count
    };

    let mut writer = 1;
    let mut report = Report::default();
    for round in 1..=20 {
        let host = [writer, HOSTS[random(3) as usize]][random(2) as usize];
        let failures = [
            Failure::Cut,
            Failure::Partition,
            Failure::Loss(50 + random(41)),
            Failure::KilledGateway,
        ];

        // Each kind occurs five times.
        let failure = failures[round % failures.len()];
        world.put_plan(writer, host).await?;
        world.wait_until_healthy(host).await?;

        // The failure begins at any point of the cycles of probes and of the TTL.
        sleep(Duration::from_millis(random(5000))).await;

        let (dns, client) = fail(world, failure, host).await?;
        println!(
            "{round:2}: {failure:?} of r{host}, writer r{writer}: DNS {dns:.1?}, client {client:.1?}"
        );
        report.add(failure.title(), dns, client);
        failure.end(world, host)?;
        writer = world.wait_until_healthy(host).await?;
        world.traffic.handovers()?;
    }

    println!("{} writes", world.traffic.count());
    report.write(seed, world.traffic.handovers()?)?;
    last_region_is_found(world, writer).await
}

/// Two regions fail. The third has no quorum, but the resolver takes its late answers.
async fn last_region_is_found(world: &mut World, writer: usize) -> Result<()> {
    world.put_plan(writer, 1).await?;
    world.wait_until_healthy(1).await?;
    let begun = Instant::now();
    Failure::Cut.begin(world, 1)?;
    Failure::Cut.begin(world, 2)?;
    poll("DNS names the last region", async || {
        (dig("@127.0.0.1").await == address(3)).then_some(())
    })
    .await?;
    println!(
        "two regions cut off: DNS names the third after {:.1?}",
        begun.elapsed()
    );
    Ok(())
}
