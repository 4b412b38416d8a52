//! Gauges that are updated when `/metrics` is requested.

use std::{collections::BTreeSet, time::Duration};

use catena_api::etcd::etcdserverpb as pb;
use catena_raft::Role;
use catena_telemetry::metrics::{
    Registry,
    prometheus::{Error, IntGauge, IntGaugeVec},
};
use parking_lot::Mutex;

use super::health::HealthMetrics;
use crate::{server::Server, v3rpc::maintenance::minor};

/// Gauges that are updated when `/metrics` is requested.
pub(super) struct StateMetrics {
    health: HealthMetrics,
    has_leader: IntGauge,
    is_leader: IntGauge,
    is_learner: IntGauge,
    audit_failing: IntGauge,
    proposals_committed: IntGauge,
    proposals_applied: IntGauge,
    db_total: IntGauge,
    db_in_use: IntGauge,
    keys: IntGauge,
    current_revision: IntGauge,
    compact_revision: IntGauge,
    auth_revision: IntGauge,
    cluster_version: IntGaugeVec,
    alarms: IntGaugeVec,
    known_peers: IntGaugeVec,
    active_peers: IntGaugeVec,
    /// Labels of all alarms reported so far, so that alarms that are no longer active are set to 0.
    reported_alarms: Mutex<BTreeSet<(String, String)>>,
    /// The last reported cluster version. Empty before the first one.
    reported_version: Mutex<String>,
}

impl StateMetrics {
    pub(super) fn register(r: &Registry) -> Result<Self, Error> {
        Ok(Self {
            health: HealthMetrics::register(r)?,
            has_leader: r.gauge(
                "etcd_server_has_leader",
                "Whether or not a leader exists. 1 is existence, 0 is not.",
            )?,
            is_leader: r.gauge(
                "etcd_server_is_leader",
                "Whether or not this member is a leader. 1 if is, 0 otherwise.",
            )?,
            audit_failing: r.gauge(
                "catena_server_audit_log_failing",
                "1 while the audit log cannot be written, 0 otherwise.",
            )?,
            is_learner: r.gauge(
                "etcd_server_is_learner",
                "Whether or not this member is a learner. 1 if is, 0 otherwise.",
            )?,
            proposals_committed: r.gauge(
                "etcd_server_proposals_committed_total",
                "The total number of consensus proposals committed.",
            )?,
            proposals_applied: r.gauge(
                "etcd_server_proposals_applied_total",
                "The total number of consensus proposals applied.",
            )?,
            db_total: r.gauge(
                "etcd_mvcc_db_total_size_in_bytes",
                "Total size of the underlying database physically allocated in bytes.",
            )?,
            db_in_use: r.gauge(
                "etcd_mvcc_db_total_size_in_use_in_bytes",
                "Total size of the underlying database logically in use in bytes.",
            )?,
            keys: r.gauge("etcd_debugging_mvcc_keys_total", "Total number of keys.")?,
            current_revision: r.gauge(
                "etcd_debugging_mvcc_current_revision",
                "The current revision of store.",
            )?,
            compact_revision: r.gauge(
                "etcd_debugging_mvcc_compact_revision",
                "The revision of the last compaction in store.",
            )?,
            auth_revision: r.gauge(
                "etcd_debugging_auth_revision",
                "The current revision of auth store.",
            )?,
            cluster_version: r.gauges(
                "etcd_cluster_version",
                "Which version is running. 1 for 'cluster_version' label with current cluster version",
                &["cluster_version"],
            )?,
            alarms: r.gauges(
                "etcd_debugging_server_alarms",
                "Alarms for every member in cluster. 1 for 'server_id' label with current ID. 2 for 'alarm_type' label with type of this alarm",
                &["alarm_type", "server_id"],
            )?,
            known_peers: r.gauges(
                "etcd_network_known_peers",
                "The current number of known peers.",
                &["Local", "Remote"],
            )?,
            active_peers: r.gauges(
                "etcd_network_active_peers",
                "The current number of active peer connections.",
                &["Local", "Remote"],
            )?,
            reported_alarms: Mutex::default(),
            reported_version: Mutex::default(),
        })
    }

