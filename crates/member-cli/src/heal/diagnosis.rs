//! Decides whether the files of a member are usable, and whether the member may heal again.

use std::path::PathBuf;

use catena_raft::transport::REPLACED_CLUSTER;

/// A disk that needs more replacements in a day is failing, and needs a person.
pub(super) const REPLACEMENTS_MAX: usize = 3;
const DAY_SECS: u64 = 24 * 60 * 60;

/// The id of a cluster, and the id of a member in it.
pub(super) type Ids = (u64, u64);

/// Why the files of a member cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Cause {
    /// The store has found damage.
    #[error("{0}")]
    Reported(String),
    /// The store has learned from the other members that a restore has replaced its cluster.
    #[error("{0}")]
    ReplacedCluster(String),
    /// The marker says that a restore has replaced the cluster.
    #[error("the data is from before a restore")]
    RetiredCluster,
    #[error("the log has outlived its data directory")]
    OrphanedLog,
    #[error("the log in {0} is missing")]
    MissingLog(PathBuf),
    #[error("the log in {dir} belongs to member {owner:x}")]
    ForeignLog { dir: PathBuf, owner: u64 },
}

impl Cause {
    /// Classifies a message of the store. It arrives as text in a file, which an earlier release may
    /// have written.
    pub(super) fn from_message(message: String) -> Self {
        if message.contains(REPLACED_CLUSTER) {
            Self::ReplacedCluster(message)
        } else {
            Self::Reported(message)
        }
    }
}

/// The state of a log directory outside the data directory.
pub(super) enum Log {
    /// The member has no such directory, or the directory names no owner.
    Unknown,
    /// The member has had a log in this directory.
    Missing(PathBuf),
    Owned(PathBuf, Ids),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Contents {
    /// The start uses the directory, or refuses it for a reason that healing must not hide.
    Present,
    Empty,
    Damaged(Damage),
}

/// Files that are left, and cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Damage {
    pub(super) cause: Cause,
    /// The ids for the leader to check, if they can be read.
    pub(super) ids: Option<Ids>,
}

impl Damage {
    pub(super) fn new(cause: Cause, ids: Option<Ids>) -> Self {
        // The leader would refuse the ids of the old cluster as foreign files.
        let ids = match cause {
            Cause::ReplacedCluster(_) | Cause::RetiredCluster => None,
            _ => ids,
        };
        Self { cause, ids }
    }

    /// The member id in the log directory, if the data directory has another one.
    pub(super) fn log_owner(&self) -> Option<u64> {
        match self.cause {
            Cause::ForeignLog { owner, .. } => Some(owner),
            _ => None,
        }
    }
}

/// Judges the files by the ids in the data directory, the log, and the damage that the store has reported.
pub(super) fn diagnose(ids: Option<Ids>, log: Log, reported: Option<Cause>) -> Contents {
    let damage = match (ids, log) {
        (None, Log::Owned(_, log_ids)) => {
            Damage::new(reported.unwrap_or(Cause::OrphanedLog), Some(log_ids))
        }
        (Some(_), Log::Missing(dir)) => Damage::new(Cause::MissingLog(dir), ids),
        // The member may have healed while one of its two disks was not mounted.
        (Some((cluster, member)), Log::Owned(dir, (log_cluster, owner)))
            if log_cluster == cluster && owner != member =>
        {
            Damage::new(Cause::ForeignLog { dir, owner }, ids)
        }
        _ => match reported {
            Some(cause) => Damage::new(cause, ids),
            None if ids.is_some() => return Contents::Present,
            None => return Contents::Empty,
        },
    };

    Contents::Damaged(damage)
}

/// The replacements within a day of `now`. Times are in seconds since 1970.
pub(super) fn recent_replacements(history: &[u64], now: u64) -> Vec<u64> {
    let times = history.iter().copied();
    times.filter(|time| time.abs_diff(now) < DAY_SECS).collect()
}

pub(super) fn may_heal_again(history: &[u64], now: u64) -> bool {
    recent_replacements(history, now).len() < REPLACEMENTS_MAX
}

#[cfg(test)]
mod tests {
    use super::{
        Contents::{Empty, Present},
        *,
    };

    const OWN: Ids = (1, 10);

    fn log_of(ids: Ids) -> Log {
        Log::Owned("wal".into(), ids)
    }

    fn damaged(cause: Cause, ids: Option<Ids>) -> Contents {
        Contents::Damaged(Damage { cause, ids })
    }

    #[test]
    fn data_and_log_must_belong_together() {
        let dir = || PathBuf::from("wal");
        let orphaned = damaged(Cause::OrphanedLog, Some(OWN));
        let missing = damaged(Cause::MissingLog(dir()), Some(OWN));
        let foreign = Cause::ForeignLog {
            dir: dir(),
            owner: 11,
        };
        let foreign = damaged(foreign, Some(OWN));

        for (case, ids, log, expected) in [
            ("no files", None, Log::Unknown, Empty),
            ("one directory", Some(OWN), Log::Unknown, Present),
            ("own log", Some(OWN), log_of(OWN), Present),
            ("lost data", None, log_of(OWN), orphaned),
            ("lost log", Some(OWN), Log::Missing(dir()), missing),
            ("other member", Some(OWN), log_of((1, 11)), foreign),
            // The start refuses this log.
            ("other cluster", Some(OWN), log_of((2, 11)), Present),
        ] {
            assert_eq!(diagnose(ids, log, None), expected, "{case}");
        }
    }

    #[test]
    fn reported_damage_keeps_the_ids_unless_the_cluster_was_replaced() {
        let checksum = Cause::from_message("wrong checksum".to_owned());
        let replaced = Cause::from_message(format!("stopped: {REPLACED_CLUSTER}; keep its files"));

        for (cause, ids, log, expected_ids) in [
            (&checksum, Some(OWN), Log::Unknown, Some(OWN)),
            (&checksum, None, log_of(OWN), Some(OWN)),
            (&checksum, None, Log::Unknown, None),
            (&replaced, Some(OWN), log_of(OWN), None),
            (&replaced, None, log_of(OWN), None),
        ] {
            let contents = diagnose(ids, log, Some(cause.clone()));
            assert_eq!(contents, damaged(cause.clone(), expected_ids), "{ids:?}");
        }
    }

    #[test]
    fn member_heals_at_most_three_times_a_day() {
        for (history, now, expected) in [
            (vec![], 0, true),
            (vec![0, 1], 2, true),
            (vec![0, 1, 2], DAY_SECS - 1, false),
            (vec![0, 1, 2], DAY_SECS, true),
        ] {
            assert_eq!(may_heal_again(&history, now), expected, "at {now}");
        }
    }
}
