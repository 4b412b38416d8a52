//! A cache of records that were read from the storage engine.
//!
//! The record of a revision never changes, so the cache never contains wrong data and is shared by
//! all views of the engine. Records that a compaction has deleted are not requested any more, so
//! they are evicted eventually. The engine has a page cache of its own, but each lookup there walks
//! through three pages, and the pages contain neighbouring records too.
//!
//! A record is cached when it is read for the second time. So a single list of all keys, and the previous
//! values that watches read, take no memory.

use std::{
    collections::HashMap,
    hash::{BuildHasher, BuildHasherDefault, Hasher},
};

use catena_api::KeyValue;
use parking_lot::Mutex;

use crate::mvcc::revision::Revision;

/// Maximum size of the cache, including its overhead.
const CACHE_BYTES: usize = 32 << 20;

/// Number of shards. Each has its own lock, so that readers seldom wait for one another.
const SHARDS: usize = 16;

/// Overhead of a cached record: its slot in a hash table that is never quite full, and the header
/// of its allocation.
const ENTRY_OVERHEAD_BYTES: usize = 112;

/// Maximum size of a cached record. Copying a larger one costs more than finding it, and it would
/// displace many others.
const RECORD_BYTES_MAX: usize = 16 << 10;

/// The bits with which a shard remembers first reads.
const SEEN_BITS: usize = 1 << 16;

/// The number of first reads after which a shard forgets all of them. It is more than the records that
/// fit into a shard, and leaves most bits unset.
const SEEN_MAX: usize = SEEN_BITS / 4;

/// A bounded set of recently used records.
pub(crate) struct RecordCache {
    shards: [Mutex<Shard>; SHARDS],
}

/// One shard, with two maps. When `recent` has reached half of the shard's size, it becomes
/// `previous`, and the old contents of `previous` are dropped. A record that is read from
/// `previous` moves to `recent`.
#[derive(Default)]
struct Shard {
    recent: RecordMap,
    recent_bytes: usize,
    previous: RecordMap,
    /// One bit for each hash of a revision that was read. Empty until the first read.
    seen: Vec<u64>,
    seen_count: usize,
}

type RecordMap = HashMap<Revision, KeyValue, BuildHasherDefault<RevisionHasher>>;

/// A fast hash function for revisions. It does not resist chosen keys. It need not: revisions are
/// consecutive numbers that clients cannot choose.
#[derive(Default)]
struct RevisionHasher(u64);

impl Hasher for RevisionHasher {
    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.write_i64(byte.into());
        }
    }

    fn write_i64(&mut self, number: i64) {
        self.0 = (self.0 ^ number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    /// The hash table uses the lower bits, which depend on few bits of the input. So the result is
    /// rotated.
    fn finish(&self) -> u64 {
        self.0.rotate_left(32)
    }
}

impl RecordCache {
    pub(crate) fn new() -> Self {
        Self {
            shards: Default::default(),
        }
    }

    pub(crate) fn get(&self, revision: Revision) -> Option<KeyValue> {
        let mut shard = self.shard(revision).lock();
        if let Some(kv) = shard.recent.get(&revision) {
            return Some(kv.clone());
        }
        let kv = shard.previous.remove(&revision)?;
        shard.insert(revision, kv.clone());
        Some(kv)
    }

    /// Adds a record that was read from the engine, unless that was its first read.
    pub(crate) fn offer(&self, revision: Revision, kv: &KeyValue) {
        let mut shard = self.shard(revision).lock();
        if kv.as_encoded().len() <= RECORD_BYTES_MAX && shard.mark_seen(revision) {
            shard.insert(revision, kv.clone());
        }
    }

    fn shard(&self, revision: Revision) -> &Mutex<Shard> {
        &self.shards[revision.main.wrapping_add(revision.sub) as usize % SHARDS]
    }
}

impl Shard {
    /// Returns whether the revision, or another one with the same hash, was marked before.
    fn mark_seen(&mut self, revision: Revision) -> bool {
        if self.seen.is_empty() || self.seen_count >= SEEN_MAX {
            self.seen = vec![0; SEEN_BITS / 64];
            self.seen_count = 0;
        }
        let position = self.recent.hasher().hash_one(revision) as usize % SEEN_BITS;
        let word = &mut self.seen[position / 64];
        let bit = 1 << (position % 64);
        let was_seen = *word & bit != 0;
        *word |= bit;
        self.seen_count += usize::from(!was_seen);
        was_seen
    }

    fn insert(&mut self, revision: Revision, kv: KeyValue) {
        let bytes = kv.as_encoded().len() + ENTRY_OVERHEAD_BYTES;
        if self.recent_bytes + bytes > CACHE_BYTES / SHARDS / 2 {
            self.previous = std::mem::take(&mut self.recent);
            self.recent_bytes = 0;
        }
        self.recent_bytes += bytes;
        if let Some(before) = self.recent.insert(revision, kv) {
            self.recent_bytes -= before.as_encoded().len() + ENTRY_OVERHEAD_BYTES;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn record(main: i64, bytes: usize) -> (Revision, KeyValue) {
        let kv = KeyValue::from_encoded(Bytes::from(vec![main as u8; bytes]));
        (Revision::first(main), kv)
    }

    fn read_twice(cache: &RecordCache, revision: Revision, kv: &KeyValue) {
        cache.offer(revision, kv);
        cache.offer(revision, kv);
    }

    #[test]
    fn one_read_of_all_records_caches_few_of_them() {
        let cache = RecordCache::new();
        let records: Vec<_> = (0..10_000).map(|main| record(main, 10)).collect();
        for (revision, kv) in &records {
            cache.offer(*revision, kv);
        }
        let cached = records
            .iter()
            .filter_map(|(revision, _)| cache.get(*revision));
        assert!(cached.count() < 200);
    }

    #[test]
    fn returns_only_inserted_records() {
        let cache = RecordCache::new();
        for main in 0..100 {
            let (revision, kv) = record(main, 10);
            read_twice(&cache, revision, &kv);
        }
        for main in 0..100 {
            let (revision, kv) = record(main, 10);
            assert_eq!(cache.get(revision), Some(kv));
            assert_eq!(cache.get(Revision { sub: 1, ..revision }), None);
        }
    }

    #[test]
    fn is_bounded_and_keeps_used_records() {
        let cache = RecordCache::new();
        let (used, kept) = record(0, 1000);
        read_twice(&cache, used, &kept);
        for main in 1..200_000 {
            let (revision, kv) = record(main, 1000);
            read_twice(&cache, revision, &kv);
            assert_eq!(cache.get(used).as_ref(), Some(&kept));
        }

        let held = |shard: &Mutex<Shard>| {
            let shard = shard.lock();
            let records = shard.recent.values().chain(shard.previous.values());
            let bytes: usize = records
                .map(|kv| kv.as_encoded().len() + ENTRY_OVERHEAD_BYTES)
                .sum();
            bytes
        };

        let held: usize = cache.shards.iter().map(held).sum();
        assert!((CACHE_BYTES / 3..=CACHE_BYTES).contains(&held), "{held}");
    }

    #[test]
    fn large_record_is_not_cached() {
        let cache = RecordCache::new();
        let (revision, kv) = record(1, RECORD_BYTES_MAX + 1);
        read_twice(&cache, revision, &kv);
        assert_eq!(cache.get(revision), None);
    }
}
