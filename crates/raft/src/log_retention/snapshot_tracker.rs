//! Tracks followers that receive a snapshot and need the log after it.
//!
//! The log is retained for a follower from the start of its snapshot until it has caught up, stops
//! answering, or the log has grown too long (see [`LogMeter`](super::LogMeter)).
//!
//! While the snapshot is in flight, the follower stays tracked, even if the current purge does not
//! reach the entries after the snapshot (the next purge may), and even if the follower has not
//! answered for a long time (it may have been down). If the follower does not accept the snapshot,
//! the sender notices and drops the [`SnapshotInFlight`].

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use parking_lot::Mutex;

use crate::PeerStatus;

/// No log is retained for a follower that has not answered for this long.
const SILENT_MAX: Duration = Duration::from_secs(10);

/// The last snapshot to each follower.
#[derive(Debug, Default)]
pub(crate) struct SnapshotTracker {
    sent: Mutex<BTreeMap<u64, SentSnapshot>>,
    /// The number of snapshots sent so far.
    count: AtomicU64,
}

#[derive(Debug)]
struct SentSnapshot {
    /// Distinguishes snapshots to the same follower.
    number: u64,
    /// Index of the last entry that the snapshot covers.
    index: u64,
    /// When the follower reported that it is installed; `None` while it is in flight.
    installed_at: Option<Duration>,
}

/// A snapshot in flight. Dropping it means that the snapshot was not installed.
#[must_use]
pub(crate) struct SnapshotInFlight<'a> {
    tracker: &'a SnapshotTracker,
    follower: u64,
    number: u64,
}

impl SnapshotInFlight<'_> {
    /// Records that the follower has installed the snapshot.
    pub(crate) fn installed(self, now: Duration) {
        if let Some(sent) = self.tracker.sent.lock().get_mut(&self.follower)
            && sent.number == self.number
        {
            sent.installed_at = Some(now);
        }
    }
}

impl Drop for SnapshotInFlight<'_> {
    fn drop(&mut self) {
        let mut sent = self.tracker.sent.lock();
        let has_failed =
            |sent: &SentSnapshot| sent.number == self.number && sent.installed_at.is_none();
        if sent.get(&self.follower).is_some_and(has_failed) {
            sent.remove(&self.follower);
        }
    }
}

impl SnapshotTracker {
    /// Records that a snapshot up to `index` is being sent to `follower`.
    pub(crate) fn start(&self, follower: u64, index: u64) -> SnapshotInFlight<'_> {
        let number = self.count.fetch_add(1, Ordering::Relaxed);
        let sent = SentSnapshot {
            number,
            index,
            installed_at: None,
        };
        self.sent.lock().insert(follower, sent);
        SnapshotInFlight {
            tracker: self,
            follower,
            number,
        }
    }

    /// If a tracked follower still needs entries up to `upto`, returns a lower index up to which
    /// the log may be purged. Otherwise returns `None`. `peers` is the leader's view of the
    /// followers.
    pub(crate) fn purge_limit(
        &self,
        upto: u64,
        peers: &[PeerStatus],
        now: Duration,
    ) -> Option<u64> {
        let mut limit: Option<u64> = None;
        self.sent.lock().retain(|follower, sent| {
            let Some(peer) = peers.iter().find(|peer| peer.id == *follower) else {
                return false;
            };

            let mut follower_has = sent.index;
            if let Some(installed_at) = sent.installed_at {
                let since = now.saturating_sub(installed_at);
                let silent = peer.silent.unwrap_or_default().min(since);
                // `matched` counts from 1, the indexes here count from 0.
                let matched = peer.matched.map_or(0, |next| next.saturating_sub(1));
                follower_has = follower_has.max(matched);
                if silent >= SILENT_MAX || follower_has >= upto {
                    return false;
                }
            }

            if follower_has < upto {
                limit = Some(limit.map_or(follower_has, |limit| limit.min(follower_has)));
            }
            true
        });
        limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(100);

    fn peer(id: u64, matched: Option<u64>, silent_secs: u64) -> PeerStatus {
        PeerStatus {
            id,
            matched,
            silent: Some(Duration::from_secs(silent_secs)),
        }
    }

    #[test]
    fn log_is_retained_until_the_follower_has_caught_up() {
        let tracker = SnapshotTracker::default();
        let limit = |upto, matched| tracker.purge_limit(upto, &[peer(2, matched, 0)], NOW);
        assert_eq!(limit(900, Some(5)), None);
        tracker.start(2, 500).installed(NOW);
        assert_eq!(limit(900, None), Some(500));
        assert_eq!(limit(900, Some(701)), Some(700));
        assert_eq!(limit(900, Some(901)), None);
        assert_eq!(
            limit(1900, Some(901)),
            None,
            "the follower is not tracked any more"
        );
    }

    /// The log is purged several times while a snapshot is in flight, the first time perhaps to
    /// before the end of the snapshot.
    #[test]
    fn log_is_retained_while_the_snapshot_is_in_flight() {
        let tracker = SnapshotTracker::default();
        let in_flight = tracker.start(2, 500);
        let peers = [peer(2, Some(5), 0)];
        assert_eq!(
            tracker.purge_limit(400, &peers, NOW),
            None,
            "the snapshot covers these entries"
        );
        assert_eq!(tracker.purge_limit(900, &peers, NOW), Some(500));
        in_flight.installed(NOW);
        assert_eq!(tracker.purge_limit(1400, &peers, NOW), Some(500));
    }

    /// The follower did not answer while it was down, and its first answer after the snapshot takes
    /// a moment.
    #[test]
    fn follower_that_installs_a_snapshot_is_not_silent() {
        let tracker = SnapshotTracker::default();
        let in_flight = tracker.start(2, 500);
        let peers = [peer(2, None, 60)];
        assert_eq!(tracker.purge_limit(900, &peers, NOW), Some(500));
        in_flight.installed(NOW);
        assert_eq!(tracker.purge_limit(900, &peers, NOW), Some(500));
        let later = NOW + SILENT_MAX;
        assert_eq!(tracker.purge_limit(900, &peers, later), None);
    }

    #[test]
    fn follower_that_is_farthest_behind_sets_the_limit() {
        let tracker = SnapshotTracker::default();
        let _nearer = tracker.start(2, 500);
        let farther = tracker.start(3, 300);
        let peers = [peer(2, None, 0), peer(3, None, 0)];
        assert_eq!(tracker.purge_limit(900, &peers, NOW), Some(300));
        drop(farther);
        assert_eq!(tracker.purge_limit(900, &peers, NOW), Some(500));
    }

    /// The end of an older transfer says nothing about the snapshot that was started meanwhile.
    #[test]
    fn only_the_last_snapshot_to_a_follower_counts() {
        let tracker = SnapshotTracker::default();
        let (first, second) = (tracker.start(2, 500), tracker.start(2, 700));
        let peers = [peer(2, None, 60)];
        drop(first);
        assert_eq!(tracker.purge_limit(900, &peers, NOW), Some(700));
        drop(second);
        assert_eq!(tracker.purge_limit(900, &peers, NOW), None);
    }

    #[test]
    fn no_log_is_retained_for_silent_and_removed_followers() {
        let tracker = SnapshotTracker::default();
        let before = NOW.saturating_sub(SILENT_MAX);
        tracker.start(2, 500).installed(before);
        let _removed = tracker.start(3, 300);
        assert_eq!(tracker.purge_limit(900, &[peer(2, None, 11)], NOW), None);
        let peers = [peer(2, None, 0), peer(3, None, 0)];
        assert_eq!(tracker.purge_limit(900, &peers, NOW), None);
    }
}
