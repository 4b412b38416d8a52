//! [`Progress`]: whether a member that answers also does its work.

/// A sync that takes this long hangs, and entries that wait this long are stalled. It is a little
/// less than the default timeout of a request, and more than two syncs of a very slow disk.
const STALLED_SECONDS: f64 = 6.0;

/// A member that lacks more entries would delay writes if the quorum depended on it.
const LAG_ENTRIES_MAX: f64 = 5000.0;

const CHECK_DISK: &str = "check its disk, for example with `dmesg` and `iostat -x`; the member \
    continues by itself when the disk works again";
const CHECK_LAG: &str = "read its log, and check its disk and its link to the leader";
const START_OTHERS: &str = "start all other members, and check that they reach this one: it needs \
    the lost entries from them (docs/store/rollbacks.md)";
const CHOOSE_DATA: &str = "stop the side whose data you do not want, and replace its members \
    (docs/store/rollbacks.md)";
const OPEN_PORT: &str = "check that it reaches the peer port of the leader";

/// What a member reports about its progress. etcd reports nothing, which counts as healthy.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    sync_seconds: f64,
    is_disk_slow: bool,
    stalled_seconds: f64,
    lag_entries: f64,
    is_leader_unreachable: bool,
    lacks_lost_entries: bool,
    /// Whether it was restored, and members from before the restore are running.
    pub has_restore_conflict: bool,
    /// The seconds since it returned with an earlier state of its disk.
    pub(super) rollback_seconds: Option<f64>,
}

impl Progress {
    pub(super) fn from_gauges(gauge: impl Fn(&str) -> Option<f64>) -> Self {
        let value = |name| gauge(name).unwrap_or_default();
        Self {
            sync_seconds: value("catena_server_sync_age_seconds"),
            is_disk_slow: value("catena_server_disk_slow") > 0.0,
            stalled_seconds: value("catena_server_stalled_seconds"),
            lag_entries: value("catena_server_lag_entries"),
            is_leader_unreachable: value("catena_server_leader_unreachable") > 0.0,
            lacks_lost_entries: value("catena_server_rollback_pending") > 0.0,
            has_restore_conflict: value("catena_server_restore_conflict") > 0.0,
            rollback_seconds: gauge("catena_server_rollback_age_seconds").filter(|age| *age >= 0.0),
        }
    }

    /// The fault that keeps the member from its work, and the advice.
    pub(super) fn fault(&self) -> Option<(String, &'static str)> {
        let Self {
            sync_seconds,
            stalled_seconds,
            lag_entries,
            ..
        } = self;

        if self.has_restore_conflict {
            Some((
                "it was restored, and members with other data are running".to_owned(),
                CHOOSE_DATA,
            ))
        } else if self.is_sync_hanging() {
            Some((
                format!("a sync of its disk has hung for {sync_seconds} s"),
                CHECK_DISK,
            ))
        } else if self.is_disk_slow {
            Some((
                "its disk is much slower than the others".to_owned(),
                CHECK_DISK,
            ))
        } else if self.lacks_lost_entries {
            Some((
                "it has returned with an old disk, and has not caught up".to_owned(),
                START_OTHERS,
            ))
        } else if self.is_stalled() && *lag_entries > 0.0 {
            Some((
                format!(
                    "it lags by {lag_entries} entries, without progress for {stalled_seconds} s"
                ),
                CHECK_LAG,
            ))
        } else if self.is_leader_unreachable {
            Some(("it cannot call the leader".to_owned(), OPEN_PORT))
        } else {
            None
        }
    }

    pub(super) fn is_sync_hanging(&self) -> bool {
        self.sync_seconds >= STALLED_SECONDS
    }

    /// On a leader, this means that writes do not commit.
    pub(super) fn is_stalled(&self) -> bool {
        self.stalled_seconds >= STALLED_SECONDS
    }

    pub(super) fn is_far_behind(&self) -> bool {
        self.lag_entries > LAG_ENTRIES_MAX
    }
}
