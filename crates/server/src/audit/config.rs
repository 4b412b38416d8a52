//! [`AuditConfig`]: the settings of the audit log.

use std::path::PathBuf;

/// The settings of a member's audit log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AuditConfig {
    /// `--audit-log-dir`: the directory of the files. Each member needs its own.
    pub dir: PathBuf,
    /// `--audit-log-max-bytes`: the limit for all files together; at least
    /// [`BYTES_MIN`](Self::BYTES_MIN).
    pub bytes_max: u64,
    /// `--audit-log-routine`: whether to record also the routine writes of services, such as
    /// registrations.
    pub records_routine: bool,
    /// `--audit-log-routine-prefixes`: the prefixes of further keys whose leased puts are routine.
    pub routine_prefixes: Vec<String>,
}

/// The keys that services write all day: registrations in all layouts with a prefix, reports of
/// their state, and the data of requests.
const ROUTINE_PREFIXES: [&str; 14] = [
    "/registry/v1/",
    "/registry-client/v1/",
    "/microservices/",
    "/services/",
    "/config-listener/v1/",
    "/databases/v1/",
    "/observe/v1/",
    "/scaling/v1/",
    "/regions/v1/",
    "/console/v1/",
    "/limits/v1/",
    "/idempotency/v1/",
    "/jobs/v1/",
    "/chat/v1/",
];

impl AuditConfig {
    /// The smallest limit for the files.
    pub const BYTES_MIN: u64 = 1 << 20;

    /// A log of up to 256 MiB, without routine writes.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            bytes_max: 256 << 20,
            records_routine: false,
            routine_prefixes: Vec::new(),
        }
    }

    pub(super) fn has_routine_prefix(&self, key: &[u8]) -> bool {
        let configured = self.routine_prefixes.iter().map(String::as_str);
        let mut prefixes = ROUTINE_PREFIXES.into_iter().chain(configured);
        prefixes.any(|prefix| key.starts_with(prefix.as_bytes()))
    }
}
