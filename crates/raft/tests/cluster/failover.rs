//! Members that fail, are cut off, or return.

use std::time::{Duration, Instant};

use catena_raft::{LinearizableReadError, ProposeError};
use catena_util::task::spawn;
use framework::until;

use crate::{
    cluster::{Cluster, WAIT_MAX, get, is_unknown, put, put_with_retry},
    delayed_answers::writes,
};

#[tokio::test]
async fn writes_go_on_without_the_leader_and_it_catches_up() {
    let mut cluster = Cluster::new(3, |_| {}).await;
    let leader = cluster.leader().await;
    let survivor = cluster.follower().await;
    put_with_retry(cluster.node(survivor), "before", "1").await;
    cluster.network.isolate(leader, true);
    put_with_retry(cluster.node(survivor), "after", "1").await;

    cluster.network.isolate(leader, false);
    cluster.wait_equal().await;
    assert_eq!(get(cluster.node(leader), "after").as_deref(), Some("1"));

    cluster.stop(leader).await;
    put_with_retry(cluster.node(survivor), "later", "1").await;
    cluster.start(leader).await;
    cluster.wait_equal().await;
    assert_eq!(get(cluster.node(leader), "later").as_deref(), Some("1"));
    cluster.shutdown().await;
}

/// A leader that is cut off appends an entry, but cannot apply it. The election timeout is long, so
/// the leader does not step down before it has appended the entry.
#[tokio::test]
async fn leader_can_wait_for_the_entries_in_its_log() {
    let cluster = Cluster::new(3, |config| config.election = Duration::from_secs(5)).await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader);
    put_with_retry(node, "before", "1").await;
    let applied = || node.reader().applied().unwrap().index;
    let (applied_before, appended_before) = (applied(), node.status().last_index);

    cluster.network.isolate(leader, true);
    let proposer = node.clone();
    let proposal = spawn(async move { proposer.propose(put("after", "1")).await });
    until("the entry", || node.status().last_index > appended_before).await;

    // A short wait ends without the entry.
    node.wait_for_appended(Duration::from_millis(1)).await;
    assert_eq!(applied(), applied_before);

    // The wait begins before the leader is connected again.
    let wait = async {
        node.wait_for_appended(WAIT_MAX).await;
        assert!(applied() > applied_before, "the wait ended too early");
    };
    tokio::join!(biased; wait, async { cluster.network.isolate(leader, false) });

    proposal.abort();
    cluster.shutdown().await;
}

#[tokio::test]
async fn returning_member_deposes_nobody() {
    let cluster = Cluster::new(3, |_| {}).await;
    let leader = cluster.leader().await;
    let away = cluster.follower().await;
    let term = cluster.node(leader).status().term;
    cluster.network.isolate(away, true);

    // An election begins after two seconds at the latest. Without pre-vote the member would return
    // with a higher term.
    tokio::time::sleep(Duration::from_millis(2500)).await;
    cluster.network.isolate(away, false);
    put_with_retry(cluster.node(leader), "a", "1").await;
    until("the member to be back", || {
        get(cluster.node(away), "a").is_some()
    })
    .await;

    let status = cluster.node(leader).status();
    assert_eq!((status.leader, status.term), (Some(leader), term));
    cluster.shutdown().await;
}

#[tokio::test]
async fn member_without_contact_to_the_leader_starts_no_term() {
    let cluster = Cluster::new(3, |_| {}).await;
    let leader = cluster.leader().await;
    let cut_off = cluster.follower().await;
    cluster.network.cut_link(leader, cut_off);

    // Enough for two elections, before which the member asks the others for pre-votes.
    tokio::time::sleep(Duration::from_millis(4000)).await;

    let term = |id: u64| cluster.node(id).status().term;
    let others = || {
        let ids = cluster.ids.iter().filter(|id| **id != cut_off);
        ids.map(|id| term(*id)).max().unwrap_or_default()
    };

    // If the others elect a new leader meanwhile, the member follows their term. It must not start
    // a term alone.
    until("its term not to exceed that of the others", || {
        term(cut_off) <= others()
    })
    .await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn isolated_members_neither_write_nor_read() {
    let cluster = Cluster::new(3, |_| {}).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    cluster.network.isolate(leader, true);
    let node = cluster.node(leader).clone();
    let write = spawn(async move { node.propose(put("lost", "1")).await });
    let read = cluster.node(leader).ensure_linearizable().await;
    assert_eq!(read.unwrap_err(), LinearizableReadError::Timeout);
    let error = write.await.unwrap().unwrap_err();
    assert!(
        is_unknown(&error) || error == ProposeError::NoLeader,
        "{error:?}"
    );
    assert!(cluster.node(leader).confirm_leader().await.is_err());

    // The isolated write was never acknowledged. The writes of the others are kept.
    put_with_retry(cluster.node(follower), "kept", "1").await;
    cluster.network.isolate(leader, false);
    cluster.wait_equal().await;
    assert_eq!(get(cluster.node(leader), "kept").as_deref(), Some("1"));
    cluster.shutdown().await;
}

#[tokio::test]
async fn stopped_member_is_contacted_rarely_and_catches_up() {
    let mut cluster = Cluster::new(3, |_| {}).await;
    let leader = cluster.leader().await;
    let dead = cluster.follower().await;
    put_with_retry(cluster.node(leader), "before", "1").await;
    cluster.stop(dead).await;

    let (begin, before) = (Instant::now(), cluster.network.streams(dead));
    for n in 0..20 {
        put_with_retry(cluster.node(leader), &format!("k{n}"), "1").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }

    let tried = cluster.network.streams(dead) - before;
    // A slow machine has time for more attempts.
    let allowed = begin.elapsed().as_millis() / 100;
    assert!(
        tried as u128 <= allowed,
        "{tried} attempts, {allowed} allowed"
    );

    cluster.start(dead).await;
    cluster.wait_equal().await;
    cluster.shutdown().await;
}

/// K8.
#[tokio::test]
async fn write_to_a_leader_that_hangs_goes_to_its_successor() {
    let cluster = Cluster::new(3, |config| {
        config.request_timeout = Duration::from_secs(120)
    })
    .await;
    let (leader, survivor) = (cluster.leader().await, cluster.follower().await);
    cluster.network.freeze(leader, true);
    let written = cluster.node(survivor).propose(put("a", "1")).await;
    written.unwrap();
    cluster.network.freeze(leader, false);
    cluster.wait_equal().await;
    assert_eq!(writes(cluster.node(leader), "a"), 1);
    cluster.shutdown().await;
}

#[tokio::test]
async fn proposal_without_any_leader_exceeds_its_deadline() {
    let mut cluster = Cluster::new(3, |_| {}).await;
    let follower = cluster.follower().await;
    let others: Vec<u64> = cluster
        .ids
        .iter()
        .copied()
        .filter(|id| *id != follower)
        .collect();

    cluster.stop(follower).await;
    for other in others {
        cluster.stop(other).await;
    }
    cluster.start(follower).await;

    let error = cluster.node(follower).propose(put("a", "1")).await;
    assert_eq!(error.unwrap_err(), ProposeError::Deadline);
    cluster.shutdown().await;
}
