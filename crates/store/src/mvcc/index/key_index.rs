//! The ordered map from keys to their histories.

use std::{ops::Bound, sync::Arc};

use foldhash::{HashMap, HashSet};
use imbl::OrdMap;

use super::{
    key_history::{CompactedHistory, KeyHistory},
    key_version::KeyVersion,
};
use crate::mvcc::{interval::Interval, revision::Revision};

/// A key, shared by all snapshots of the index and by the lease that the key is attached to.
pub(crate) type Key = Arc<[u8]>;

/// The histories of all keys.
///
/// A clone is cheap and serves as a snapshot. New keys and compactions copy the path to the key in
/// the map. A new version of an existing key is appended to a history that all snapshots share. So
/// a reader must never look for a revision above that of its snapshot.
#[derive(Clone, Default)]
pub(crate) struct KeyIndex {
    keys: OrdMap<Key, Arc<KeyHistory>>,
    /// Number of keys whose newest version is not a tombstone.
    live_count: usize,
}

/// Builds the index when a store is opened. It collects the versions of each key in the order of
/// the records, and sorts the keys at the end.
#[derive(Default)]
pub(crate) struct IndexBuilder {
    keys: HashMap<Key, Vec<KeyVersion>>,
    /// The keys of which a version has a lease.
    leased: HashSet<Key>,
}

impl IndexBuilder {
    /// Adds a version as it was stored.
    pub(crate) fn add(&mut self, key: &[u8], key_version: KeyVersion) {
        match self.keys.get_mut(key) {
            Some(versions) => versions.push(key_version),
            None => drop(self.keys.insert(Key::from(key), vec![key_version])),
        }
    }

    /// Records that a version of a key has a lease. Returns the shared form of the key, if it was added.
    pub(crate) fn note_lease(&mut self, key: &[u8]) -> Option<Key> {
        let (shared, _) = self.keys.get_key_value(key)?;
        self.leased.insert(shared.clone());
        Some(shared.clone())
    }

    /// Creates the index.
    pub(crate) fn build(self) -> KeyIndex {
        let mut live_count = 0;
        let skipped = shared_prefix_bytes(self.keys.keys());
        let keys = self.keys.into_iter().filter_map(|(key, versions)| {
            live_count += usize::from(!versions.last()?.is_tombstone());
            let history = KeyHistory::from_versions(versions)?;
            let history = Arc::new(history.with_lease_if(self.leased.contains(&key)));
            Some((abbreviate(&key[skipped..]), key, history))
        });
        let mut keys: Vec<_> = keys.collect();
        keys.sort_unstable_by(|a, b| (a.0, &a.1).cmp(&(b.0, &b.1)));
        let histories = keys.into_iter().map(|(_, key, history)| (key, history));
        KeyIndex {
            keys: histories.collect(),
            live_count,
        }
    }
}

fn shared_prefix_bytes<'a>(mut keys: impl Iterator<Item = &'a Key>) -> usize {
    let mut prefix = keys.next().map_or(&[][..], |first| first);
    while !prefix.is_empty()
        && let Some(key) = keys.next()
    {
        let equal = prefix.iter().zip(key.iter()).take_while(|(a, b)| a == b);
        prefix = &prefix[..equal.count()];
    }
    prefix.len()
}

/// The first bytes of a key, in the same order. They decide most comparisons without a cache miss.
fn abbreviate(key: &[u8]) -> u128 {
    u128::from_be_bytes(std::array::from_fn(|at| key.get(at).copied().unwrap_or(0)))
}

impl KeyIndex {
    /// Adds a put. Returns the shared key and the new version.
    pub(crate) fn put(
        &mut self,
        key: &[u8],
        main: i64,
        sub: u32,
        has_lease: bool,
    ) -> (Key, KeyVersion) {
        let Some((shared, history)) = self.keys.get_key_value(key) else {
            let first = KeyVersion::created(main, sub);
            self.live_count += 1;
            return (
                self.insert(key, KeyHistory::new(first).with_lease_if(has_lease)),
                first,
            );
        };
        if has_lease {
            history.note_lease();
        }
        let newest = history.newest();
        self.live_count += usize::from(newest.is_tombstone());
        let key_version = newest.next_put(main, sub);
        (
            self.append(shared.clone(), &history.clone(), key_version),
            key_version,
        )
    }

