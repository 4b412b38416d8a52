//! Settings of a member, and their translation to openraft's.

use std::{path::PathBuf, sync::Arc, time::Duration};

use catena_store::backend::Engine;
use catena_tls::TlsContext;

use super::{NoopObserver, Observer};
use crate::{
    ClusterLevel, Introducer, StartError, data_dir::identity::Identity, transport::AddressBook,
};

/// Default of [`Config::request_timeout`], as in etcd.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// What the operator expects the member to be. It does not come from the data directory, so it
/// reveals a directory that belongs to another member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpectedMember {
    /// The member's name.
    pub name: String,
    /// Its peer URLs.
    pub peer_urls: Vec<String>,
    /// The peer URLs of all members of its cluster, as far as known.
    pub cluster_urls: Vec<String>,
}

/// Settings of a member. [`Config::new`] sets etcd's defaults.
#[derive(Clone)]
pub struct Config {
    /// The data directory. This crate uses the directory `member` in it.
    pub data_dir: PathBuf,
    /// The directory of the log, if not the default. The caller checks it with
    /// [`crate::wal_dir::claim`].
    pub wal_dir: Option<PathBuf>,
    /// Whether all other members are removed at the start. Of several starts in a row with this
    /// setting, only the first removes members.
    pub force_new_cluster: bool,
    /// The identity that the data directory contains; see [`crate::identity`].
    pub identity: Identity,
    /// Compared with the data directory, if set.
    pub expected: Option<ExpectedMember>,
    /// The first members of a new cluster, if this member is one of them; `None` for a member that
    /// joins a running cluster. Ignored if the member has a log.
    pub initial: Option<Vec<catena_store::Member>>,
    /// The engine for the applied state.
    pub engine: Engine,
    /// Interval of the leader's heartbeats.
    pub heartbeat: Duration,
    /// Election timeout: followers replace a leader that is silent for this duration.
    pub election: Duration,
    /// Timeout of requests. Two election timeouts are added to it.
    pub request_timeout: Duration,
    /// Whether a member asks the others for a pre-vote before an election, so that a member that
    /// cannot win does not depose the leader.
    pub pre_vote: bool,
    /// Whether membership changes that could cost the quorum are refused.
    pub strict_reconfig: bool,
    /// Maximum number of learners in the cluster. Only the leader checks it, when a learner is
    /// added, so members may differ in this setting.
    pub max_learners: usize,
    /// Proposals after which a snapshot is taken and the log is purged.
    pub log_proposals_max: u64,
    /// Proposals before a snapshot that are kept for slow followers.
    pub log_proposals_keep: u64,
    /// Bytes of log after which a snapshot is taken and the log is purged.
    pub log_bytes_max: u64,
    /// Minimum rate of catch-up traffic to a member that is far behind, in bytes per second, while
    /// clients write. The rate increases with the rate of writes, and is not limited while clients
    /// write little.
    pub catch_up_bytes_min: u64,
    /// Pause between two slices of a store compaction. It spreads the work, so that no write waits
    /// for more than one slice.
    pub compaction_pause: Duration,
    /// Options of the store.
    pub store: catena_store::Options,
    /// Options of the log. Its observer is replaced by [`Config::observer`].
    pub wal: catena_wal::Options,
    /// The addresses of the members. The member updates them, the transport reads them.
    pub addresses: AddressBook,
    /// For connections to peer URLs with TLS.
    pub tls: TlsContext,
    /// The level of the cluster. The member updates it, the transport reads it.
    pub level: ClusterLevel,
    /// The network calls it for each new connection. The member attaches itself when it starts.
    pub introducer: Introducer,
    /// Receives events, for metrics.
    pub observer: Arc<dyn Observer>,
}

impl Config {
    /// etcd's defaults.
    pub fn new(data_dir: impl Into<PathBuf>, identity: Identity) -> Self {
        Self {
            data_dir: data_dir.into(),
            wal_dir: None,
            force_new_cluster: false,
            identity,
            expected: None,
            initial: None,
            engine: Engine::default(),
            heartbeat: Duration::from_millis(100),
            election: Duration::from_millis(1000),
            request_timeout: REQUEST_TIMEOUT,
            pre_vote: true,
            strict_reconfig: true,
            max_learners: 1,
            log_proposals_max: 10_000,
            log_proposals_keep: 5_000,
            log_bytes_max: 256 << 20,
            catch_up_bytes_min: 16 << 20,
            compaction_pause: Duration::from_millis(10),
            store: catena_store::Options::default(),
            wal: catena_wal::Options::default(),
            addresses: AddressBook::default(),
            tls: TlsContext::default(),
            level: ClusterLevel::default(),
            introducer: Introducer::default(),
            observer: Arc::new(NoopObserver),
        }
    }

    /// The time that a request may take, including two elections.
    pub fn total_request_timeout(&self) -> Duration {
        self.request_timeout + 2 * self.election
    }

    /// The settings of openraft.
    pub(crate) fn openraft(&self) -> Result<Arc<openraft::Config>, StartError> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let election = millis(self.election);
        let config = openraft::Config {
            cluster_name: format!("{:x}", self.identity.cluster_id),
            heartbeat_interval: millis(self.heartbeat),
            // If no takeover succeeds, a follower starts an election after the leader lease, which
            // lasts `election_timeout_max`, plus a random time in [min, max).
            election_timeout_min: election / 2,
            election_timeout_max: election,
            heartbeat_min_interval: Some(0),
            enable_pre_vote: Some(self.pre_vote),
            // The smallest value that openraft accepts. It lets a connected quorum elect a leader
            // while a partition separates only some pairs of members.
            quorum_loss_probe_interval: Some(2 * election),
            // As in etcd: a leader that restarts must win an election again.
            enable_leader_restore: Some(false),
            // A member that has lost entries gets them again. `crate::history` restricts its votes.
            allow_log_reversion: Some(true),
            // Requests are bounded by bytes where entries are read. These limits are high enough
            // not to matter.
            max_payload_entries: 4096,
            max_append_entries: Some(4096),
            api_batch_capacity: 4096,
            api_batch_linger_ms: 0,
            // The log meter counts bytes and proposals. openraft would count entries, which are
            // batches here.
            snapshot_policy: openraft::SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            purge_batch_size: 256,
            install_snapshot_timeout: 30_000,
            snapshot_max_chunk_size: 1 << 20,
            backoff: "50ms 100ms 200ms 400ms 800ms ..1s".into(),
            removed_leader_step_down: openraft::StepDownPolicy::After(150),
            ..openraft::Config::default()
        };

        let config = config
            .validate()
            .map_err(|error| StartError::Config(error.to_string()))?;
        Ok(Arc::new(config))
    }
}
