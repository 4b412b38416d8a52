//! Logs the effective settings of a member when it starts, with etcd's message and field names.

use catena_text::MemberUrl;

use crate::{
    TlsUrls, Url,
    config::{AutoCompaction, InitialState, ServerConfig},
    server::ETCD_VERSION,
};

/// Logs the settings. `has_data` says whether the member has started before.
pub(super) fn log_config(config: &ServerConfig, tls: &TlsUrls, has_data: bool) {
    let (auto_compaction_mode, auto_compaction_retention) = match config.auto_compaction {
        None => ("periodic", "0s".to_owned()),
        Some(AutoCompaction::Periodic(retention)) => ("periodic", format!("{retention:?}")),
        Some(AutoCompaction::Revision(retention)) => ("revision", retention.to_string()),
    };

    tracing::info!(
        etcd_version = ETCD_VERSION,
        member_initialized = has_data,
        name = config.name,
        data_dir = %config.data_dir.display(),
        member_dir = %config.data_dir.join("member").display(),
        storage_engine = config.engine.name(),
        heartbeat_interval = ?config.heartbeat,
        election_timeout = ?config.election,
        snapshot_count = config.proposals_max(),
        snapshot_catchup_entries = config.proposals_keep(),
        initial_advertise_peer_urls = ?config.advertise_peer,
        listen_peer_urls = ?texts(&config.listen_peer, &tls.listen_peer),
        advertise_client_urls = ?config.advertise_client,
        listen_client_urls = ?texts(&config.listen_client, &tls.listen_client),
        listen_client_http_urls = ?texts(&config.listen_client_http, &tls.listen_client_http),
        listen_metrics_urls = ?texts(&config.listen_metrics, &tls.listen_metrics),
        initial_cluster = initial_cluster(config),
        initial_cluster_state = match config.initial_state {
            InitialState::New => "new",
            InitialState::Existing => "existing",
        },
        initial_cluster_token = config.token,
        quota_backend_bytes = config.quota().map_or(-1, |quota| quota as i64),
        max_request_bytes = config.max_request_bytes,
        max_concurrent_streams = config.max_concurrent_streams,
        pre_vote = config.pre_vote,
        auto_compaction_mode,
        auto_compaction_retention,
        auto_compaction = ?config.auto_compaction,
        max_learners = config.max_learners,
        "starting an etcd server"
    );
}

fn texts(plain: &[Url], secure: &[Url]) -> Vec<String> {
    let is_tls = true;
    let secure = secure.iter().cloned();
    let secure = secure.map(|socket| MemberUrl { socket, is_tls }.to_string());
    plain.iter().map(Url::to_string).chain(secure).collect()
}

/// The first members, in the form of `--initial-cluster`.
fn initial_cluster(config: &ServerConfig) -> String {
    let members = config.initial_cluster.iter();
    let members: Vec<String> = members.map(|(name, url)| format!("{name}={url}")).collect();
    members.join(",")
}
