//! All metrics of a member.

use std::{collections::BTreeSet, path::Path};

use catena_raft::MemberError;
use catena_store::Member;
use catena_telemetry::metrics::{
    Buckets, Registry,
    prometheus::{
        Error, Histogram, HistogramTimer, IntCounter, IntCounterVec, IntGauge, IntGaugeVec,
    },
    write_samples,
};

use super::{DiskMetrics, GaugeGuard, MvccMetrics, PeerMetrics, RpcMetrics, state::StateMetrics};
use crate::{
    MemberTls,
    config::{DEFAULT_QUOTA_BYTES, ServerConfig},
    server::ETCD_VERSION,
};

/// All metrics of a member.
pub(crate) struct ServerMetrics {
    pub(crate) registry: Registry,
    pub(crate) rpc: RpcMetrics,
    pub(crate) leader_changes: IntCounter,
    pub(super) proposals_failed: IntCounter,
    pub(crate) read_indexes_failed: IntCounter,
    pub(crate) health_successes: IntCounter,
    pub(crate) health_failures: IntCounter,
    pub(crate) leases_granted: IntCounter,
    pub(crate) leases_renewed: IntCounter,
    pub(crate) leases_revoked: IntCounter,
    pub(crate) leases_expired: IntCounter,
    pub(crate) audit_records_lost: IntCounter,
    pub(crate) watch_streams: IntGauge,
    pub(crate) watchers: IntGauge,
    rejected: IntCounterVec,
    promotions: IntCounter,
    promotion_failures: IntCounterVec,
    healthcheck: IntGaugeVec,
    healthchecks: IntCounterVec,
    defragment_duration: Histogram,
    defragments: IntGauge,
    defragments_failing: IntGauge,
    pub(crate) hashes_differ: IntGauge,
    pub(super) proposals_pending: IntGauge,
    pub(super) state: StateMetrics,
    pub(crate) mvcc: MvccMetrics,
    pub(crate) disk: DiskMetrics,
    pub(crate) peers: PeerMetrics,
}

impl ServerMetrics {
    pub(crate) fn register(config: &ServerConfig) -> Result<Self, Error> {
        let r = Registry::new()?;
        let debug_lease = |event: &str, help: &str| {
            r.counter(&format!("etcd_debugging_lease_{event}_total"), help)
        };
        let data_dir = config.data_dir.clone();
        r.add_writer(move |text| write_disk_space(text, &data_dir));

        let metrics = Self {
            rpc: RpcMetrics::register(&r, config.metrics)?,
            leader_changes: r.counter(
                "etcd_server_leader_changes_seen_total",
                "The number of leader changes seen.",
            )?,
            proposals_failed: r.counter(
                "etcd_server_proposals_failed_total",
                "The total number of failed proposals seen.",
            )?,
            read_indexes_failed: r.counter(
                "etcd_server_read_indexes_failed_total",
                "The total number of failed read indexes seen.",
            )?,
            health_successes: r.counter(
                "etcd_server_health_success",
                "The total number of successful health checks",
            )?,
            health_failures: r.counter(
                "etcd_server_health_failures",
                "The total number of failed health checks",
            )?,
            leases_granted: debug_lease("granted", "The total number of granted leases.")?,
            leases_renewed: debug_lease(
                "renewed",
                "The number of renewed leases seen by the leader.",
            )?,
            leases_revoked: debug_lease("revoked", "The total number of revoked leases.")?,
            audit_records_lost: r.counter(
                "catena_server_audit_records_lost_total",
                "Records that could not be written to the audit log.",
            )?,
            leases_expired: r.counter(
                "etcd_debugging_server_lease_expired_total",
                "The total number of expired leases.",
            )?,
            watch_streams: r.gauge(
                "etcd_debugging_mvcc_watch_stream_total",
                "Total number of watch streams.",
            )?,
            watchers: r.gauge(
                "etcd_debugging_mvcc_watcher_total",
                "Total number of watchers.",
            )?,
            rejected: r.counters(
                "catena_server_refused_total",
                "Total number of connections, requests and responses that were refused because a client exceeded a limit, by kind of limit. The kind greeting means that no valid request arrived in time.",
                &["what"],
            )?,
            promotions: r.counter(
                "etcd_server_learner_promote_successes",
                "The total number of successful learner promotions while this member is leader.",
            )?,
            promotion_failures: r.counters(
                "etcd_server_learner_promote_failures",
                "The total number of failed learner promotions (likely learner not ready) while this member is leader.",
                &["Reason"],
            )?,
            healthcheck: r.gauges(
                "etcd_server_healthcheck",
                "The result of each kind of healthcheck.",
                &["name", "type"],
            )?,
            healthchecks: r.counters(
                "etcd_server_healthchecks_total",
                "The total number of each kind of healthcheck.",
                &["name", "status", "type"],
            )?,
            defragment_duration: r.histogram(
                "etcd_disk_backend_defrag_duration_seconds",
                "The latency distribution of backend defragmentation.",
                Buckets::doubling(0.1, 13),
            )?,
            defragments: r.gauge(
                "etcd_disk_defrag_inflight",
                "Whether or not defrag is active on the member. 1 means active, 0 means not.",
            )?,
            defragments_failing: r.gauge(
                "catena_server_defrag_failing",
                "Above 0 while an automatic defragmentation is due and fails, as on a full disk.",
            )?,
            hashes_differ: r.gauge(
                "catena_server_hashes_differ",
                "1 if the last comparison of --auto-heal has found different keys on the members.",
            )?,
            proposals_pending: r.gauge(
                "etcd_server_proposals_pending",
                "The current number of pending proposals to commit.",
            )?,
            state: StateMetrics::register(&r)?,
            mvcc: MvccMetrics::register(&r)?,
            disk: DiskMetrics::register(&r)?,
            peers: PeerMetrics::register(&r)?,
            registry: r,
        };

        metrics.set_constants(config)?;
        Ok(metrics)
    }

