//! Leadership transfer, by request and before a leader stops.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use catena_raft::{MoveError, Node};
use catena_util::task::spawn;

use crate::cluster::{Cluster, get, put, put_with_retry};

/// Counts how often the transfer hook of a member runs.
fn count_hook_runs(node: &Node) -> Arc<AtomicUsize> {
    let runs = Arc::new(AtomicUsize::new(0));
    let counter = runs.clone();
    node.before_transfer(move || {
        counter.fetch_add(1, Ordering::SeqCst);
        Box::pin(std::future::ready(()))
    });
    runs
}

#[tokio::test]
async fn leadership_moves_under_load() {
    let cluster = Cluster::new(3, |_| {}).await;
    let leader = cluster.leader().await;
    let target = cluster.follower().await;
    let writer = {
        let node = cluster.node(leader).clone();
        spawn(async move {
            for n in 0..300 {
                put_with_retry(&node, &format!("k{n}"), "v").await;
            }
        })
    };

    cluster.node(leader).move_leader(target).await.unwrap();
    assert_eq!(cluster.leader().await, target);
    writer.await.unwrap();
    cluster.wait_equal().await;
    assert_eq!(cluster.node(leader).reader().revision(), 301);
    cluster.shutdown().await;
}

#[tokio::test]
async fn leadership_moves_to_voters_only_and_from_the_leader() {
    let cluster = Cluster::new(3, |_| {}).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    let moved = cluster.node(leader).move_leader(42).await;
    assert_eq!(moved, Err(MoveError::BadTransferee));
    let moved = cluster.node(follower).move_leader(leader).await;
    assert_eq!(moved, Err(MoveError::NotLeader));
    assert_eq!(cluster.node(leader).move_leader(leader).await, Ok(()));
    cluster.shutdown().await;
}

#[tokio::test]
async fn leader_hands_over_before_it_stops() {
    let mut cluster = Cluster::new(3, |config| config.election = Duration::from_secs(5)).await;
    let leader = cluster.leader().await;
    let watcher = cluster.follower().await;
    let stopped = cluster.node(leader).leadership();
    cluster.stop(leader).await;
    // An election would begin only after the stop, so the member would not know the winner.
    assert!(stopped.borrow().leader.is_some_and(|next| next != leader));
    put_with_retry(cluster.node(watcher), "a", "1").await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn next_leader_has_what_the_transfer_hook_wrote() {
    let cluster = Cluster::new(3, |config| config.election = Duration::from_secs(5)).await;
    let leader = cluster.leader().await;
    let target = cluster.follower().await;
    let node = cluster.node(leader);
    let term = node.confirm_leader().await.unwrap();

    let writer = node.clone();
    node.before_transfer(move || {
        let node = writer.clone();
        Box::pin(async move {
            let written = node
                .propose_as_leader(term, &[put("checkpoint", "1")])
                .await;
            written.unwrap();
        })
    });
    node.move_leader(target).await.unwrap();

    let next = cluster.node(target);
    next.ensure_linearizable().await.unwrap();
    assert_eq!(get(next, "checkpoint").as_deref(), Some("1"));
    cluster.shutdown().await;
}

#[tokio::test]
async fn transfer_hook_runs_once_when_a_leader_stops() {
    let mut cluster = Cluster::new(3, |config| config.election = Duration::from_secs(5)).await;
    let leader = cluster.leader().await;
    let runs = count_hook_runs(cluster.node(leader));
    cluster.node(leader).transfer_leadership_before_stop().await;
    assert_ne!(cluster.leader().await, leader);
    cluster.stop(leader).await;
    assert_eq!(runs.load(Ordering::SeqCst), 1);
    cluster.shutdown().await;
}

#[tokio::test]
async fn transfer_hook_runs_when_a_single_member_stops() {
    let mut cluster = Cluster::new(1, |_| {}).await;
    let id = cluster.ids[0];
    let runs = count_hook_runs(cluster.node(id));
    cluster.stop(id).await;
    assert_eq!(runs.load(Ordering::SeqCst), 1);
}

/// When the whole cluster stops, the hook cannot write, because there is no quorum.
#[tokio::test]
async fn leader_without_a_quorum_does_not_wait_for_the_transfer_hook() {
    let cluster = Cluster::new(3, |_| {}).await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader);
    node.before_transfer(|| Box::pin(std::future::pending()));
    cluster.network.isolate(leader, true);
    let transferred = tokio::time::timeout(
        Duration::from_secs(10),
        node.transfer_leadership_before_stop(),
    )
    .await;
    assert!(transferred.is_ok(), "the leader still waits for the hook");
    cluster.network.isolate(leader, false);
    cluster.shutdown().await;
}
