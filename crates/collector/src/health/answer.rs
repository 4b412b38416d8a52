//! [`Answer`]: what a member of the store says about itself.

use catena_exporter::Metric;

use super::Progress;

/// What a member says about itself. Some values are missing with etcd, or without a login.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// Its id.
    pub id: Option<u64>,
    /// Whether it knows a leader.
    pub has_leader: Option<bool>,
    /// Whether it leads.
    pub is_leader: bool,
    /// Whether the store has the alarm NOSPACE.
    pub is_full: bool,
    /// Whether the member has the alarm CORRUPT.
    pub is_corrupt: bool,
    /// Whether the member cannot write its audit log.
    pub loses_audit_records: bool,
    /// Whether the member's automatic defragmentation fails.
    pub cannot_defragment: bool,
    /// The size and the quota of its data, in bytes.
    pub quota: Option<(f64, f64)>,
    /// The used and the whole space of its disk, in bytes.
    pub disk: Option<(f64, f64)>,
    /// The end of its first certificate, in seconds since 1970.
    pub expiry: Option<f64>,
    /// The same for the last certificate of each client, after its name.
    pub client_expiries: Vec<(String, f64)>,
    /// The lifetime of its certificates in seconds, if it renews them automatically.
    pub renewal_lifetime: Option<f64>,
    /// Why it cannot renew its certificate, or apply lock-outs.
    pub renewal_error: Option<String>,
    /// Why it cannot use a changed TLS file.
    pub reload_error: Option<String>,
    /// The seconds by which its clock is ahead of this machine's.
    pub clock_offset: Option<f64>,
    /// When it has replaced its data, in seconds since 1970.
    pub healed: Option<f64>,
    /// Whether its replaced data differed from that of the majority.
    pub keeps_other_history: bool,
    /// Whether its hash differs from that of another member, and healing does not resolve this.
    pub has_hash_mismatch: bool,
    /// Whether it does its work.
    pub progress: Progress,
}

impl Answer {
    /// Reads the metrics that a member has just sent, in Prometheus's format.
    pub fn from_metrics(text: &str) -> Self {
        let gauges = Gauges(catena_exporter::metrics(text));
        let id = gauges.positive("etcd_server_id").find_map(server_id);

        let size = gauges.value("etcd_mvcc_db_total_size_in_bytes");
        let quota = gauges.limit("etcd_server_quota_backend_bytes");
        let disk_free = gauges.value("catena_server_disk_free_bytes");
        let disk_size = gauges.limit("catena_server_disk_size_bytes");

        let client_expiries = gauges
            .positive("catena_server_client_certificate_expiry_timestamp_seconds")
            .filter_map(|sample| Some((sample.labels.get("client")?.clone(), sample.value)))
            .collect();

        Self {
            id,
            has_leader: gauges
                .value("etcd_server_has_leader")
                .map(|value| value > 0.0),
            is_leader: gauges.is_set("etcd_server_is_leader"),
            loses_audit_records: gauges.is_set("catena_server_audit_log_failing"),
            cannot_defragment: gauges.is_set("catena_server_defrag_failing"),
            is_full: gauges.alarms("NOSPACE").next().is_some(),
            is_corrupt: gauges.alarms("CORRUPT").any(|alarm| server_id(alarm) == id),
            quota: size.zip(quota),
            disk: disk_free
                .zip(disk_size)
                .map(|(free, size)| (size - free, size)),
            expiry: gauges.value("catena_server_certificate_expiry_timestamp_seconds"),
            client_expiries,
            renewal_lifetime: gauges.limit("catena_server_certificate_lifetime_seconds"),
            renewal_error: gauges.error("catena_server_renewal_failing"),
            reload_error: gauges.error("catena_server_tls_reload_failing"),
            clock_offset: gauges
                .value("catena_server_time_seconds")
                .map(|time| time - catena_util::since_1970().as_secs() as f64),
            healed: gauges.value("catena_server_healed_timestamp_seconds"),
            keeps_other_history: gauges.is_set("catena_server_keeps_other_history"),
            has_hash_mismatch: gauges.is_set("catena_server_hashes_differ"),
            progress: Progress::from_gauges(|name| gauges.value(name)),
        }
    }
}

struct Gauges(Vec<Metric>);

impl Gauges {
    fn value(&self, name: &str) -> Option<f64> {
        let sample = self.0.iter().find(|sample| sample.name == name)?;
        Some(sample.value)
    }

    /// A limit of zero or less is no limit.
    fn limit(&self, name: &str) -> Option<f64> {
        self.value(name).filter(|limit| *limit > 0.0)
    }

    fn positive(&self, name: &str) -> impl Iterator<Item = &Metric> {
        self.0
            .iter()
            .filter(move |sample| sample.name == name && sample.value > 0.0)
    }

    fn error(&self, name: &str) -> Option<String> {
        self.positive(name).next()?.labels.get("error").cloned()
    }

    fn is_set(&self, name: &str) -> bool {
        self.positive(name).next().is_some()
    }

    fn alarms(&self, kind: &str) -> impl Iterator<Item = &Metric> {
        self.positive("etcd_debugging_server_alarms")
            .filter(move |alarm| {
                alarm
                    .labels
                    .get("alarm_type")
                    .is_some_and(|label| label == kind)
            })
    }
}

fn server_id(sample: &Metric) -> Option<u64> {
    u64::from_str_radix(sample.labels.get("server_id")?, 16).ok()
}
