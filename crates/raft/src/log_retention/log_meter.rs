//! Measures the log before and after the last snapshot, in proposals and bytes.
//!
//! openraft can count entries only. An entry is a batch here, so ten thousand entries may be ten
//! thousand puts or five million.

use std::{collections::VecDeque, ops::Range};

/// Proposals between two samples.
const SAMPLE_PROPOSALS: u64 = 256;

/// Bytes between two samples.
const SAMPLE_BYTES: u64 = 1 << 20;

/// While followers catch up after a snapshot, the log may hold this many times its usual bytes.
const CATCH_UP_FACTOR: u64 = 4;

/// The size of the log up to an entry.
#[derive(Clone, Copy, Debug, Default)]
struct LogSize {
    index: u64,
    proposals: u64,
    bytes: u64,
}

/// Bounds of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogBounds {
    /// A snapshot is due after this many proposals.
    pub(crate) proposals_max: u64,
    /// A snapshot is due after this many bytes.
    pub(crate) bytes_max: u64,
    /// Proposals before a snapshot that are kept, as long as they have fewer bytes than
    /// `bytes_max`.
    pub(crate) proposals_keep: u64,
}

/// Counts applied entries; decides when a snapshot is due and how far the log may be purged.
#[derive(Debug)]
pub(crate) struct LogMeter {
    bounds: LogBounds,
    end: LogSize,
    /// The counts at the last snapshot.
    snapshot: LogSize,
    /// Ascending, over the part of the log that is kept.
    samples: VecDeque<LogSize>,
}

impl LogMeter {
    /// `recovered` has the indexes of the applied entries in the recovered log. Each of them counts
    /// as one proposal, since their size is unknown.
    pub(crate) fn new(bounds: LogBounds, recovered: Range<u64>) -> Self {
        let entries = recovered.end.saturating_sub(recovered.start);
        let end = LogSize {
            proposals: entries,
            ..LogSize::default()
        };

        // The first snapshot after the start purges these entries. If only the second one did, a
        // member that always restarts before it would never purge its log.
        let old = entries.saturating_sub(bounds.proposals_keep);
        let last_old = (old > 0).then(|| LogSize {
            index: recovered.start + old - 1,
            proposals: old,
            bytes: 0,
        });

        Self {
            bounds,
            end,
            snapshot: LogSize::default(),
            samples: last_old.into_iter().collect(),
        }
    }

    /// Counts an applied entry. Returns whether a snapshot is due.
    pub(crate) fn applied(&mut self, index: u64, proposals: usize, bytes: usize) -> bool {
        self.end.index = index;
        self.end.proposals += proposals.max(1) as u64;
        self.end.bytes += bytes as u64;
        let last = self.samples.back().copied().unwrap_or_default();
        if self.end.proposals - last.proposals >= SAMPLE_PROPOSALS
            || self.end.bytes - last.bytes >= SAMPLE_BYTES
        {
            self.samples.push_back(self.end);
        }
        self.is_due()
    }

    /// Whether a snapshot is due.
    pub(crate) fn is_due(&self) -> bool {
        self.end.proposals - self.snapshot.proposals >= self.bounds.proposals_max
            || self.end.bytes - self.snapshot.bytes >= self.bounds.bytes_max
    }

    /// Records a snapshot of everything applied so far. Returns the index up to which the log may
    /// be purged.
    ///
    /// `limit` is called with the index up to which the log would be purged. If a follower still
    /// needs some of these entries, it returns a lower index. The log is retained for such a
    /// follower up to [`CATCH_UP_FACTOR`] times `bytes_max`.
    pub(crate) fn snapshot_taken(&mut self, limit: impl FnOnce(u64) -> Option<u64>) -> Option<u64> {
        self.snapshot = self.end;
        let proposals = self
            .end
            .proposals
            .saturating_sub(self.bounds.proposals_keep);
        let bytes = self.end.bytes.saturating_sub(self.bounds.bytes_max);
        let is_old = |sample: &&LogSize| sample.proposals <= proposals || sample.bytes <= bytes;
        let retained_max = CATCH_UP_FACTOR.saturating_mul(self.bounds.bytes_max);
        let too_old = self.end.bytes.saturating_sub(retained_max);

        let purge_to = self.samples.iter().take_while(is_old).last()?.index;
        let purge_to = limit(purge_to).map_or(purge_to, |limit| limit.min(purge_to));
        let mut upto = None;
        while let Some(sample) = self.samples.front().filter(is_old)
            && (sample.index <= purge_to || sample.bytes <= too_old)
        {
            upto = Some(sample.index);
            self.samples.pop_front();
        }
        upto
    }

    /// Records that a received snapshot has replaced log and state.
    pub(crate) fn installed(&mut self, index: u64) {
        self.end.index = index;
        self.snapshot = self.end;
        self.samples.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUNDS: LogBounds = LogBounds {
        proposals_max: 10_000,
        bytes_max: 64 << 20,
        proposals_keep: 5_000,
    };

    #[test]
    fn snapshot_is_due_by_proposals_and_not_by_entries() {
        let mut meter = LogMeter::new(BOUNDS, 0..0);
        let due = (0..20).position(|index| meter.applied(index, 512, 1000));
        assert_eq!(due, Some(19));
    }

    #[test]
    fn snapshot_is_due_by_bytes() {
        let mut meter = LogMeter::new(BOUNDS, 0..0);
        let due = (0..1000).position(|index| meter.applied(index, 1, 1 << 20));
        assert_eq!(due, Some(63));
    }

    #[test]
    fn last_proposals_are_kept_and_the_rest_is_purged() {
        let mut meter = LogMeter::new(BOUNDS, 0..0);
        for index in 0..10_000 {
            meter.applied(index, 1, 100);
        }
        let upto = meter.snapshot_taken(|_| None).unwrap();
        assert!((4_700..5_000).contains(&upto), "{upto}");
        assert!(!meter.applied(10_000, 1, 100));
    }

    #[test]
    fn large_entries_are_kept_up_to_the_byte_bound() {
        let mut meter = LogMeter::new(BOUNDS, 0..0);
        for index in 0..100 {
            meter.applied(index, 1, 1 << 20);
        }
        assert_eq!(meter.snapshot_taken(|_| None), Some(35));
    }

    #[test]
    fn entries_that_a_follower_needs_are_retained_up_to_a_bound() {
        let mut meter = LogMeter::new(BOUNDS, 0..0);
        for index in 0..200 {
            meter.applied(index, 1, 1 << 20);
        }

        let asked = std::cell::Cell::new(0);
        let limit = |limit| {
            let asked = &asked;
            move |upto| {
                asked.set(upto);
                Some(limit)
            }
        };
        assert_eq!(meter.snapshot_taken(limit(20)), Some(20));
        assert_eq!(asked.get(), 135);
        assert_eq!(meter.snapshot_taken(limit(20)), None);

        for index in 200..300 {
            meter.applied(index, 1, 1 << 20);
        }
        assert_eq!(
            meter.snapshot_taken(limit(20)),
            Some(43),
            "256 MiB are retained"
        );
        assert_eq!(meter.snapshot_taken(|_| None), Some(235));
    }

    #[test]
    fn recovered_entries_count() {
        let mut meter = LogMeter::new(BOUNDS, 0..9_999);
        assert!(meter.applied(9_999, 1, 1));
    }

    #[test]
    fn recovered_entries_are_purged_with_the_first_snapshot() {
        let mut meter = LogMeter::new(BOUNDS, 100..12_100);
        assert!(meter.applied(12_100, 1, 100));
        assert_eq!(meter.snapshot_taken(|_| None), Some(7_099));
    }
}
