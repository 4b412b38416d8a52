//! [`AuditConfig`]: the settings of the audit log.

use std::path::PathBuf;

use catena_key_roots::Root;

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
        let mut configured = self.routine_prefixes.iter();
        Root::of(key).is_some_and(|root| root.is_routine)
            || configured.any(|prefix| key.starts_with(prefix.as_bytes()))
    }
}
