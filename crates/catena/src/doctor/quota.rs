//! The check whether a store is heading for its quota.

use std::time::Duration;

use catena_api::etcd::etcdserverpb::{StatusRequest, maintenance_client::MaintenanceClient};
use catena_app::module::Finding;
use catena_client::{Remote, Retry};
use tokio::time::timeout;

use super::http::{get, member_url};
use crate::remote_store::RemoteStore;

/// The share of the quota above which a store gets a warning, in percent. Members that compact by
/// themselves stay below it.
const USED_PERCENT_MAX: i64 = 70;

/// etcd's default quota, which is assumed for a member that does not report its own.
const DEFAULT_QUOTA: i64 = 2 << 30;

/// Time for a member to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks the member that is closest to its quota. `None` if no member reports its size, for
/// example because the user lacks the permission.
pub(super) async fn check(store: &RemoteStore) -> Option<Finding> {
    let mut sizes = Vec::new();
    for endpoint in &store.endpoints {
        let member = store.member(endpoint);
        let Ok(client) = member.connect() else {
            continue;
        };
        sizes.extend(
            timeout(RESPONSE_TIMEOUT, size_and_quota(&member, &client))
                .await
                .ok()
                .flatten(),
        );
    }
    let (size, quota) = sizes
        .into_iter()
        .max_by_key(|(size, quota)| percent(*size, *quota))?;
    Some(finding(size, quota))
}

/// The size and the quota of a member in bytes, if it answers and has a quota.
pub(crate) async fn size_and_quota(member: &RemoteStore, client: &Remote) -> Option<(i64, i64)> {
    let status = client
        .call(
            Retry::Always,
            StatusRequest {},
            |channel, request| async move { MaintenanceClient::new(channel).status(request).await },
        )
        .await;
    // With authentication, the status needs a user, but the metrics do not.
    let (size, quota) = match status {
        Ok(status) => (status.db_size, status.db_size_quota),
        Err(_) => (
            metric(member, "etcd_mvcc_db_total_size_in_bytes ").await?,
            0,
        ),
    };
    let quota = match quota {
        // Before 3.6, etcd reports its quota only as a metric.
        0 => (metric(member, "etcd_server_quota_backend_bytes ").await).unwrap_or(DEFAULT_QUOTA),
        quota => quota,
    };
    // A negative quota is no limit.
    (quota > 0).then_some((size, quota))
}

/// The used and the whole space of a member's disk in bytes. etcd does not report them.
pub(crate) async fn disk_space(member: &RemoteStore) -> Option<(i64, i64)> {
    let metrics = metrics(member).await?;
    let size = value(&metrics, "catena_server_disk_size_bytes ")?;
    Some((
        size.saturating_sub(value(&metrics, "catena_server_disk_free_bytes ")?),
        size,
    ))
}

async fn metric(member: &RemoteStore, prefix: &str) -> Option<i64> {
    value(&metrics(member).await?, prefix)
}

async fn metrics(member: &RemoteStore) -> Option<String> {
    let url = member_url(member.endpoints.first()?)?;
    Some(get(format!("{url}/metrics"), &member.tls).await.ok()?.body)
}

/// The value in the line that begins with `prefix`.
fn value(metrics: &str, prefix: &str) -> Option<i64> {
    catena_text::signed(metrics.lines().find_map(|line| line.strip_prefix(prefix))?).ok()
}

fn percent(size: i64, quota: i64) -> i64 {
    size.saturating_mul(100) / quota
}

fn finding(size: i64, quota: i64) -> Finding {
    let used = percent(size, quota);
    let detail = format!(
        "the store uses {used} % of its quota of {} MiB",
        quota >> 20
    );
    match used <= USED_PERCENT_MAX {
        true => Finding::ok("quota", detail),
        false => Finding::warning(
            "quota",
            detail,
            "a full store refuses writes: start the members with --auto-compaction-retention 1h, or run `etcdctl compaction REVISION`; \
             then run `etcdctl defrag --cluster`. If the live data needs the space, raise --quota-backend-bytes",
        ),
    }
}
