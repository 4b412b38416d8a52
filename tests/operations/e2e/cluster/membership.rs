//! Members that start, join, leave, fall behind and return.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use framework::{Cluster, Load, Setup, http_get, verify_acknowledged, wait_until};

use super::failure::endpoints;
use crate::fixture::{Case, Fixture, case};

/// Time limit for a member to join or to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// After this time, a request has reached the socket of a paused member.
const REQUEST_SENT_AFTER: Duration = Duration::from_millis(500);

pub(crate) const CASES: &[Case] = &[
    case!(members_bootstrap_in_any_order).members(3),
    case!(data_survives_a_stop_of_all_members)
        .members(3)
        .fresh(&[]),
    case!(fourth_member_joins).members(3).fresh(&[]),
    case!(second_member_joins_a_single_member_cluster).fresh(&[]),
    case!(joining_member_needs_no_advertised_peer_url).fresh(&[]),
    case!(learner_joins_and_is_promoted).members(3).fresh(&[]),
    case!(removed_member_stops).members(3).fresh(&[]),
    case!(returning_member_catches_up_from_the_log)
        .members(3)
        .fresh(&[]),
    case!(returning_member_catches_up_from_a_snapshot)
        .members(3)
        .fresh(&["--snapshot-count=200", "--snapshot-catchup-entries=100"]),
    case!(paused_leader_serves_no_stale_read)
        .members(3)
        .fresh(&[]),
    case!(watch_survives_a_leader_failure).members(3).fresh(&[]),
];

async fn members_bootstrap_in_any_order(f: &Fixture<'_>) -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::new(f.cluster.setup.target, 3))?;
    // The third member starts alone and waits, which its log shows. With the second there is a
    // quorum. The first joins after data was written.
    cluster.members[2].start()?;

    let third = &cluster.members[2];
    wait_until(
        "the third member has logged its start",
        CATCH_UP_TIMEOUT,
        async || (third.log().lines().count() > 3).then_some(()),
    )
    .await?;
    cluster.members[1].start()?;
    cluster.members[1].ready().await?;
    cluster.members[2].ready().await?;

    cluster.client(1)?.put("k", "v").await?;
    cluster.members[0].start()?;
    cluster.members[0].ready().await?;
    ensure!(cluster.client(0)?.get("k").await?.count == 1);
    check_equal_hashes(&cluster).await
}

/// Checks that all running members have the same hash.
async fn check_equal_hashes(cluster: &Cluster) -> Result<()> {
    let hashes = cluster.hashes().await?;
    ensure!(
        hashes.windows(2).all(|pair| pair[0].hash == pair[1].hash),
        "{hashes:?}"
    );
    Ok(())
}

async fn data_survives_a_stop_of_all_members(f: &mut Fixture<'_>) -> Result<()> {
    let lease = f.cluster.client(0)?.grant(1000, 0).await?.id;
    for n in 0..20 {
        f.ok(&["put", &format!("k{n}"), "v", &format!("--lease={lease:x}")])?;
    }
    let before = f.cluster.hashes().await?;
    for member in &mut f.cluster.members {
        member.stop()?;
    }
    f.cluster.start_all().await?;
    let after = f.cluster.hashes().await?;
    ensure!(before[0].hash == after[0].hash && before[0].hash_revision == after[0].hash_revision);
    let left = f.cluster.client(1)?.time_to_live(lease).await?;
    ensure!(left.granted_ttl == 1000 && left.keys.len() == 20);
    Ok(())
}

/// Adds a member with `etcdctl member add`, checks the settings it prints, and starts the member;
/// returns its index.
async fn add_member(f: &mut Fixture<'_>, name: &str, learner: bool) -> Result<usize> {
    let member = f.cluster.prepare_joining(name)?;
    let url = member.peer_url();
    let peer_urls = format!("--peer-urls={url}");
    let mut args = vec!["member", "add", name, &peer_urls];
    args.extend(learner.then_some("--learner"));

    let endpoint = f.cluster.members[0].address();
    args.extend(["--endpoints", &endpoint]);

    // etcd refuses membership changes until its voters have been connected for 5 s.
    let printed = wait_until("the member is added", CATCH_UP_TIMEOUT, async || {
        f.ok(&args).ok()
    })
    .await?;
    ensure!(
        printed.contains("ETCD_INITIAL_CLUSTER_STATE=\"existing\""),
        "{printed}"
    );
    ensure!(printed.contains(&format!("{name}={url}")), "{printed}");

    let index = f.cluster.members.len() - 1;
    f.cluster.members[index].start()?;
    Ok(index)
}

