//! The steps that the tasks share. A step returns `None` after a failure, which it has logged.

use std::time::Duration;

use catena_api::etcd::etcdserverpb as pb;
use catena_store::Request;

use crate::{metrics::GaugeGuard, server::Server};

/// How often the size is checked. A check reads a few counters.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The same without writes. A defragmentation still changes the size.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Pause after a failed round. Writes fail for the same reasons: no leader, or a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Waits until the next check. `size` is the size at the last one, and `outcome` its result.
pub(super) async fn pause(server: &Server, size: u64, outcome: Option<()>) {
    let next = server
        .reader
        .applied()
        .map_or(0, |applied| applied.index + 1);
    server
        .runtime
        .clock
        .sleep(outcome.map_or(RETRY_PAUSE, |()| CHECK_INTERVAL))
        .await;
    if server.size_for_quota() == size {
        server
            .with_timeout(IDLE_INTERVAL, server.reader.wait_applied(next))
            .await;
    }
}

/// The least space for which the database is copied, and the room that ends the alarm NOSPACE.
pub(super) fn margin(quota: u64) -> u64 {
    quota.div_ceil(100)
}

/// Whether this member is more than the [`margin`] below its quota.
pub(super) fn has_room(server: &Server) -> bool {
    let is_below = |quota| server.size_for_quota() + margin(quota) < quota;
    server.config.quota().is_none_or(is_below)
}

/// Defragments. `failing` is the task's share of the gauge that raises an alert; a task keeps it
/// until it needs no defragmentation any more.
pub(super) async fn defragment(server: &Server, failing: &mut Option<GaugeGuard>) -> Option<()> {
    let Err(error) = server.defragment().await else {
        *failing = None;
        return Some(());
    };
    if failing.is_none() {
        tracing::warn!(%error, "failed to defragment");
        *failing = Some(server.metrics.report_failing_defragmentation());
    }
    None
}

/// If this member has room, clears the NOSPACE alarms of the members that `is_selected` accepts. A
/// burst of writes may raise an alarm after the end of a defragmentation.
pub(super) async fn clear_no_space(
    server: &Server,
    is_selected: impl Fn(u64) -> bool,
) -> Option<()> {
    if !has_room(server) {
        return Some(());
    }

    for alarm in server.reader.alarms() {
        if alarm.alarm() != pb::AlarmType::Nospace || !is_selected(alarm.member_id) {
            continue;
        }

        let clear = Request::Alarm(pb::AlarmRequest {
            action: pb::alarm_request::AlarmAction::Deactivate.into(),
            member_id: alarm.member_id,
            alarm: alarm.alarm,
        });
        if let Err(error) = server.propose(clear).await {
            tracing::warn!(error = error.message(), "failed to clear alarm");
            return None;
        }
        tracing::info!("cleared the NOSPACE alarm after reclaiming space");
    }
    Some(())
}