    /// Adds a tombstone, which ends the current generation of the key.
    pub(crate) fn tombstone(&mut self, key: &[u8], main: i64, sub: u32) {
        let key_version = KeyVersion::tombstone(main, sub);
        match self.keys.get_key_value(key) {
            Some((shared, history)) => {
                self.live_count -= usize::from(!history.newest().is_tombstone());
                self.append(shared.clone(), &history.clone(), key_version)
            }
            None => self.insert(key, KeyHistory::new(key_version)),
        };
    }

    fn append(&mut self, shared: Key, history: &KeyHistory, key_version: KeyVersion) -> Key {
        if !history.push(key_version) {
            let extended = Arc::new(history.extended_with(key_version));
            self.keys.insert(shared.clone(), extended);
        }
        shared
    }

    fn insert(&mut self, key: &[u8], history: KeyHistory) -> Key {
        let shared = Key::from(key);
        self.keys.insert(shared.clone(), Arc::new(history));
        shared
    }

    /// Number of keys that exist at the revision of this snapshot.
    pub(crate) fn live_count(&self) -> usize {
        self.live_count
    }

    /// Number of keys that have a history.
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    /// The histories of `first` and of all later keys, in ascending order.
    pub(crate) fn histories_from<'a>(
        &'a self,
        first: &'a [u8],
    ) -> impl Iterator<Item = (&'a Key, &'a Arc<KeyHistory>)> {
        self.keys
            .range::<_, [u8]>((Bound::Included(first), Bound::Unbounded))
    }

    /// The history of a key.
    pub(crate) fn history(&self, key: &[u8]) -> Option<&KeyHistory> {
        self.keys.get(key).map(Arc::as_ref)
    }

    /// The version of a key at `main`, if the key existed.
    pub(crate) fn live(&self, key: &[u8], main: i64) -> Option<KeyVersion> {
        self.history(key)?.live_at(main)
    }

    /// The histories of the keys in an interval, including deleted keys, in ascending order.
    pub(crate) fn histories<'a>(
        &'a self,
        interval: &'a Interval,
    ) -> impl DoubleEndedIterator<Item = (&'a Key, &'a KeyHistory)> + use<'a> {
        let keys = (!interval.is_empty()).then(|| self.keys.range::<_, [u8]>(interval.bounds()));
        keys.into_iter()
            .flatten()
            .map(|(key, history)| (key, history.as_ref()))
    }

    /// Whether a compaction at `main` keeps this record of the key. The record must be at or below
    /// `main`.
    pub(crate) fn is_kept(&self, key: &[u8], record: Revision, main: i64) -> bool {
        let kept = self
            .history(key)
            .and_then(|history| history.kept_by_compaction(main));
        kept.is_some_and(|key_version| key_version.revision() == record)
    }

    /// Whether the hash at `main` treats this record of the key as kept.
    pub(crate) fn is_kept_by_hash(&self, key: &[u8], record: Revision, main: i64) -> bool {
        let kept = self.history(key);
        let kept = kept.and_then(|history| history.kept_by_hash(main));
        kept.is_some_and(|key_version| key_version.revision() == record)
    }

    /// Removes the versions of a key that a compaction at `main` drops.
    pub(crate) fn compact_key(&mut self, key: &[u8], main: i64) {
        let Some((shared, history)) = self.keys.get_key_value(key) else {
            return;
        };
        match history.compact(main) {
            CompactedHistory::Unchanged => {}
            CompactedHistory::Reduced(history) => {
                let shared = shared.clone();
                self.keys.insert(shared, Arc::new(history));
            }
            CompactedHistory::Empty => {
                self.keys.remove(key);
            }
        }
    }
}
