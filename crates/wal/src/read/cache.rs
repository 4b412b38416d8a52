//! The cache: recent entries, in memory.

use std::collections::VecDeque;

use bytes::Bytes;

use super::ReadBuffer;

/// Memory that an entry takes besides its content, so that many small entries are bounded, too.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// The newest entries of this size stay although no reader needs them, because a new leader sends them to
/// the members that lack them.
const UNNEEDED_BYTES_MAX: usize = 256 << 10;

#[derive(Debug)]
struct CachedEntry {
    data: Bytes,
    /// Sequence number of its append. The entry can be evicted once that is written.
    append: u64,
}

/// The most recent entries: all that are not written yet, and older ones that readers need, as long as
/// there is room.
#[derive(Debug)]
pub(crate) struct Cache {
    /// Index of the first cached entry, or of the next entry if the cache is empty.
    first: u64,
    entries: VecDeque<CachedEntry>,
    bytes: usize,
    bytes_max: usize,
    /// No reader is expected to read the entries before this index.
    pub(crate) needed_from: u64,
}

impl Cache {
    /// An empty cache of a log whose next entry has the index `next`.
    pub(crate) fn new(next: u64, bytes_max: usize) -> Self {
        Self {
            first: next,
            entries: VecDeque::new(),
            bytes: 0,
            bytes_max,
            needed_from: 0,
        }
    }

    /// All entries from this index on are cached.
    pub(crate) fn first(&self) -> u64 {
        self.first
    }

    /// Adds the next entry.
    pub(crate) fn push(&mut self, index: u64, data: Bytes, append: u64) {
        if self.entries.is_empty() {
            self.first = index;
        }
        self.bytes += cost(&data);
        self.entries.push_back(CachedEntry { data, append });
    }

    /// Removes the entries after `keep_to`.
    pub(crate) fn truncate(&mut self, keep_to: Option<u64>) {
        let keep_next = keep_to.map_or(0, |index| index.saturating_add(1));
        while self.first + self.entries.len() as u64 > keep_next
            && let Some(cached) = self.entries.pop_back()
        {
            self.bytes -= cost(&cached.data);
        }
        if self.entries.is_empty() {
            self.first = self.first.min(keep_next);
        }
    }

    /// Removes the entries up to `upto`.
    pub(crate) fn purge(&mut self, upto: u64) {
        while self.first <= upto && self.pop_front() {}
    }

    /// Evicts the oldest entries of appends up to `written`, until the rest is needed and fits into the limit.
    pub(crate) fn evict(&mut self, written: u64) {
        while (self.bytes > self.bytes_max
            || (self.first < self.needed_from && self.bytes > UNNEEDED_BYTES_MAX))
            && self
                .entries
                .front()
                .is_some_and(|cached| cached.append <= written)
        {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) -> bool {
        let Some(cached) = self.entries.pop_front() else {
            return false;
        };
        self.first += 1;
        self.bytes -= cost(&cached.data);
        true
    }

    /// Reads the entries from `from` on into `buffer`.
    pub(crate) fn read(&self, from: u64, buffer: &mut ReadBuffer) {
        let skip = from.saturating_sub(self.first) as usize;
        for (at, cached) in self.entries.iter().enumerate().skip(skip) {
            if !buffer.push(self.first + at as u64, &cached.data) {
                return;
            }
        }
    }
}

fn cost(data: &Bytes) -> usize {
    data.len() + ENTRY_OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache(entries: std::ops::Range<u64>) -> Cache {
        let mut cache = Cache::new(entries.start, 0);
        for index in entries {
            cache.push(index, Bytes::from(index.to_string()), index);
        }
        cache
    }

    fn indexes(cache: &Cache, from: u64, to: u64, bytes_max: usize) -> Vec<u64> {
        let mut buffer = ReadBuffer::new(from, to, bytes_max);
        cache.read(from, &mut buffer);
        let out = buffer.into_entries();
        for (index, data) in &out {
            assert_eq!(*data, index.to_string());
        }
        out.into_iter().map(|(index, _)| index).collect()
    }

    #[test]
    fn read_is_bounded_in_bytes_but_returns_at_least_one_entry() {
        let cache = cache(3..9);
        assert_eq!(indexes(&cache, 4, 7, 100), [4, 5, 6]);
        assert_eq!(indexes(&cache, 4, 7, 2), [4, 5]);
        assert_eq!(indexes(&cache, 4, 7, 0), [4]);
        assert_eq!(indexes(&cache, 9, 12, 100), Vec::<u64>::new());
    }

    #[test]
    fn only_written_entries_are_evicted() {
        let mut cache = cache(3..9);
        cache.evict(5);
        assert_eq!(cache.first(), 6);
        assert_eq!(indexes(&cache, 6, 99, 100), [6, 7, 8]);
    }

    #[test]
    fn written_entries_that_no_reader_needs_are_evicted_except_the_newest() {
        let mut cache = Cache::new(0, usize::MAX);
        for index in 0..100 {
            cache.push(index, vec![0; 100_000].into(), index);
        }
        for (needed_from, written, first) in [(0, 99, 0), (40, 9, 10), (40, 99, 40), (100, 99, 98)]
        {
            cache.needed_from = needed_from;
            cache.evict(written);
            assert_eq!(cache.first(), first);
        }
    }

    #[test]
    fn truncation_below_the_first_entry_lowers_the_first_index() {
        let mut cache = cache(3..9);
        cache.truncate(Some(5));
        assert_eq!(indexes(&cache, 3, 99, 100), [3, 4, 5]);
        cache.truncate(Some(1));
        assert_eq!((cache.first(), cache.bytes), (2, 0));
        cache.truncate(None);
        assert_eq!(cache.first(), 0);
    }

    #[test]
    fn purge_removes_the_first_entries() {
        let mut cache = cache(3..9);
        cache.purge(5);
        assert_eq!(indexes(&cache, 6, 99, 100), [6, 7, 8]);
        cache.purge(100);
        assert_eq!(cache.bytes, 0);
    }
}