async fn fourth_member_joins(f: &mut Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "v"])?;
    let index = add_member(f, "infra4", false).await?;
    f.cluster.members[index].ready().await?;
    ensure!(f.cluster.client(index)?.get("k").await?.count == 1);
    f.cluster.client(index)?.put("from the fourth", "v").await?;
    let list = f.ok(&["member", "list"])?;
    ensure!(list.matches("started").count() == 4, "{list}");
    check_equal_hashes(f.cluster).await
}

async fn second_member_joins_a_single_member_cluster(f: &mut Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "v"])?;
    let index = add_member(f, "infra2", false).await?;
    f.cluster.members[index].ready().await?;
    ensure!(f.cluster.client(index)?.get("k").await?.count == 1);
    check_equal_hashes(f.cluster).await
}

async fn joining_member_needs_no_advertised_peer_url(f: &mut Fixture<'_>) -> Result<()> {
    // The default value. Only the second member gets it, because the first one is running.
    let advertised = "--initial-advertise-peer-urls=http://localhost:2380";
    f.cluster.setup.flags.push(advertised.to_owned());
    let index = add_member(f, "infra2", false).await?;
    f.cluster.members[index].ready().await?;
    check_equal_hashes(f.cluster).await
}

async fn learner_joins_and_is_promoted(f: &mut Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "v"])?;
    let index = add_member(f, "infra4", true).await?;
    let (client, address) = (f.cluster.client(index)?, f.cluster.members[index].address());
    let caught_up = wait_until("the learner has the data", CATCH_UP_TIMEOUT, async || {
        let request = framework::message::get("k");
        let request = catena_api::etcd::etcdserverpb::RangeRequest {
            serializable: true,
            ..request
        };
        client
            .range(request)
            .await
            .ok()
            .filter(|found| found.count == 1)
    });
    caught_up.await?;

    let refused = client
        .get("k")
        .await
        .err()
        .context("a learner serves no linearizable read")?;
    ensure!(
        refused.message() == "etcdserver: rpc not supported for learner",
        "{refused}"
    );
    ensure!(client.status().await?.is_learner);
    ensure!(
        http_get(&address, "/livez").await?.status == 200
            && http_get(&address, "/readyz").await?.status == 503
    );

    let id = format!(
        "{:x}",
        client.status().await?.header.unwrap_or_default().member_id
    );

    let endpoint = f.cluster.members[0].address();
    let promote = ["member", "promote", &id, "--endpoints", &endpoint];
    wait_until("the learner is promoted", CATCH_UP_TIMEOUT, async || {
        f.ok(&promote).ok()
    })
    .await?;
    f.cluster.members[index].ready().await?;
    ensure!(!client.status().await?.is_learner);
    check_equal_hashes(f.cluster).await
}

async fn removed_member_stops(f: &mut Fixture<'_>) -> Result<()> {
    let leader = f.cluster.leader().await?;
    let index = (leader + 1) % 3;
    let id = f
        .cluster
        .client(index)?
        .status()
        .await?
        .header
        .unwrap_or_default()
        .member_id;

    let (id, endpoint) = (format!("{id:x}"), f.cluster.members[leader].address());
    let remove = ["member", "remove", &id, "--endpoints", &endpoint];
    wait_until("the member is removed", CATCH_UP_TIMEOUT, async || {
        f.ok(&remove).ok()
    })
    .await?;

    let member = &mut f.cluster.members[index];
    wait_until("the removed member exits", CATCH_UP_TIMEOUT, async || {
        member.exited()
    })
    .await?;
    f.cluster.client(leader)?.put("k", "v").await?;
    ensure!(f.cluster.client(leader)?.members().await?.len() == 2);
    Ok(())
}

