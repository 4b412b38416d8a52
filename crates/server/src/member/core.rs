//! A member without sockets, over a Raft node that the caller has started.
//!
//! [`Member`](crate::Member) uses the same code and adds listeners. A program that brings its own
//! network, or a simulation with virtual time, therefore runs the same reads, leases and watches as
//! a real member, and accesses them through [`Kv`].

use std::sync::Arc;

use catena_client::Kv;
use catena_raft::{MoveError, Node};
use catena_runtime::{Runtime, Task};

use super::{StartError, embedded_kv::EmbeddedKv, publish};
use crate::{
    MemberOptions, clients, compactor,
    config::ServerConfig,
    lease::{expiry, leader_calls},
    metrics::ServerMetrics,
    server::{Server, StartStage},
};

/// A running member without sockets. Dropping it stops it at once, without a clean shutdown.
pub struct MemberCore {
    server: Arc<Server>,
    kv: Arc<dyn Kv>,
    background: Vec<Task>,
}

impl MemberCore {
    /// Starts serving on `node`. Only the settings for requests, leases and watches in `config`
    /// have an effect, since `node` is configured already.
    pub fn open(config: ServerConfig, runtime: Runtime, node: Node) -> Result<Self, StartError> {
        let metrics = ServerMetrics::register(&config).map_err(StartError::metrics)?;
        metrics
            .set_member_id(node.member_id())
            .map_err(StartError::metrics)?;
        let client_urls = config.advertise_client.clone();
        let options = MemberOptions::default();
        let server = Arc::new(Server::new(config, options, runtime, node, metrics, None));
        Ok(Self::start(server, client_urls))
    }

    /// Starts the background tasks.
    pub(crate) fn start(server: Arc<Server>, client_urls: Vec<String>) -> Self {
        leader_calls::register_handlers(&server, &server.node);
        clients::register_handler(&server);
        expiry::checkpoint_before_transfer(&server);

        let kv: Arc<dyn Kv> = Arc::new(EmbeddedKv::new(server.clone()));
        let (tracked, monitored) = (server.clone(), server.clone());
        let mut background = vec![
            server.spawn("lease-clock", expiry::run(server.clone())),
            server.spawn("publish", publish::publish(server.clone(), client_urls)),
            server.spawn(
                "cluster-version",
                publish::monitor_cluster_version(server.clone()),
            ),
            server.spawn("leader", async move { tracked.track_leader().await }),
            server.spawn("quota", async move { monitored.monitor_quota().await }),
            server.spawn("clients", clients::run(server.clone())),
        ];

        if let Some(mode) = server.config.auto_compaction {
            background.push(server.spawn("compactor", compactor::run(server.clone(), mode)));
        }
        Self {
            server,
            kv,
            background,
        }
    }

    /// Splits the member into its parts, for a caller that adds listeners.
    pub(crate) fn into_parts(self) -> (Arc<Server>, Arc<dyn Kv>, Vec<Task>) {
        (self.server, self.kv, self.background)
    }

    /// In-process access to the store.
    pub fn kv(&self) -> Arc<dyn Kv> {
        self.kv.clone()
    }

    /// The Raft term in which this member manages lease expiry; `None` if it does not.
    pub fn lessor_term(&self) -> Option<u64> {
        self.server.lessor.term()
    }

    /// Completes when the member has published its name in the cluster. It does so after every
    /// start, so this always waits for a leader with a quorum.
    pub async fn ready(&self) {
        self.server.reached(StartStage::Ready).await;
    }

    /// Transfers leadership to the member `to`, as the RPC `MoveLeader` does.
    pub async fn move_leader(&self, to: u64) -> Result<(), MoveError> {
        self.server.node.move_leader(to).await
    }
}
