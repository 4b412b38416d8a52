//! The metrics that etcd's dashboard and alert rules use (`contrib/mixin` of etcd 3.7.1).

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use framework::{Member, http_get, wait_until};
use tokio::time::timeout;

use crate::session::{Case, Session, case};

/// Time limit for a metric to change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(40);

/// How long a client waits for a write.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(300);

pub(crate) const CASES: &[Case] = &[case!(dashboard_and_alerts_have_values)
    .members(3)
    .fresh(&["--metrics=extensive"])];

/// Series that are above zero in a cluster that has served a write.
const POSITIVE: [&str; 18] = [
    "etcd_disk_backend_commit_duration_seconds_bucket",
    "etcd_disk_wal_fsync_duration_seconds_bucket",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_network_peer_received_bytes_total",
    "etcd_network_peer_round_trip_time_seconds_bucket",
    "etcd_network_peer_sent_bytes_total",
    HAS_LEADER,
    "etcd_server_leader_changes_seen_total",
    "etcd_server_proposals_applied_total",
    "etcd_server_proposals_committed_total",
    "etcd_server_quota_backend_bytes",
    r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#,
    r#"grpc_server_handling_seconds_bucket{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary",le="+Inf"}"#,
    r#"grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#,
    "process_resident_memory_bytes",
];

// Series that change when the cluster loses its quorum.
const HAS_LEADER: &str = "etcd_server_has_leader";
const SEND_FAILURES: &str = "etcd_network_peer_sent_failures_total";
const PROPOSALS_FAILED: &str = "etcd_server_proposals_failed_total";
const PROPOSALS_PENDING: &str = "etcd_server_proposals_pending";

/// The sum of the series that have this name, or this name and these labels.
async fn value(member: &Member, name: &str) -> Option<f64> {
    let text = http_get(&member.address(), "/metrics").await.ok()?.body;
    let series = text.lines().filter_map(|line| line.strip_prefix(name));
    series
        .filter(|rest| rest.starts_with([' ', '{']))
        .filter_map(|rest| rest.rsplit(' ').next()?.parse::<f64>().ok())
        .reduce(|sum, value| sum + value)
}

async fn dashboard_and_alerts_have_values(s: &Session<'_>) -> Result<()> {
    let members = &s.cluster.members;
    let leader = s.cluster.leader().await?;
    let (member, client) = (&members[leader], s.cluster.client(leader)?);
    let put = async || timeout(CLIENT_TIMEOUT, client.put("a", "1")).await;
    wait_until("a write", CHANGE_TIMEOUT, async || {
        client.put("a", "1").await.ok()
    })
    .await?;
    for name in POSITIVE {
        wait_until(name, CHANGE_TIMEOUT, async || {
            for member in members {
                if value(member, name).await > Some(0.0) {
                    return Some(());
                }
            }
            None
        })
        .await?;
    }
    let failed = value(member, PROPOSALS_FAILED).await;
    ensure!(failed.is_some() && value(member, PROPOSALS_PENDING).await.is_some());

    for other in members.iter().filter(|other| other.name != member.name) {
        other.terminate()?;
    }
    wait_until(
        "the loss of the quorum is reported",
        CHANGE_TIMEOUT,
        async || {
            let has_leader = value(member, HAS_LEADER).await?;
            (has_leader == 0.0 && value(member, SEND_FAILURES).await? > 0.0).then_some(())
        },
    )
    .await?;
    // The client gives up long before the member would.
    wait_until(PROPOSALS_FAILED, CHANGE_TIMEOUT, async || {
        let _unanswered = put().await;
        (value(member, PROPOSALS_FAILED).await > failed).then_some(())
    })
    .await?;
    // Without a leader, etcd does not count a proposal as pending.
    if s.cluster.setup.target.is_catena() {
        let pending = wait_until(PROPOSALS_PENDING, CHANGE_TIMEOUT, async || {
            (value(member, PROPOSALS_PENDING).await > Some(0.0)).then_some(())
        });
        let puts = wait_until("a write without a quorum", CHANGE_TIMEOUT, async || {
            put().await.ok()?.ok()
        });
        tokio::select! {
            pending = pending => pending?,
            written = puts => bail!("no proposal was pending: {written:?}"),
        }
    }
    Ok(())
}