async fn returning_member_catches_up_from_the_log(f: &mut Fixture<'_>) -> Result<()> {
    check_return(f, 50, false).await
}

async fn returning_member_catches_up_from_a_snapshot(f: &mut Fixture<'_>) -> Result<()> {
    check_return(f, 2_000, true).await
}

/// Kills a follower, waits for `missed_writes` acknowledged writes, and restarts it while writes
/// continue.
async fn check_return(f: &mut Fixture<'_>, missed_writes: usize, by_snapshot: bool) -> Result<()> {
    let load = Load::start(&endpoints(f.cluster), 8);
    let index = (f.cluster.leader().await? + 1) % 3;
    f.cluster.members[index].kill()?;

    let begin = load.acknowledged();
    wait_until(
        "the missed writes are acknowledged",
        Duration::from_secs(120),
        async || (load.acknowledged() > begin + missed_writes).then_some(()),
    )
    .await?;
    f.cluster.members[index].start()?;
    f.cluster.members[index].ready().await?;

    let back = load.acknowledged();
    wait_until("writes succeed again", CATCH_UP_TIMEOUT, async || {
        (load.acknowledged() > back + 50).then_some(())
    })
    .await?;

    let acknowledged = load.stop().await?;
    verify_acknowledged(&f.cluster.client(index)?, &acknowledged).await?;

    let log = f.cluster.members[index].log();
    // The first message is etcd's, the second Catena's.
    let installed_snapshot =
        log.contains("\"applied snapshot\"") || log.contains("\"installed snapshot\"");
    ensure!(
        by_snapshot == installed_snapshot,
        "installed a snapshot: {installed_snapshot}, expected: {by_snapshot}"
    );
    check_equal_hashes(f.cluster).await
}

async fn paused_leader_serves_no_stale_read(f: &mut Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "old"])?;
    let leader = f.cluster.leader().await?;
    f.cluster.members[leader].pause()?;

    let other = f.cluster.client(leader + 1)?;
    wait_until("another member leads", CATCH_UP_TIMEOUT, async || {
        tokio::time::timeout(Duration::from_secs(1), other.put("k", "new"))
            .await
            .ok()?
            .ok()
    })
    .await?;

    let client = f.cluster.client(leader)?;
    let mut read = tokio::spawn(async move { client.get("k").await });
    // The leader must find the request when it continues, before it learns of the new leader.
    let early = tokio::time::timeout(REQUEST_SENT_AFTER, &mut read).await;
    ensure!(early.is_err(), "the paused leader has answered: {early:?}");

    f.cluster.members[leader].resume()?;
    if let Ok(found) = read.await? {
        ensure!(
            &found.kvs[0].value()[..] == b"new",
            "a stale read: {found:?}"
        );
    }

    f.cluster.members[leader].ready().await?;
    check_equal_hashes(f.cluster).await
}

async fn watch_survives_a_leader_failure(f: &mut Fixture<'_>) -> Result<()> {
    use catena_api::etcd::etcdserverpb::WatchCreateRequest;

    let leader = f.cluster.leader().await?;
    let index = (leader + 1) % 3;
    let client = f.cluster.client(index)?;
    let mut watch = framework::WatchStream::open(&client);
    watch
        .create(WatchCreateRequest {
            key: "k".into(),
            ..Default::default()
        })
        .await?;

    let first = client
        .put("k", "1")
        .await?
        .header
        .unwrap_or_default()
        .revision;
    f.cluster.members[leader].kill()?;

    let second = wait_until("writes succeed again", CATCH_UP_TIMEOUT, async || {
        tokio::time::timeout(Duration::from_secs(1), client.put("k", "2"))
            .await
            .ok()?
            .ok()
    })
    .await?;
    let second = second.header.unwrap_or_default().revision;

    // A write whose response was lost may have been applied too, so there can be further events.
    let mut events = watch.events(2).await?;
    while !events.contains(&format!("PUT k=2@{second}")) {
        events.extend(watch.events(1).await?);
    }
    ensure!(events[0] == format!("PUT k=1@{first}"), "{events:?}");
    Ok(())
}
