//! The settings for detecting and repairing damage.

use std::{path::PathBuf, time::Duration};

/// The settings for detecting and repairing damage. By default, as in etcd, all are off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryConfig {
    /// `--wal-dir`: the directory of the log, if it is not in the data directory.
    pub wal_dir: Option<PathBuf>,
    /// `--force-new-cluster`: removes all other members at the start. Of several starts in a row
    /// with this setting, only the first removes members.
    pub force_new_cluster: bool,
    /// The feature gate `InitialCorruptCheck`: the member compares its data with that of the others
    /// before it serves clients.
    pub initial_check: bool,
    /// `--corrupt-check-time`: how often a leader compares the data of all members.
    pub periodic_check: Option<Duration>,
    /// `--compact-hash-check-time`, with the feature gate `CompactHashCheck`: how often a leader
    /// compares the hashes that compactions have computed.
    pub compaction_check: Option<Duration>,
    /// With `--auto-heal`: the member regularly compares its data with that of the others, and stops
    /// if a majority differs from it. This raises no alarm, so the others continue.
    pub self_check: bool,
    /// The command that rebuilds this member, without `--endpoints`. A corrupt member logs it.
    pub rebuild_command: Option<String>,
}
