//! Faults of the network between members. Clients reach every member, unless stated otherwise.

use anyhow::{Context, Result};
use serde_json::json;

use super::{Fault, fault};
use crate::{machine::Network, testbed::Testbed};

pub(super) const FAULTS: &[Fault] = &[
    fault!("partition-leader", Hosts, partition_leader).needs_majority(),
    fault!("partition-follower", Hosts, partition_follower).needs_majority(),
    fault!("partition-bridge", Hosts, bridge).needs_majority(),
    fault!("partition-oneway", Hosts, oneway).needs_majority(),
    fault!("partition-all", Hosts, partition_all).needs_majority(),
    fault!("link-down", Hosts, link_down).needs_majority(),
    fault!("packet-loss", Hosts, loss).needs_majority(),
    fault!("packet-duplication", Hosts, twice).needs_majority(),
    fault!("connections-refused", Hosts, refused).needs_majority(),
    fault!("leader-refused", Hosts, leader_refused).needs_majority(),
    fault!("leader-filtered", Hosts, leader_filtered).needs_majority(),
    fault!("slow-link", Hosts, slow_link).needs_majority(),
];

/// Duration in milliseconds.
const CUT_MS: std::ops::Range<u64> = 2_500..5_000;
/// Percentage of packets that are lost or duplicated.
const PERCENT: std::ops::Range<u64> = 10..35;
/// Bandwidth of a slow link in Mbit/s.
const SLOW_MBIT: &str = "1";

/// Isolates the leader.
async fn partition_leader(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.leader().await?;
    let host = Network::host_of(index);
    cut(
        testbed,
        "partition-leader",
        &[index],
        &[&["isolate", &host]],
    )
    .await
}

/// Isolates a follower. When it returns, it must not depose the leader.
async fn partition_follower(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.follower().await?;
    let host = Network::host_of(index);
    cut(
        testbed,
        "partition-follower",
        &[index],
        &[&["isolate", &host]],
    )
    .await
}

/// Cuts the link between the leader and one follower. The other follower reaches both.
async fn bridge(testbed: &mut Testbed) -> Result<()> {
    let pair = [testbed.leader().await?, testbed.follower().await?];
    let [one, other] = pair.map(Network::host_of);
    cut(
        testbed,
        "partition-bridge",
        &pair,
        &[&["cut", &one, &other]],
    )
    .await
}

/// Cuts one direction of a link.
async fn oneway(testbed: &mut Testbed) -> Result<()> {
    for leader_is_deaf in [false, true] {
        let (leader, follower) = (testbed.leader().await?, testbed.follower().await?);
        let pair = match leader_is_deaf {
            false => [leader, follower],
            true => [follower, leader],
        };
        let [from, to] = pair.map(Network::host_of);
        cut(
            testbed,
            "partition-oneway",
            &pair,
            &[&["oneway", &from, &to]],
        )
        .await?;
        testbed.wait_for_operations(50).await?;
    }
    Ok(())
}

/// Drops the calls to the leader's peer port, while its own connections work.
async fn leader_filtered(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.leader().await?;
    let url = testbed.cluster.members[index].peer_url();
    let (_, port) = url.rsplit_once(':').context("a peer URL has a port")?;
    let filter = ["filter", &Network::host_of(index), port];
    cut(testbed, "leader-filtered", &[index], &[&filter]).await
}

/// Cuts all links.
async fn partition_all(testbed: &mut Testbed) -> Result<()> {
    let cuts: [&[&str]; 3] = [&["cut", "1", "2"], &["cut", "2", "3"], &["cut", "1", "3"]];
    cut(testbed, "partition-all", &[0, 1, 2], &cuts).await
}

async fn loss(testbed: &mut Testbed) -> Result<()> {
    everywhere(testbed, "packet-loss", "loss").await
}

async fn twice(testbed: &mut Testbed) -> Result<()> {
    everywhere(testbed, "packet-duplication", "dup").await
}

