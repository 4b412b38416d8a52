//! The settings of a member: plain data, which the binary fills from etcd's flags.

use std::{path::PathBuf, time::Duration};

use catena_store::backend::Engine;

use crate::Url;

/// As in etcd, the largest gRPC message that is received is this much larger than
/// `max_request_bytes`.
pub const GRPC_OVERHEAD_BYTES: usize = 512 << 10;

/// The default quota.
pub const DEFAULT_QUOTA_BYTES: i64 = 2 << 30;

/// Default number of proposals between two snapshots.
const DEFAULT_SNAPSHOT_COUNT: u64 = 10_000;

/// Default number of proposals that are kept in the log after a snapshot.
const DEFAULT_CATCHUP_ENTRIES: u64 = 5_000;

/// All settings of a member. [`ServerConfig::new`] sets etcd's defaults.
#[derive(Clone, Debug, PartialEq)]
pub struct ServerConfig {
    /// `--name`: the member's name in `initial_cluster`.
    pub name: String,
    /// `--data-dir`.
    pub data_dir: PathBuf,
    /// `--listen-client-urls`: gRPC and HTTP, or only gRPC if `listen_client_http` is set.
    pub listen_client: Vec<Url>,
    /// `--listen-client-http-urls`: only HTTP.
    pub listen_client_http: Vec<Url>,
    /// `--listen-metrics-urls`: only /metrics, /health, /livez and /readyz.
    pub listen_metrics: Vec<Url>,
    /// `--listen-peer-urls`.
    pub listen_peer: Vec<Url>,
    /// `--advertise-client-urls`, published to the cluster. If empty, the listening addresses are
    /// published.
    pub advertise_client: Vec<String>,
    /// `--initial-advertise-peer-urls`. The member id is a hash of them.
    pub advertise_peer: Vec<String>,
    /// `--initial-cluster`: pairs of name and peer URL, in the order given. A URL with an empty
    /// name is a member of its own, which publishes its name when it starts.
    pub initial_cluster: Vec<(String, String)>,
    /// `--initial-cluster-state`.
    pub initial_state: InitialState,
    /// `--initial-cluster-token`.
    pub token: String,
    /// `--snapshot-count`: number of proposals after which a snapshot is taken and the log is
    /// purged; 0 = 10000.
    pub snapshot_count: u64,
    /// `--snapshot-catchup-entries`: number of proposals that are kept in the log after a snapshot;
    /// 0 = 5000.
    pub catchup_entries: u64,
    /// `--heartbeat-interval`.
    pub heartbeat: Duration,
    /// `--election-timeout`.
    pub election: Duration,
    /// `--pre-vote`.
    pub pre_vote: bool,
    /// `--strict-reconfig-check`.
    pub strict_reconfig: bool,
    /// `--max-learners`.
    pub max_learners: usize,
    /// `--quota-backend-bytes`: 0 = [`DEFAULT_QUOTA_BYTES`], negative = no quota.
    pub quota_bytes: i64,
    /// `--max-request-bytes`.
    pub max_request_bytes: usize,
    /// `--max-txn-ops`.
    pub max_txn_ops: usize,
    /// `--max-concurrent-streams` of one connection.
    pub max_concurrent_streams: u32,
    /// `--grpc-keepalive-interval`: a connection without traffic for this long is pinged; zero =
    /// never.
    pub keepalive_interval: Duration,
    /// `--grpc-keepalive-timeout`: the connection is closed if the ping is not answered in this
    /// time; zero = never.
    pub keepalive_timeout: Duration,
    /// `--auto-compaction-mode` and `--auto-compaction-retention`.
    pub auto_compaction: Option<AutoCompaction>,
    /// `--compaction-batch-limit`.
    pub compaction_batch_limit: usize,
    /// `--compaction-sleep-interval`.
    pub compaction_pause: Duration,
    /// `--watch-progress-notify-interval`.
    pub watch_progress_interval: Duration,
    /// `--warning-unary-request-duration`.
    pub warning_unary_duration: Duration,
    /// `--metrics`: whether request latencies are measured for each RPC.
    pub metrics: MetricsDetail,
    /// The storage engine.
    pub engine: Engine,
}

/// Whether this member starts a new cluster or joins an existing one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InitialState {
    /// All members of `initial_cluster` start a new cluster.
    #[default]
    New,
    /// This member was added to a running cluster.
    Existing,
}

/// Which metrics are collected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MetricsDetail {
    /// Counters only.
    #[default]
    Basic,
    /// Also the histogram `grpc_server_handling_seconds`.
    Extensive,
}

/// How much history automatic compaction keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// Keeps the revisions of the last period of this length.
    Periodic(Duration),
    /// Keeps this many revisions.
    Revision(i64),
}