    /// Sets the series of the current version to 1, and that of the previous one to 0, as in etcd.
    fn set_cluster_version(&self, version: &str) {
        let mut reported = self.reported_version.lock();
        if *reported == version {
            return;
        }
        if !reported.is_empty() {
            let previous = self.cluster_version.with_label_values(&[&**reported]);
            previous.set(0);
        }
        self.cluster_version.with_label_values(&[version]).set(1);
        version.clone_into(&mut reported);
    }
}

impl Server {
    /// All metrics in Prometheus' text format.
    pub(crate) fn render_metrics(&self) -> Result<String, Error> {
        self.refresh_state();
        self.metrics.registry.render()
    }

    pub(super) fn refresh_state(&self) {
        let state = &self.metrics.state;
        let raft = self.node.status();
        state.has_leader.set(i64::from(raft.leader.is_some()));
        state.is_leader.set(i64::from(raft.role == Role::Leader));
        state.is_learner.set(i64::from(self.is_learner()));

        let is_failing = self.audit.iter().any(|audit| audit.log.is_failing());
        state.audit_failing.set(i64::from(is_failing));
        state.proposals_committed.set(raft.committed as i64);
        state.proposals_applied.set(raft.applied as i64);

        let sizes = self.reader.sizes();
        state.db_total.set(sizes.physical as i64);
        state.db_in_use.set(sizes.in_use as i64);
        state.keys.set(self.reader.key_count() as i64);
        state.current_revision.set(self.reader.revision());
        state.compact_revision.set(self.reader.compacted());
        state
            .auth_revision
            .set(self.reader.auth().revision() as i64);

        if let Some(version) = self.reader.cluster_version() {
            state.set_cluster_version(minor(&version));
        }
        state.health.set(&self.node);
        self.refresh_alarms(state);
        self.refresh_peers(state);
    }

    fn refresh_alarms(&self, state: &StateMetrics) {
        let alarms = self.reader.alarms();
        let labels = |alarm: &pb::AlarmMember| {
            let kind = pb::AlarmType::try_from(alarm.alarm);
            let kind = kind.unwrap_or_default().as_str_name().to_owned();
            (kind, format!("{:x}", alarm.member_id))
        };
        let active: BTreeSet<_> = alarms.iter().map(labels).collect();

        let mut reported = state.reported_alarms.lock();
        for (kind, member) in reported.difference(&active) {
            state.alarms.with_label_values(&[kind, member]).set(0);
        }
        for (kind, member) in &active {
            state.alarms.with_label_values(&[kind, member]).set(1);
        }
        reported.extend(active);
    }

    fn refresh_peers(&self, state: &StateMetrics) {
        let own = self.node.member_id();
        let local = format!("{own:x}");
        let is_leader = self.leadership().role == Role::Leader;
        let peers = self.node.status().peers;
        let members = self.reader.members();
        for id in &members.removed {
            let remote = format!("{id:x}");
            for gauges in [&state.known_peers, &state.active_peers] {
                // An error means that there is no such series.
                let _absent = gauges.remove_label_values(&[&local, &remote]);
            }
        }

        for id in members.present.keys().filter(|id| **id != own) {
            let remote = format!("{id:x}");
            let labels = [&local, &remote];
            state.known_peers.with_label_values(&labels).set(1);

            // Only the leader communicates with all members. A follower knows only its leader.
            let recent = |silent: Duration| silent < 2 * self.config.election;
            let active = if is_leader {
                let peer = peers.iter().find(|peer| peer.id == *id);
                peer.and_then(|peer| peer.silent).is_some_and(recent)
            } else {
                self.leader() == Some(*id)
            };
            state
                .active_peers
                .with_label_values(&labels)
                .set(i64::from(active));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_current_cluster_version_is_1() {
        let state = StateMetrics::register(&Registry::new().unwrap()).unwrap();
        for (current, values) in [("3.6", [1, 0]), ("3.7", [0, 1]), ("3.7", [0, 1])] {
            state.set_cluster_version(current);
            let value = |version: &str| state.cluster_version.with_label_values(&[version]).get();
            assert_eq!(["3.6", "3.7"].map(value), values);
        }
    }
}
