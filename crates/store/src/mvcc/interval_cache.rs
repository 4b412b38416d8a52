//! Remembers what reads have found out about large intervals, so that other reads need not walk
//! through the same keys.
//!
//! Each fact is about revisions that are published already. So it never becomes wrong, and all
//! snapshots share it.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::interval::{Interval, IntervalEnd};

/// Number of facts of each kind. A client that lists in pages needs only its newest one.
const FACTS_MAX: usize = 2048;

/// Intervals with longer keys are not remembered, which bounds the memory.
const INTERVAL_BYTES_MAX: usize = 4 << 10;

#[derive(Default)]
pub(crate) struct IntervalCache {
    /// The number of keys, by revision, end and start.
    counts: Mutex<NewestEntries<(i64, IntervalEnd, Bytes), i64>>,
    /// Revisions in which no key changed, by end, start and the first of these revisions.
    quiet_until: Mutex<NewestEntries<(IntervalEnd, Bytes, i64), i64>>,
}

impl IntervalCache {
    pub(super) fn remember_count(&self, interval: &Interval, revision: i64, count: i64) {
        if let Some(Interval { start, end }) = copy(interval) {
            self.counts.lock().insert((revision, end, start), count);
        }
    }

    /// The longest final part of `interval` that has been counted: its start, and its count.
    pub(super) fn counted_tail(&self, interval: &Interval, revision: i64) -> Option<(Bytes, i64)> {
        let whole = (revision, interval.end.clone(), interval.start.clone());
        let counts = self.counts.lock();
        let ((counted_at, end, start), count) = counts.entries.range(whole..).next()?;
        let is_tail = *counted_at == revision && *end == interval.end && interval.contains(start);
        is_tail.then(|| (start.clone(), *count))
    }

    /// Remembers that no key of the interval has changed in these revisions.
    pub(super) fn remember_quiet(&self, interval: &Interval, revisions: Range<i64>) {
        if let Some(Interval { start, end }) = copy(interval) {
            let key = (end, start, revisions.start);
            self.quiet_until.lock().insert(key, revisions.end);
        }
    }

    /// The first revision from `from` on in which a key of the interval may have changed.
    pub(super) fn skip_quiet(&self, interval: &Interval, from: i64) -> i64 {
        let key = |revision| (interval.end.clone(), interval.start.clone(), revision);
        let quiet_until = self.quiet_until.lock();
        let mut earlier = quiet_until.entries.range(key(i64::MIN)..=key(from));
        earlier
            .next_back()
            .map_or(from, |(_, until)| from.max(*until))
    }
}

/// The keys of a request share the memory of a network buffer, which the cache must not keep.
fn copy(interval: &Interval) -> Option<Interval> {
    if interval.start.len() + interval.range_end().len() > INTERVAL_BYTES_MAX {
        return None;
    }

    let start = Bytes::copy_from_slice(&interval.start);
    let end = match &interval.end {
        IntervalEnd::Before(end) => IntervalEnd::Before(Bytes::copy_from_slice(end)),
        other => other.clone(),
    };
    Some(Interval { start, end })
}

/// An ordered map that keeps the last [`FACTS_MAX`] keys that were added.
struct NewestEntries<K, V> {
    entries: BTreeMap<K, V>,
    oldest_first: VecDeque<K>,
}

impl<K, V> Default for NewestEntries<K, V> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            oldest_first: VecDeque::new(),
        }
    }
}

impl<K: Ord + Clone, V> NewestEntries<K, V> {
    fn insert(&mut self, key: K, value: V) {
        if self.entries.insert(key.clone(), value).is_none() {
            self.oldest_first.push_back(key);
        }
        if self.oldest_first.len() > FACTS_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.entries.remove(&oldest);
        }
    }
}