/// Applies a fault with a random percentage to all links between members, in both directions.
async fn everywhere(testbed: &mut Testbed, name: &'static str, verb: &str) -> Result<()> {
    let percent = testbed.random_below(PERCENT).to_string();
    let links = [
        ("1", "2"),
        ("2", "1"),
        ("2", "3"),
        ("3", "2"),
        ("1", "3"),
        ("3", "1"),
    ];

    let faults: Vec<_> = links
        .iter()
        .map(|(from, to)| [verb, from, to, percent.as_str()])
        .collect();
    let faults: Vec<_> = faults.iter().map(<[&str; 4]>::as_slice).collect();
    cut(testbed, name, &[0, 1, 2], &faults).await
}

/// Resets connections and refuses new ones.
async fn refused(testbed: &mut Testbed) -> Result<()> {
    let pair = [testbed.leader().await?, testbed.follower().await?];
    let [one, other] = pair.map(Network::host_of);
    let faults: [&[&str]; 3] = [
        &["refuse", &one, &other],
        &["refuse", &other, &one],
        &["reset", &one, &other],
    ];
    cut(testbed, "connections-refused", &pair, &faults).await
}

/// Resets and refuses all connections of the leader. The others replace it at once, while it still
/// serves its clients.
async fn leader_refused(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.leader().await?;
    let leader = Network::host_of(index);
    let others = [1, 2].map(|offset| Network::host_of((index + offset) % 3));
    let mut faults = Vec::new();
    for other in &others {
        faults.extend([["refuse", &leader, other], ["refuse", other, &leader]]);
    }
    faults.extend(others.iter().map(|other| ["reset", &leader, other]));
    let faults: Vec<_> = faults.iter().map(<[&str; 3]>::as_slice).collect();
    cut(testbed, "leader-refused", &[index], &faults).await
}

/// Applies network rules for a while. The evidence is the number of packets that matched a rule.
async fn cut(
    testbed: &mut Testbed,
    name: &'static str,
    indexes: &[usize],
    faults: &[&[&str]],
) -> Result<()> {
    let millis = testbed.random_below(CUT_MS);
    let words: Vec<_> = faults.iter().map(|words| words.join(" ")).collect();
    let fault = testbed.begin_fault(
        name,
        indexes,
        &[("ms", json!(millis)), ("rules", json!(words))],
    );

    for words in faults {
        net(testbed)?.fault(words).await?;
    }
    testbed.sleep_ms(millis).await;

    let counters = net(testbed)?.counters().await?;
    net(testbed)?.heal().await?;
    let packets: u64 = counters.iter().filter_map(|line| packets(line)).sum();
    testbed.end_fault(fault, "packets that met a rule", packets)
}

/// Parses the number of packets in an iptables rule, such as `in: -s 10.77.0.1/32 -c 12 720 -j
/// DROP`.
fn packets(line: &str) -> Option<u64> {
    let (_, counter) = line.split_once("-c ")?;
    counter.split_whitespace().next()?.parse().ok()
}

/// Disconnects a member completely, also from clients.
async fn link_down(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.leader().await?;
    let host = Network::host_of(index);
    let millis = testbed.random_below(CUT_MS);
    let fault = testbed.begin_fault("link-down", &[index], &[("ms", json!(millis))]);
    net(testbed)?.fault(&["link", &host, "down"]).await?;
    testbed.sleep_ms(millis).await;
    let state = net(testbed)?.link(&host).await?;
    net(testbed)?.heal().await?;
    anyhow::ensure!(state != "UP", "the link is up");
    testbed.end_fault(fault, "state of the link", state)
}

async fn slow_link(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.leader().await?;
    let host = Network::host_of(index);
    let millis = testbed.random_below(CUT_MS);
    let args = [("ms", json!(millis)), ("mbit", json!(SLOW_MBIT))];
    let fault = testbed.begin_fault("slow-link", &[index], &args);
    net(testbed)?.fault(&["rate", &host, SLOW_MBIT]).await?;
    testbed.sleep_ms(millis).await;
    let held = net(testbed)?.overlimits(&host).await?;
    net(testbed)?.heal().await?;
    testbed.end_fault(fault, "packets delayed by the limit", held)
}

fn net(testbed: &Testbed) -> Result<&Network> {
    testbed
        .net
        .as_ref()
        .context("the members share the machine's network")
}
