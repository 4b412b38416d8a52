//! A cluster of members in this process.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;
use catena_raft::{
    Config, Node, ProposeError, id, identity,
    restore::{self, Restore},
};
use catena_runtime::{Network, OpenMode, Runtime};
use catena_store::{Command, Member, MemberChange, Outcome, Request, backend::Engine, bbolt};
use catena_util::task::spawn;
use framework::until;
use tempfile::TempDir;

use crate::network::TestNetwork;

/// Longest wait for a condition: enough for an election on a busy machine.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(60);

/// Changes settings before a member starts.
pub(crate) type Tune = fn(&mut Config);

pub(crate) struct Cluster {
    pub(crate) network: TestNetwork,
    pub(crate) ids: Vec<u64>,
    pub(crate) nodes: BTreeMap<u64, Node>,
    dirs: BTreeMap<u64, TempDir>,
    initial_members: Vec<Member>,
    cluster_id: u64,
    tune: Tune,
}

pub(crate) fn url(n: usize) -> String {
    format!("http://127.0.0.1:{}", 10_000 + n)
}

impl Cluster {
    /// Bootstraps a cluster. Returns when it has a leader.
    pub(crate) async fn new(members: usize, tune: Tune) -> Self {
        let mut cluster = Self::new_stopped(members, tune);
        for id in cluster.ids.clone() {
            cluster.start(id).await;
        }
        cluster.leader().await;
        cluster
    }

    /// Restores each member from a snapshot file. Returns when the cluster has a leader.
    pub(crate) async fn restored(members: usize, file: &Path) -> Self {
        let mut cluster = Self::new_stopped(members, |_| {});
        for id in cluster.ids.clone() {
            let runtime = Runtime::system();
            let dir = tempfile::tempdir().unwrap();
            let restore = Restore {
                data_dir: dir.path().to_owned(),
                wal_dir: None,
                engine: Engine::Redb,
                cluster_id: cluster.cluster_id,
                member_id: id,
                members: cluster.initial_members.clone(),
                revision_bump: 0,
            };

            let opened = runtime.disk.open(file, OpenMode::Read).unwrap();
            let reader = bbolt::Reader::open(opened, bbolt::DigestCheck::Required).unwrap();
            restore::restore(&runtime, restore, reader).await.unwrap();
            cluster.dirs.insert(id, dir);
            cluster.start(id).await;
        }
        cluster.leader().await;
        cluster
    }

    /// A cluster whose members are not started yet.
    fn new_stopped(members: usize, tune: Tune) -> Self {
        let initial_members: Vec<Member> = (0..members)
            .map(|n| Member {
                id: id::member_id(&[url(n)], "test", None),
                name: format!("m{n}"),
                peer_urls: vec![url(n)],
                ..Member::default()
            })
            .collect();

        let ids: Vec<u64> = initial_members.iter().map(|member| member.id).collect();
        Self {
            network: TestNetwork::default(),
            nodes: BTreeMap::new(),
            dirs: BTreeMap::new(),
            cluster_id: id::cluster_id(&ids),
            ids,
            initial_members,
            tune,
        }
    }

    /// Starts or restarts a member.
    pub(crate) async fn start(&mut self, id: u64) {
        let runtime = Runtime::system();
        let dir = self
            .dirs
            .entry(id)
            .or_insert_with(|| tempfile::tempdir().unwrap());
        let identity = identity::open(&runtime, dir.path(), self.cluster_id, id).unwrap();
        let mut config = Config::new(dir.path(), identity);
        config.engine = Engine::Redb;
        config.heartbeat = Duration::from_millis(50);
        config.election = Duration::from_millis(1000);

        config.request_timeout = Duration::from_secs(2);
        config.wal.segment_bytes = 1 << 20;
        if self.initial_members.iter().any(|member| member.id == id) {
            config.initial = Some(self.initial_members.clone());
        }
        (self.tune)(&mut config);

        let node = start_with_retry(runtime, self.network.of_member(id), config).await;
        self.network.connect(id, node.service());
        self.nodes.insert(id, node);
    }

