//! Members that listen on loopback addresses.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;
use catena_raft::{
    Config, Node, id,
    identity::{self, Identity},
    transport::Transport,
};
use catena_runtime::Runtime;
use catena_store::{Command, Member, Request, backend::Engine};
use catena_util::task::spawn;
use tempfile::TempDir;
use tokio::{net::TcpListener, task::JoinHandle};
use tonic::transport::server::TcpIncoming;

/// Longest wait for a condition: enough for an election on a busy machine.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A running member.
pub(crate) struct TestMember {
    pub(crate) node: Node,
    pub(crate) identity: Identity,
    pub(crate) transport: Arc<Transport>,
    pub(crate) url: String,
    serving: JoinHandle<()>,
}

impl TestMember {
    /// Starts a member on a listener.
    pub(crate) async fn start(
        dir: &Path,
        listener: TcpListener,
        cluster_id: u64,
        member: &Member,
        cluster: Option<Vec<Member>>,
    ) -> Self {
        let runtime = Runtime::system();
        let identity = identity::open(&runtime, dir, cluster_id, member.id).unwrap();
        let mut config = Config::new(dir, identity);
        config.engine = Engine::Memory;
        config.heartbeat = Duration::from_millis(50);

        // An election begins after 1.5 times this duration, so not when the machine pauses for a
        // second.
        config.election = Duration::from_millis(1000);
        config.wal.segment_bytes = 1 << 20;
        config.initial = cluster;

        let transport = Transport::new(runtime.clone(), &config).unwrap();
        let node = Node::start(runtime, transport.clone(), config)
            .await
            .unwrap();

        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        let serve = transport.clone().serve(incoming, node.clone());
        let serving = spawn(async move { serve.await.unwrap() });
        Self {
            node,
            identity,
            transport,
            url: member.peer_urls[0].clone(),
            serving,
        }
    }

    pub(crate) async fn stop(self) {
        self.node.shutdown().await;
        self.serving.abort();
    }
}

/// The members of a cluster and their data directories.
pub(crate) struct TestCluster {
    pub(crate) members: Vec<Member>,
    pub(crate) cluster_id: u64,
    pub(crate) dirs: Vec<TempDir>,
    pub(crate) running: Vec<TestMember>,
}

/// Listens on a free port, which no outgoing connection can take while a member restarts.
pub(crate) async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind(("127.0.0.1", framework::free_port()))
        .await
        .unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

impl TestCluster {
    /// Bootstraps a cluster. Returns after the first write.
    pub(crate) async fn new(count: usize) -> Self {
        let mut members = Vec::new();
        let mut listeners = Vec::new();
        for n in 0..count {
            let (listener, url) = listen().await;
            listeners.push(listener);
            members.push(Member {
                id: id::member_id(std::slice::from_ref(&url), "test", None),
                name: format!("m{n}"),
                peer_urls: vec![url],
                ..Member::default()
            });
        }

        let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
        let cluster_id = id::cluster_id(&ids);
        let mut cluster = Self {
            members: members.clone(),
            cluster_id,
            dirs: Vec::new(),
            running: Vec::new(),
        };

        for (member, listener) in members.iter().zip(listeners) {
            let dir = tempfile::tempdir().unwrap();
            let initial = Some(members.clone());
            let running =
                TestMember::start(dir.path(), listener, cluster_id, member, initial).await;
            cluster.dirs.push(dir);
            cluster.running.push(running);
        }
        put_with_retry(&cluster.running[0].node, "first").await;
        cluster
    }

    pub(crate) async fn stop(self) {
        for running in self.running {
            running.stop().await;
        }
    }
}

pub(crate) fn put(key: &str, value: impl Into<Bytes>) -> Command {
    Command::new(Request::Put(pb::PutRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: value.into(),
        ..Default::default()
    }))
}

pub(crate) async fn put_with_retry(node: &Node, key: &str) {
    let begin = Instant::now();
    while let Err(error) = node.propose(put(key, "v")).await {
        assert!(begin.elapsed() < WAIT_MAX, "{key}: {error}");
    }
}
