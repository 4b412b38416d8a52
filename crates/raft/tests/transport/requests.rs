//! Requests over the real transport.

use std::time::Duration;

use bytes::Bytes;
use catena_raft::{
    founding::Standing,
    transport::{ClusterInfo, discover, rejoin},
};
use catena_runtime::Network;
use catena_tls::TlsContext;
use catena_util::task::spawn;
use framework::until;
use futures_util::FutureExt;
use tonic::transport::{Server, server::TcpIncoming};

use crate::cluster::{TestCluster, TestMember, listen, put, put_with_retry};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_write_read_and_agree() {
    let cluster = TestCluster::new(3).await;
    let writers = cluster.running.iter().enumerate().map(|(n, running)| {
        let node = running.node.clone();
        spawn(async move {
            for k in 0..100 {
                put_with_retry(&node, &format!("{n}/{k}")).await;
                node.ensure_linearizable().await.unwrap();
            }
        })
    });

    for writer in writers.collect::<Vec<_>>() {
        writer.await.unwrap();
    }
    until("equal members", || {
        let hash = |running: &TestMember| running.node.reader().hash_kv(0).unwrap().hash;
        let hashes: Vec<u32> = cluster.running.iter().map(hash).collect();
        hashes.windows(2).all(|pair| pair[0] == pair[1])
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answer_to_a_cancelled_call_reaches_no_later_call() {
    const READ_INDEX: u32 = 8;
    const GET_VOTE: u32 = 10;

    let cluster = TestCluster::new(2).await;
    let (from, to) = (&cluster.running[0], cluster.running[1].identity.member_id);
    put_with_retry(&from.node, "key").await;

    let call = |method| {
        from.transport
            .call(to, method, Bytes::new(), Duration::from_secs(60))
    };
    for _ in 0..20 {
        let vote = call(GET_VOTE).await.unwrap();
        let _cancelled = call(GET_VOTE).now_or_never();
        assert_ne!(call(READ_INDEX).await.unwrap(), vote);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_values_are_replicated() {
    let cluster = TestCluster::new(3).await;
    for n in 0..4 {
        let value = Bytes::from(vec![n; 5 << 20]);
        let node = &cluster.running[usize::from(n) % 3].node;
        node.propose(put("large", value)).await.unwrap();
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_member_discovers_its_id_and_joins() {
    let cluster = TestCluster::new(1).await;
    let first = &cluster.running[0];
    let (listener, url) = listen().await;
    let (added, _) = first.node.add_member(vec![url.clone()]).await.unwrap();

    let found = discover(
        std::slice::from_ref(&first.url),
        &[],
        &TlsContext::default(),
        Duration::from_secs(5),
    )
    .await
    .unwrap();
    assert_eq!(found.cluster_id, cluster.cluster_id);
    let own = found
        .members
        .iter()
        .find(|member| member.peer_urls.contains(&url))
        .unwrap();
    assert_eq!(own.id, added.id);
    found.check_new(own.id).unwrap();

    let dir = tempfile::tempdir().unwrap();
    let joiner = TestMember::start(dir.path(), listener, found.cluster_id, own, None).await;
    put_with_retry(&joiner.node, "joined").await;
    joiner.node.ensure_linearizable().await.unwrap();
    // The id has been used. A member without data under this id has lost its data, and is refused
    // with the commands to run.
    let peers = std::slice::from_ref(&first.url);
    let found = discover(peers, &[], &TlsContext::default(), Duration::from_secs(5))
        .await
        .unwrap();
    let refused = found.check_new(own.id).unwrap_err().to_string();
    assert!(refused.contains("etcdctl member remove"), "{refused}");
    joiner.stop().await;
    cluster.stop().await;
}

/// M4. Raft does not connect a new member to the other follower.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_know_the_data_directories_of_each_other() {
    let cluster = TestCluster::new(2).await;
    let first = &cluster.running[0].node;
    let (listener, url) = listen().await;
    let added = loop {
        if let Ok((added, _)) = first.add_learner(vec![url.clone()]).await {
            break added;
        }
    };

    let dir = tempfile::tempdir().unwrap();
    let joiner = TestMember::start(dir.path(), listener, cluster.cluster_id, &added, None).await;
    let (tls, limit) = (TlsContext::default(), Duration::from_secs(60));
    let all_have_met = async {
        for member in cluster.running.iter().chain([&joiner]) {
            let has_met_all = |found: ClusterInfo| found.initialized.len() == 2;
            let url = std::slice::from_ref(&member.url);
            while !discover(url, &[], &tls, limit).await.is_ok_and(has_met_all) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    };

    tokio::time::timeout(limit, all_have_met).await.unwrap();
    joiner.stop().await;
    cluster.stop().await;
}

#[tokio::test]
async fn waiting_member_reports_its_standing() {
    let (listener, url) = listen().await;
    let routes = rejoin::WaitingMember::from(Standing::Waiting).routes();
    let router = Server::builder().add_routes(routes);
    let server = spawn(router.serve_with_incoming(TcpIncoming::from(listener)));

    let standing = rejoin::ask_standing(&url, &TlsContext::default(), 1).await;
    assert_eq!(standing, Ok(Standing::Waiting));
    server.abort();
}
