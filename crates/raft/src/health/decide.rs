//! When a disk counts as faulty, who may take over from a leader, and what counts as progress.

use std::{collections::BTreeMap, time::Duration};

use catena_store::Position;
use serde::{Deserialize, Serialize};

/// A disk is faulty only if others are this many times faster. Slow disks on all members are no
/// reason for an election.
const FASTER_FACTOR: u32 = 10;

/// What a member reports about its ability to work.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct PeerCondition {
    /// The duration of its slowest recent write, which may still be running.
    pub(crate) disk_latency: Duration,
    /// Whether the receiver is its leader, and answers none of its calls.
    pub(crate) cannot_call_receiver: bool,
}

/// The voters, as one member sees them.
pub(super) struct Voters {
    pub(super) count: usize,
    /// The other voters that have just reported.
    pub(super) others: BTreeMap<u64, PeerCondition>,
}

impl Voters {
    /// The voters whose disks are much faster than `latency`, if they are a quorum.
    pub(super) fn quorum_with_faster_disks(&self, latency: Duration) -> Option<Vec<u64>> {
        self.quorum(|peer| peer.disk_latency <= latency / FASTER_FACTOR)
    }

    /// The voters that cannot call this member, if they are a quorum.
    pub(super) fn quorum_that_cannot_call(&self) -> Option<Vec<u64>> {
        self.quorum(|peer| peer.cannot_call_receiver)
    }

    fn quorum(&self, has_condition: impl Fn(&PeerCondition) -> bool) -> Option<Vec<u64>> {
        let peers = self.others.iter().filter(|(_, peer)| has_condition(peer));
        let ids: Vec<u64> = peers.map(|(id, _)| *id).collect();
        (ids.len() > self.count / 2).then_some(ids)
    }
}

/// The state of a member at one moment.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    pub(super) applied: Option<Position>,
    /// Whether it knows of entries that it has not applied.
    pub(super) has_work: bool,
    /// For how long it has been receiving a snapshot.
    pub(super) receiving: Duration,
}

/// Measures for how long a member has had work without progress.
#[derive(Default)]
pub(super) struct Progress {
    applied: Option<Position>,
    /// The longest attempt to receive a snapshot since `applied`. Attempts that fail at the same
    /// point again and again, as on a full disk, are no progress.
    longest_attempt: Duration,
    stalled_since: Option<Duration>,
}

impl Progress {
    pub(super) fn observe(&mut self, sample: Sample, now: Duration) {
        if !sample.has_work || sample.applied != self.applied {
            *self = Self {
                applied: sample.applied,
                ..Self::default()
            };
        } else if sample.receiving > self.longest_attempt {
            self.longest_attempt = sample.receiving;
            self.stalled_since = None;
        } else {
            self.stalled_since.get_or_insert(now);
        }
    }

    pub(super) fn stalled(&self, now: Duration) -> Duration {
        now.saturating_sub(self.stalled_since.unwrap_or(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_is_faulty_only_beside_a_quorum_of_much_faster_ones() {
        let cases: [(usize, &[u64], bool); 7] = [
            (1, &[], false),
            (2, &[1], false),
            (3, &[1], false),
            (3, &[1, 200], true),
            (3, &[1, 1500], false),
            (5, &[1, 1, 900, 900], false),
            (5, &[1, 1, 1], true),
        ];

        for (count, millis, expected) in cases {
            let conditions = millis.iter().map(|millis| PeerCondition {
                disk_latency: Duration::from_millis(*millis),
                cannot_call_receiver: false,
            });
            let voters = Voters {
                count,
                others: (1..).zip(conditions).collect(),
            };
            let faster = voters.quorum_with_faster_disks(Duration::from_secs(2));
            assert_eq!(faster.is_some(), expected, "{count}, {millis:?}");
        }
    }

    #[test]
    fn only_new_entries_and_longer_snapshots_are_progress() {
        // One sample a second: applied index, work, seconds of a snapshot, and seconds of the stall.
        let samples = [
            (1, false, 0, 0),
            (1, false, 0, 0),
            (1, true, 0, 0),
            (1, true, 0, 1),
            (1, true, 1, 0),
            (1, true, 2, 0),
            (1, true, 1, 0),
            (1, true, 2, 1),
            (1, true, 1, 2),
            (9, true, 0, 0),
        ];

        let mut progress = Progress::default();
        for (second, (index, has_work, receiving, stalled)) in (0..).zip(samples) {
            let now = Duration::from_secs(second);
            let sample = Sample {
                applied: Some(Position { term: 1, index }),
                has_work,
                receiving: Duration::from_secs(receiving),
            };
            progress.observe(sample, now);
            assert_eq!(progress.stalled(now).as_secs(), stalled, "at {second}");
        }
    }
}
