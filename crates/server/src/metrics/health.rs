//! Gauges that show whether a member makes progress.

use catena_raft::Node;
use catena_telemetry::metrics::{
    Registry,
    prometheus::{Error, IntGauge},
};

pub(super) struct HealthMetrics {
    sync_age: IntGauge,
    disk_slow: IntGauge,
    stalled: IntGauge,
    lag: IntGauge,
    leader_unreachable: IntGauge,
    rollback_age: IntGauge,
    rollback_pending: IntGauge,
    restore_conflict: IntGauge,
}

impl HealthMetrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, Error> {
        Ok(Self {
            sync_age: registry.gauge(
                "catena_server_sync_age_seconds",
                "For how long a write has been waiting for the disk.",
            )?,
            disk_slow: registry.gauge(
                "catena_server_disk_slow",
                "1 while the disk hangs or is slow, and a quorum has much faster disks.",
            )?,
            stalled: registry.gauge(
                "catena_server_stalled_seconds",
                "For how long the member has known of further entries, and has applied none.",
            )?,
            lag: registry.gauge(
                "catena_server_lag_entries",
                "The number of committed entries that the member has not applied.",
            )?,
            leader_unreachable: registry.gauge(
                "catena_server_leader_unreachable",
                "1 while the member hears its leader, but cannot call it.",
            )?,
            rollback_age: registry.gauge(
                "catena_server_rollback_age_seconds",
                "The time since the member returned with an earlier state of its disk, or -1.",
            )?,
            rollback_pending: registry.gauge(
                "catena_server_rollback_pending",
                "1 while the member lacks entries that it has lost in a rollback of its disk.",
            )?,
            restore_conflict: registry.gauge(
                "catena_server_restore_conflict",
                "1 while the member was restored, and members from before the restore are running.",
            )?,
        })
    }

    pub(super) fn set(&self, node: &Node) {
        self.restore_conflict
            .set(node.has_restore_conflict().into());

        let health = node.health();
        self.sync_age.set(health.sync_age.as_secs() as i64);
        self.disk_slow.set(health.is_disk_faulty.into());
        self.stalled.set(health.stalled.as_secs() as i64);
        self.lag.set(health.lag as i64);
        self.leader_unreachable
            .set(health.is_leader_unreachable.into());

        let rollback = health.rollback;
        self.rollback_age
            .set(rollback.map_or(-1, |rollback| rollback.age.as_secs() as i64));
        self.rollback_pending
            .set(rollback.is_some_and(|rollback| rollback.is_pending).into());
    }
}