    pub(crate) async fn stop(&mut self, id: u64) {
        let node = self.nodes.remove(&id).unwrap();
        node.shutdown().await;
        self.network.disconnect(id);
    }

    pub(crate) fn node(&self, id: u64) -> &Node {
        &self.nodes[&id]
    }

    /// The member that leads according to itself and a majority.
    pub(crate) async fn leader(&self) -> u64 {
        let mut leader = None;
        until("a leader", || {
            let mut votes: BTreeMap<u64, usize> = BTreeMap::new();
            for node in self.nodes.values() {
                if let Some(leader) = node.status().leader {
                    *votes.entry(leader).or_default() += 1;
                }
            }

            leader = votes.iter().find_map(|(id, votes)| {
                let leads = |node: &Node| node.leadership().borrow().led_term().is_some();
                let confirmed =
                    *votes > self.nodes.len() / 2 && self.nodes.get(id).is_some_and(leads);
                confirmed.then_some(*id)
            });
            leader.is_some()
        })
        .await;
        leader.unwrap()
    }

    /// A member that does not lead.
    pub(crate) async fn follower(&self) -> u64 {
        let leader = self.leader().await;
        *self.nodes.keys().find(|id| **id != leader).unwrap()
    }

    /// Waits until all members have applied the same entries and have the same state.
    pub(crate) async fn wait_equal(&self) {
        until("equal members", || {
            let mut seen = Vec::new();
            for node in self.nodes.values() {
                let reader = node.reader();
                seen.push((reader.applied(), reader.hash_kv(0).unwrap().hash));
            }
            seen.windows(2).all(|pair| pair[0] == pair[1])
        })
        .await;
    }

    /// Stops all members.
    pub(crate) async fn shutdown(mut self) {
        let ids: Vec<u64> = self.nodes.keys().copied().collect();
        for id in ids {
            self.stop(id).await;
        }
    }
}

/// Starts a member. The files may still be locked by its previous run for a moment.
async fn start_with_retry(runtime: Runtime, network: Arc<dyn Network>, config: Config) -> Node {
    let begin = Instant::now();
    loop {
        match Node::start(runtime.clone(), network.clone(), config.clone()).await {
            Ok(node) => return node,
            Err(error) => assert!(begin.elapsed() < WAIT_MAX, "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub(crate) fn put(key: &str, value: &str) -> Command {
    Command::new(Request::Put(pb::PutRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        ..Default::default()
    }))
}

pub(crate) fn publish(id: u64, name: &str) -> Command {
    Command::new(Request::Member(MemberChange::Publish {
        id,
        name: name.to_owned(),
        client_urls: vec![format!("http://{name}:2379")],
    }))
}

/// Puts a value, and repeats this on errors, like a client whose write is idempotent.
pub(crate) async fn put_with_retry(node: &Node, key: &str, value: &str) -> Outcome {
    let begin = Instant::now();
    loop {
        match node.propose(put(key, value)).await {
            Ok(outcome) => return outcome,
            Err(error) => assert!(begin.elapsed() < WAIT_MAX, "{key}: {error}"),
        }
    }
}

/// Puts many keys `k0`, `k1`, … concurrently.
pub(crate) async fn put_many(node: &Node, count: usize, value: &str) {
    let puts: Vec<_> = (0..count)
        .map(|n| {
            let (node, value) = (node.clone(), value.to_owned());
            spawn(async move { put_with_retry(&node, &format!("k{n}"), &value).await })
        })
        .collect();
    for put in puts {
        put.await.unwrap();
    }
}

pub(crate) fn get(node: &Node, key: &str) -> Option<String> {
    let request = pb::RangeRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        ..Default::default()
    };
    let (answer, _) = node.reader().range(&request).unwrap();
    let kv = answer.kvs.first()?.view();
    Some(String::from_utf8(kv.value.to_vec()).unwrap())
}

pub(crate) fn is_unknown(error: &ProposeError) -> bool {
    matches!(
        error,
        ProposeError::Timeout
            | ProposeError::TimeoutLeaderFailure
            | ProposeError::TimeoutConnectionLost
    )
}
