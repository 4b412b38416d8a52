//! Calls between members: damaged requests, and lost or delayed answers.

use std::{pin::pin, time::Duration};

use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;
use catena_raft::{Node, PeerStatus, ProposeError};
use catena_util::task::spawn;
use framework::until;
use futures_util::poll;

use crate::cluster::{Cluster, put, put_with_retry};

/// Method number of a forwarded batch.
const PROPOSE: u32 = 13;

/// How often a key was written.
pub(crate) fn writes(node: &Node, key: &str) -> i64 {
    let request = pb::RangeRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        ..Default::default()
    };
    let (answer, _) = node.reader().range(&request).unwrap();
    answer.kvs.first().map_or(0, |kv| kv.view().version)
}

/// A leader that runs an older version cannot decode a new command either.
#[tokio::test]
async fn write_that_the_leader_cannot_decode_is_refused() {
    let cluster = Cluster::new(3, |config| config.election = Duration::from_secs(5)).await;
    let follower = cluster.follower().await;
    cluster.network.truncate_request(follower, PROPOSE);
    let refused = cluster.node(follower).propose(put("a", "1")).await;
    assert_eq!(refused.unwrap_err(), ProposeError::NotCapable);
    let written = cluster.node(follower).propose(put("a", "2")).await;
    assert_eq!(written.unwrap().revision, 2);
    cluster.shutdown().await;
}

#[tokio::test]
async fn forwarded_write_whose_answer_is_lost_is_done_once() {
    let cluster = Cluster::new(3, |_| {}).await;
    // If the leader changes meanwhile, the lost answer may not be that of the leader. Then the next
    // round asks the new leader.
    for round in 0..10 {
        let leader = cluster.leader().await;
        let follower = cluster.follower().await;
        cluster.network.lose_answer(follower, leader);
        let key = format!("key {round}");
        let written = cluster.node(follower).propose(put(&key, "1")).await;

        // A batch that was sent a second time would be in the log before this write.
        let after = cluster.node(leader).propose(put("after", "1")).await;
        cluster.wait_equal().await;

        let times = writes(cluster.node(follower), &key);
        assert!(times <= 1, "the write was done {times} times");
        if written.is_ok() {
            assert_eq!(times, 1);
        }
        if after.is_ok() && !cluster.network.has_answer_to_lose() {
            return cluster.shutdown().await;
        }
    }
    panic!("no answer was lost in ten rounds");
}

/// After a restart of the cluster, members forward to the former leader until a new one is elected.
#[tokio::test]
async fn write_that_a_former_leader_refuses_late_goes_to_the_new_leader() {
    let cluster = Cluster::new(3, |config| {
        config.election = Duration::from_secs(5);
        config.request_timeout = Duration::from_secs(20);
    })
    .await;
    let (former, follower) = (cluster.leader().await, cluster.follower().await);
    let is_third = |id: &&u64| ![former, follower].contains(id);
    let new = *cluster.ids.iter().find(is_third).unwrap();
    put_with_retry(cluster.node(former), "before", "1").await;
    cluster.wait_equal().await;
    cluster.network.cut_link(new, follower);
    cluster.node(former).move_leader(new).await.unwrap();

    cluster.network.delay_answers(follower, former);
    let node = cluster.node(follower).clone();
    let write = spawn(async move { node.propose(put("a", "1")).await });
    let is_forwarded = || cluster.network.last_request(follower, PROPOSE).is_some();
    until("the write is forwarded", is_forwarded).await;
    cluster.network.isolate(follower, false);
    let leadership = cluster.node(follower).leadership();
    until("the new leader", || leadership.borrow().leader == Some(new)).await;
    cluster.network.release_answers(follower, former);

    write.await.unwrap().unwrap();
    cluster.wait_equal().await;
    assert_eq!(writes(cluster.node(follower), "a"), 1);
    cluster.shutdown().await;
}

#[tokio::test]
async fn read_that_comes_during_a_round_gets_its_own() {
    let cluster = Cluster::new(3, |config| config.request_timeout = Duration::from_secs(30)).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    let before = cluster.network.calls(follower, leader);
    let calls = || cluster.network.calls(follower, leader) - before;
    cluster.network.delay_answers(follower, leader);
    let node = cluster.node(follower).clone();
    let first = spawn(async move { node.ensure_linearizable().await });
    until("a round", || calls() > 0).await;

    let rounds;
    // This read must see what was committed between the beginning of the first round and now.
    {
        let mut second = pin!(cluster.node(follower).ensure_linearizable());
        assert!(poll!(&mut second).is_pending());
        rounds = calls();
        cluster.network.release_answers(follower, leader);
        first.await.unwrap().unwrap();
        second.await.unwrap();
    }
    assert!(
        calls() > rounds || cluster.leader().await != leader,
        "a read was answered by a round that began before it"
    );
    cluster.shutdown().await;
}

/// After a long pause of its process, a leader can receive old answers before it learns that there
/// is another leader.
#[tokio::test]
async fn late_answers_do_not_confirm_a_former_leader() {
    // Answers are accepted for two election timeouts.
    let cluster = Cluster::new(3, |config| config.election = Duration::from_secs(2)).await;
    let former = cluster.leader().await;
    let node = cluster.node(former).clone();
    let others = cluster.ids.iter().copied().filter(|id| *id != former);
    let others: Vec<u64> = others.collect();
    // Until a follower has confirmed the leader's last entry, the leader sends one request at a time.
    // A delayed answer would then keep it from sending the next entry.
    put_with_retry(&node, "a", "0").await;
    until("both followers to confirm all entries", || {
        let status = node.status();
        let has_all = |peer: &&PeerStatus| peer.matched == Some(status.last_index);
        status.peers.iter().filter(has_all).count() == others.len()
    })
    .await;
    for other in &others {
        cluster.network.delay_answers(former, *other);
    }
    let index = |id: u64| cluster.node(id).status().last_index;
    let before = index(former);
    let late = spawn({
        let node = node.clone();
        async move { node.propose(put("a", "1")).await }
    });
    until("the entry on all members", || {
        cluster.ids.iter().all(|id| index(*id) > before)
    })
    .await;
    for other in &others {
        cluster.network.lose_requests(former, *other);
        cluster.network.lose_requests(*other, former);
    }
    let mut leader = None;
    until("another leader", || {
        let leads = |id: &&u64| {
            cluster
                .node(**id)
                .leadership()
                .borrow()
                .led_term()
                .is_some()
        };
        leader = others.iter().find(leads).copied();
        leader.is_some()
    })
    .await;
    put_with_retry(cluster.node(leader.unwrap()), "a", "2").await;

    let read = async move { node.ensure_linearizable().await };
    let read = spawn(tokio::time::timeout(Duration::from_secs(2), read));
    for other in &others {
        tokio::time::sleep(Duration::from_millis(100)).await;
        cluster.network.release_answers(former, *other);
    }
    // Leases are renewed only by a confirmed leader.
    let confirmed = cluster.node(former).confirm_leader();
    let confirmed = tokio::time::timeout(Duration::from_secs(1), confirmed).await;
    assert!(
        !matches!(confirmed, Ok(Ok(_))),
        "old answers have confirmed a former leader"
    );
    let is_answered = matches!(read.await.unwrap(), Ok(Ok(())));
    assert!(!is_answered, "a former leader has answered a read");
    late.abort();
    cluster.shutdown().await;
}