    fn set_constants(&self, config: &ServerConfig) -> Result<(), Error> {
        let quota = self.registry.gauge(
            "etcd_server_quota_backend_bytes",
            "Current backend storage quota size in bytes.",
        )?;
        quota.set(
            config
                .quota()
                .map_or(DEFAULT_QUOTA_BYTES, |quota| quota as i64),
        );

        let version = self.registry.gauges(
            "etcd_server_version",
            "Which version is running. 1 for 'server_version' label with current version.",
            &["server_version"],
        )?;
        version.with_label_values(&[ETCD_VERSION]).set(1);
        Ok(())
    }

    /// Sets the metric `etcd_server_id`.
    pub(crate) fn set_member_id(&self, member_id: u64) -> Result<(), Error> {
        let id = self.registry.gauges(
            "etcd_server_id",
            "Server or member ID in hexadecimal format. 1 for 'server_id' label with current ID.",
            &["server_id"],
        )?;
        id.with_label_values(&[format!("{member_id:x}")]).set(1);
        Ok(())
    }

    /// Adds the expiry of the member's certificates, if it has any.
    pub(crate) fn add_certificates(&self, tls: &MemberTls) {
        let sides = [tls.client.settings(), tls.peer.settings()].into_iter();
        let identities = sides.flat_map(|it| it.identity.iter().chain(&it.client_identity));
        let files = BTreeSet::from_iter(identities.map(|it| it.certificate.clone()));
        let contexts = [tls.client.clone(), tls.peer.clone()];

        self.registry.add_writer(move |text| {
            let errors = BTreeSet::from_iter(contexts.iter().filter_map(|tls| tls.reload_error()));
            write_samples(
                text,
                "catena_server_tls_reload_failing",
                "1 while a changed TLS file cannot be used.",
                errors.iter().map(|error| ([("error", error.as_str())], 1)),
            );
            write_samples(
                text,
                "catena_server_time_seconds",
                "The wall clock of the member, in seconds since 1970.",
                [([], catena_util::since_1970().as_secs())],
            );

            let first = files.iter().filter_map(|it| catena_tls::expiry(it)).min();
            write_samples(
                text,
                "catena_server_certificate_expiry_timestamp_seconds",
                "When the first certificate of the member expires, in seconds since 1970.",
                first.map(|time| ([], time)),
            );
        });
    }

    pub(crate) fn is_defragmenting(&self) -> bool {
        self.defragments.get() > 0
    }

    /// Reports that an automatic defragmentation fails, until the returned guard is dropped.
    pub(crate) fn report_failing_defragmentation(&self) -> GaugeGuard {
        let mut failing = GaugeGuard::new(self.defragments_failing.clone());
        failing.set(1);
        failing
    }

    /// Measures a defragmentation until the returned guards are dropped.
    pub(crate) fn defragment(&self) -> (HistogramTimer, GaugeGuard) {
        let mut running = GaugeGuard::new(self.defragments.clone());
        running.set(1);
        (self.defragment_duration.start_timer(), running)
    }

    /// Counts a client that exceeded a limit.
    pub(crate) fn count_rejection(&self, reason: RejectReason) {
        self.rejected.with_label_values(&[reason.label()]).inc();
    }

    /// Counts an attempt to promote a learner.
    pub(crate) fn count_promotion(&self, promoted: &Result<Vec<Member>, MemberError>) {
        match promoted {
            Ok(_) => self.promotions.inc(),
            Err(error) => self
                .promotion_failures
                .with_label_values(&[error.to_string()])
                .inc(),
        }
    }

    /// Counts a check of `/livez` or `/readyz`.
    pub(crate) fn count_check(&self, probe: &str, check: &str, healthy: bool) {
        self.healthcheck
            .with_label_values(&[check, probe])
            .set(i64::from(healthy));
        let status = if healthy { "success" } else { "error" };
        self.healthchecks
            .with_label_values(&[check, status, probe])
            .inc();
    }
}

fn write_disk_space(text: &mut String, data_dir: &Path) {
    let Ok(disk) = rustix::fs::statvfs(data_dir) else {
        return;
    };

    #[rustfmt::skip]
    let gauges = [
        ("catena_server_disk_free_bytes", "Free space on the disk with the data directory.", disk.f_bavail),
        ("catena_server_disk_size_bytes", "Size of the disk with the data directory.", disk.f_blocks),
    ];
    for (name, help, blocks) in gauges {
        write_samples(
            text,
            name,
            help,
            [([], blocks.saturating_mul(disk.f_frsize))],
        );
    }
}

/// Why a connection, request or response was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RejectReason {
    /// One address had too many connections.
    Connection,
    /// A connection did not start with a valid request in time.
    Handshake,
    /// A connection sent too many control frames.
    ControlFrames,
    /// Incomplete requests used too much memory, or a request was not completed in time.
    RequestBytes,
    /// Unread responses used too much memory, or a response was not read in time.
    ResponseBytes,
}

impl RejectReason {
    /// The value of the label `what`. It stays when a variant is renamed, because dashboards use
    /// it.
    fn label(self) -> &'static str {
        match self {
            Self::Connection => "connection",
            Self::Handshake => "greeting",
            Self::ControlFrames => "control_frames",
            Self::RequestBytes => "request_bytes",
            Self::ResponseBytes => "response_bytes",
        }
    }
}
