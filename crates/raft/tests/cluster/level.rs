//! The level of a cluster.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_raft::{LEVEL, Node};
use catena_runtime::{BoxFuture, Duplex, NetError, Service};

use crate::cluster::{Cluster, put_with_retry, url};

/// The number of the peer method that exchanges levels.
const LEVEL_METHOD: u32 = 11;

/// A member that supports only level 0.
struct OlderVersion(Arc<dyn Service>);

impl Service for OlderVersion {
    fn call(&self, from: u64, method: u32, body: Bytes) -> BoxFuture<'_, Result<Bytes, NetError>> {
        match method {
            LEVEL_METHOD => {
                let (supported, cluster) = (0_u32, 0_u32);
                Box::pin(async move { Ok(catena_store::codec::encode(&(supported, cluster))) })
            }
            _ => self.0.call(from, method, body),
        }
    }

    fn stream(&self, from: u64, method: u32, stream: Duplex) -> BoxFuture<'static, ()> {
        self.0.stream(from, method, stream)
    }
}

/// Requires the level until the result is `expected`: success, or an error with this text. On a
/// busy machine, members can miss a call.
async fn wait_for(node: &Node, expected: Result<(), &str>) {
    let mut last = Ok(());
    for _ in 0..1000 {
        last = node
            .require_level(LEVEL)
            .await
            .map_err(|error| error.to_string());
        match (&last, expected) {
            (Ok(()), Ok(())) => return,
            (Err(error), Err(text)) if error.contains(text) => return,
            (Ok(()), Err(_)) => break,
            (Err(_), _) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
    panic!("expected {expected:?}, found {last:?}");
}

#[tokio::test]
async fn level_waits_for_older_members_and_learners_and_then_stays() {
    let mut cluster = Cluster::new(3, |_| {}).await;
    let (first, second, old) = (cluster.ids[0], cluster.ids[1], cluster.ids[2]);
    let service = cluster.node(old).service();
    cluster
        .network
        .connect(old, Arc::new(OlderVersion(service)));
    put_with_retry(cluster.node(first), "key", "value").await;
    let node = cluster.node(first).clone();
    let name = node.reader().member(old).unwrap().name;
    wait_for(&node, Err(&format!("upgrade {name} ({old:x})"))).await;
    node.require_level(0).await.unwrap();

    let learner = loop {
        // After an error, the learner may have been added nevertheless.
        let _added = node.add_learner(vec![url(9)]).await;
        let members = node.reader().members();
        if let Some(learner) = members.present.values().find(|member| member.is_learner) {
            break learner.id;
        }
    };
    cluster.network.connect(old, cluster.node(old).service());
    wait_for(
        &node,
        Err(&format!("start or remove {} ({learner:x})", url(9))),
    )
    .await;
    assert_eq!(
        [first, second, old].map(|id| cluster.node(id).level()),
        [0; 3]
    );

    cluster.start(learner).await;
    wait_for(&node, Ok(())).await;
    drop(node);
    cluster.stop(old).await;
    cluster.stop(learner).await;
    wait_for(cluster.node(second), Ok(())).await;
    cluster.stop(first).await;
    cluster.stop(second).await;
    cluster.start(second).await;
    cluster.node(second).require_level(LEVEL).await.unwrap();
    cluster.shutdown().await;
}
