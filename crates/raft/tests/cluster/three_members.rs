//! Clusters of three members without faults.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_raft::{CUSTOM_METHOD_MIN, Handler, Node};
use catena_runtime::{BoxFuture, NetError};
use catena_store::codec;
use framework::until;
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, get, put, put_with_retry};

#[tokio::test]
async fn every_member_takes_writes_and_answers_with_its_own_state() {
    let cluster = Cluster::new(3, |_| {}).await;
    for (n, id) in cluster.ids.iter().enumerate() {
        let node = cluster.node(*id);
        let key = format!("k{n}");
        let outcome = node.propose(put(&key, "v")).await.unwrap();
        // The member that answers has applied the write, even if it has forwarded it.
        assert!(node.reader().revision() >= outcome.revision);
        assert_eq!(get(node, &key).as_deref(), Some("v"));
    }
    cluster.wait_equal().await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn follower_reads_what_was_written_before() {
    let cluster = Cluster::new(3, |_| {}).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    for n in 0..20 {
        let value = n.to_string();
        cluster
            .node(leader)
            .propose(put("a", &value))
            .await
            .unwrap();
        cluster.node(follower).ensure_linearizable().await.unwrap();
        assert_eq!(get(cluster.node(follower), "a"), Some(value));
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn whole_cluster_restarts_with_its_data() {
    let mut cluster = Cluster::new(3, |_| {}).await;
    let ids = cluster.ids.clone();
    for n in 0..100 {
        let node = cluster.node(ids[n % 3]);
        put_with_retry(node, &format!("k{n}"), "v").await;
    }

    for id in &ids {
        cluster.stop(*id).await;
    }
    for id in &ids {
        cluster.start(*id).await;
    }

    let leader = cluster.leader().await;
    cluster.node(leader).ensure_linearizable().await.unwrap();
    for n in 0..100 {
        assert_eq!(
            get(cluster.node(leader), &format!("k{n}")).as_deref(),
            Some("v")
        );
    }

    cluster.wait_equal().await;
    cluster.shutdown().await;
}

/// Method number of a read index request.
const READ_INDEX: u32 = 8;

/// The vote in a read index request.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Vote {
    term: u64,
    candidate: u64,
    committed: bool,
}

/// The leader is cut off, so the request is the only message that it receives. The vote in the
/// request confirms the leader only if it is for this leader and both members are a quorum. The
/// election timeout is long, so the leader does not step down meanwhile.
#[tokio::test]
async fn read_index_request_confirms_the_leader_by_its_vote() {
    for members in [3, 5] {
        let cluster =
            Cluster::new(members, |config| config.election = Duration::from_secs(5)).await;
        let (leader, follower) = (cluster.leader().await, cluster.follower().await);
        cluster.node(follower).ensure_linearizable().await.unwrap();
        let request = cluster.network.last_request(follower, READ_INDEX).unwrap();
        let valid_vote: Vote = codec::decode(&request).unwrap();
        assert_eq!(valid_vote.candidate, leader);

        cluster.network.isolate(leader, true);
        let service = cluster.node(leader).service();
        let ask = async |from, vote: Option<Vote>| {
            let body = vote.map_or_else(Bytes::new, |vote| codec::encode(&vote));
            let answer = service.call(from, READ_INDEX, body).await.unwrap();
            // The first byte is the format, the second one the variant: a read index, or the reason
            // why there is none.
            answer[1] == 0
        };
        let of_next_term = Vote {
            term: valid_vote.term + 1,
            ..valid_vote
        };
        let for_another = Vote {
            candidate: follower,
            ..valid_vote
        };
        let refused = tokio::join!(
            ask(follower, None),
            ask(follower, Some(of_next_term)),
            ask(follower, Some(for_another)),
            ask(4711, Some(valid_vote)),
        );
        assert_eq!(refused, (false, false, false, false), "{members} members");
        let answered = ask(follower, Some(valid_vote)).await;
        assert_eq!(answered, members == 3, "two of {members}");
        cluster.network.isolate(leader, false);
        cluster.shutdown().await;
    }
}

/// Method number of a request for the current vote.
const GET_VOTE: u32 = 10;

/// Where two members are a quorum, the leader asks a single follower. If this follower is silent,
/// the leader asks all members, and asks another follower next time.
#[tokio::test]
async fn leader_asks_one_follower_and_all_if_it_is_silent() {
    for members in [3, 5] {
        let cluster =
            Cluster::new(members, |config| config.election = Duration::from_secs(5)).await;
        let leader = cluster.leader().await;
        let node = cluster.node(leader);
        node.propose(put("k", "v")).await.unwrap();

        let asked = || cluster.network.take_callees(leader, GET_VOTE);
        if members == 5 {
            node.ensure_linearizable().await.unwrap();
            assert!(asked().len() > 1, "one follower is not enough for a quorum");
            cluster.shutdown().await;
            continue;
        }

        // On a busy machine, a follower may answer too late and count as silent.
        let mut first = BTreeSet::new();
        wait_until_read(node, || {
            first = asked();
            first.len() == 1
        })
        .await;

        let first = *first.first().unwrap();
        cluster.network.isolate(first, true);
        node.ensure_linearizable().await.unwrap();

        let second = cluster.ids.iter().copied();
        let second = second.filter(|id| ![first, leader].contains(id)).collect();
        wait_until_read(node, || asked() == second).await;
        cluster.network.isolate(leader, true);

        let alone = tokio::time::timeout(Duration::from_secs(2), node.ensure_linearizable()).await;
        assert!(!matches!(alone, Ok(Ok(()))), "a read without a quorum");
        cluster.network.isolate(leader, false);
        cluster.network.isolate(first, false);
        cluster.shutdown().await;
    }
}

/// Reads until `condition` holds.
async fn wait_until_read(node: &Node, mut condition: impl FnMut() -> bool) {
    let until = tokio::time::Instant::now() + Duration::from_secs(20);
    while !condition() {
        assert!(
            tokio::time::Instant::now() < until,
            "the leader still asks other followers"
        );
        node.ensure_linearizable().await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

struct Echo;

impl Handler for Echo {
    fn call(&self, from: u64, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async move { Ok(Bytes::from([&from.to_be_bytes()[..], &body].concat())) })
    }
}

#[tokio::test]
async fn leader_answers_custom_methods() {
    let cluster = Cluster::new(3, |_| {}).await;
    for node in cluster.nodes.values() {
        node.register_handler(CUSTOM_METHOD_MIN, Arc::new(Echo));
    }

    for (id, node) in &cluster.nodes {
        until("a leader", || node.status().leader.is_some()).await;
        let answer = node
            .call_leader(
                CUSTOM_METHOD_MIN,
                Bytes::from_static(b"x"),
                Duration::from_secs(5),
            )
            .await
            .unwrap();
        assert_eq!(answer, Bytes::from([&id.to_be_bytes()[..], b"x"].concat()));
    }
    cluster.shutdown().await;
}