impl ServerConfig {
    /// etcd's defaults for a single-member cluster on localhost.
    pub fn new(name: impl Into<String>, data_dir: impl Into<PathBuf>) -> Self {
        let name = name.into();
        let peer_url = "http://localhost:2380".to_owned();
        Self {
            initial_cluster: vec![(name.clone(), peer_url.clone())],
            name,
            data_dir: data_dir.into(),
            listen_client: vec![Url::http("localhost", 2379)],
            listen_client_http: Vec::new(),
            listen_metrics: Vec::new(),
            listen_peer: vec![Url::http("localhost", 2380)],
            advertise_client: vec!["http://localhost:2379".to_owned()],
            advertise_peer: vec![peer_url],
            initial_state: InitialState::New,
            token: "etcd-cluster".to_owned(),
            snapshot_count: DEFAULT_SNAPSHOT_COUNT,
            catchup_entries: DEFAULT_CATCHUP_ENTRIES,
            heartbeat: Duration::from_millis(100),
            election: Duration::from_millis(1000),
            pre_vote: true,
            strict_reconfig: true,
            max_learners: 1,
            quota_bytes: 0,
            max_request_bytes: 1_572_864,
            max_txn_ops: 128,
            max_concurrent_streams: u32::MAX,
            keepalive_interval: Duration::from_secs(2 * 60 * 60),
            keepalive_timeout: Duration::from_secs(20),
            auto_compaction: None,
            compaction_batch_limit: 1000,
            compaction_pause: Duration::from_millis(10),
            watch_progress_interval: Duration::from_secs(600),
            warning_unary_duration: Duration::from_millis(300),
            metrics: MetricsDetail::Basic,
            engine: Engine::default(),
        }
    }

    /// Sets the ports for clients and for other members, in all addresses of a single member on
    /// localhost.
    #[must_use]
    pub fn with_ports(mut self, client: u16, peer: u16) -> Self {
        let peer_url = format!("http://localhost:{peer}");
        self.initial_cluster = vec![(self.name.clone(), peer_url.clone())];
        self.listen_client = vec![Url::http("localhost", client)];
        self.listen_peer = vec![Url::http("localhost", peer)];
        self.advertise_client = vec![format!("http://localhost:{client}")];
        self.advertise_peer = vec![peer_url];
        self
    }

    /// Listens on ports of 127.0.0.1 that the operating system chooses at each start;
    /// [`Member::client_addrs`](crate::Member::client_addrs) returns the address for clients. Other
    /// members cannot join, because the peer port is not advertised.
    #[must_use]
    pub fn with_free_ports(mut self) -> Self {
        self.listen_client = vec![Url::http("127.0.0.1", 0)];
        self.listen_peer = vec![Url::http("127.0.0.1", 0)];
        self.advertise_client = Vec::new();
        self
    }

    /// Size limit of a received gRPC message, in bytes.
    pub fn receive_bytes_max(&self) -> usize {
        self.max_request_bytes.saturating_add(GRPC_OVERHEAD_BYTES)
    }

    /// Number of proposals after which a snapshot is due.
    pub(crate) fn proposals_max(&self) -> u64 {
        match self.snapshot_count {
            0 => DEFAULT_SNAPSHOT_COUNT,
            count => count,
        }
    }

    /// Number of proposals that are kept in the log after a snapshot, for slow followers.
    pub(crate) fn proposals_keep(&self) -> u64 {
        match self.catchup_entries {
            0 => DEFAULT_CATCHUP_ENTRIES,
            count => count,
        }
    }

    /// The effective quota in bytes; `None` = unlimited.
    pub fn quota(&self) -> Option<u64> {
        match self.quota_bytes {
            0 => Some(DEFAULT_QUOTA_BYTES as u64),
            bytes => u64::try_from(bytes).ok(),
        }
    }

    /// Timeout of a request: 5 s and two election timeouts, as in etcd.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election
    }

    /// Lowest TTL of a lease in seconds: one and a half election timeouts, rounded up.
    pub fn min_lease_ttl_secs(&self) -> i64 {
        let millis = self.election.as_millis() as i64 * 3;
        (millis + 1999) / 2000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_limits_match_etcd() {
        let mut config = ServerConfig::new("a", "a.etcd");
        assert_eq!(config.min_lease_ttl_secs(), 2);
        assert_eq!(config.request_timeout(), Duration::from_secs(7));
        assert_eq!(config.receive_bytes_max(), 2 << 20);
        assert_eq!(config.quota(), Some(2_147_483_648));
        config.election = Duration::from_millis(100);
        assert_eq!(config.min_lease_ttl_secs(), 1);

        config.election = Duration::from_millis(10_000);
        assert_eq!(config.min_lease_ttl_secs(), 15);
        config.quota_bytes = -1;
        assert_eq!(config.quota(), None);

        (config.snapshot_count, config.catchup_entries) = (0, 7);
        assert_eq!(
            (config.proposals_max(), config.proposals_keep()),
            (10_000, 7)
        );
    }
}
