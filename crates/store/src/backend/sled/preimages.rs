//! Snapshots for sled, which has none: the previous values of changed keys (preimages).
//!
//! Before a batch changes keys in sled, it records their present values here. A key without a value
//! is recorded too. A view of version `v` reads a key from sled and then looks here. If a batch
//! later than `v` has changed the key, the preimage of the first such batch is the right value.
//! Otherwise it is the value in sled. The preimage is always recorded before the new value is
//! written, so reading in this order never misses one.
//!
//! ```text
//!   version      1      2      3      4   = current
//!   key a      put x         put y
//!   preimages   -             (3: x)
//!   a view of version 2 finds (3: x) -> x;   a view of version 3 finds none -> sled's y
//! ```
//!
//! Preimages that no view needs are removed when a view is dropped. While an old view stays open,
//! they grow with the data written. Above [`MEMORY_BYTES_MAX`] they are moved to a tree of sled.
//! That tree is cleared once the old view is dropped, and at each start.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Bound,
};

use bytes::Bytes;

use super::engine::{PrefixedKey, fatal};
use crate::error::Fatal;

/// Maximum bytes of preimages in memory. Most views are short, and then this is never reached.
pub(super) const MEMORY_BYTES_MAX: usize = 32 << 20;

/// Approximate overhead of a preimage: two map nodes and two allocations.
const ENTRY_BYTES: usize = 128;

/// The previous value of a key; `None` if the key did not exist.
pub(super) type Preimage = Option<Bytes>;

/// A key and the version of the batch that changed it.
type Entry = (PrefixedKey, u64);

/// The open views, and the preimages that they need.
pub(super) struct Preimages {
    /// Version of the last complete batch.
    current: u64,
    /// Number of open views of each version.
    views: BTreeMap<u64, usize>,
    entries: BTreeMap<Entry, Preimage>,
    /// The changed keys of each batch, oldest first.
    batches: VecDeque<(u64, Vec<PrefixedKey>)>,
    bytes: usize,
    bytes_max: usize,
    spilled: sled::Tree,
    /// Newest version in `spilled`; 0 if it is empty.
    spilled_version: u64,
}

impl Preimages {
    /// Keeps up to `bytes_max` bytes in memory and the rest in `spilled`, which must be empty.
    pub(super) fn new(spilled: sled::Tree, bytes_max: usize) -> Self {
        Self {
            current: 0,
            views: BTreeMap::new(),
            entries: BTreeMap::new(),
            batches: VecDeque::new(),
            bytes: 0,
            bytes_max,
            spilled,
            spilled_version: 0,
        }
    }

    /// Opens a view and returns its version.
    pub(super) fn open_view(&mut self) -> u64 {
        *self.views.entry(self.current).or_default() += 1;
        self.current
    }

    /// Closes a view of `version`.
    pub(super) fn close_view(&mut self, version: u64) {
        if let Some(count) = self.views.get_mut(&version) {
            *count -= 1;
            if *count == 0 {
                self.views.remove(&version);
            }
        }
        self.remove_unneeded();
    }

    /// Records the values that a batch is about to change. Views that are opened before
    /// [`Preimages::publish`] still have the version before the batch.
    pub(super) fn record(&mut self, preimages: Vec<(PrefixedKey, Preimage)>) -> Result<(), Fatal> {
        let version = self.current + 1;
        let mut keys = Vec::with_capacity(preimages.len());
        for (key, value) in preimages {
            self.bytes += entry_bytes(&key, &value);
            keys.push(key.clone());
            self.entries.insert((key, version), value);
        }
        self.batches.push_back((version, keys));
        if self.bytes > self.bytes_max && self.oldest_view() < self.current {
            self.spill()?;
        }
        Ok(())
    }

    /// Makes the batch visible to views that are opened from now on.
    pub(super) fn publish(&mut self) -> Result<(), Fatal> {
        self.current += 1;
        self.remove_unneeded();
        if self.spilled_version > 0 && self.spilled_version <= self.oldest_view() {
            self.spilled_version = 0;
            self.spilled.clear().map_err(fatal)?;
        }
        Ok(())
    }

    /// The value of `key` in a view of `version`, if the key was changed since.
    pub(super) fn get(&self, key: &PrefixedKey, version: u64) -> Result<Option<Preimage>, Fatal> {
        if self.spilled_version > version {
            let range = spilled_key(key, version + 1)..=spilled_key(key, u64::MAX);
            if let Some(found) = self.spilled.range(range).next() {
                return Ok(Some(decode(&found.map_err(fatal)?.1)));
            }
        }
        let range = (key.clone(), version + 1)..=(key.clone(), u64::MAX);
        Ok(self
            .entries
            .range(range)
            .next()
            .map(|(_, preimage)| preimage.clone()))
    }

    /// The values of the keys from `from` to `last` in a view of `version`, for the keys that were
    /// changed since. Returns at most the first `count_max` keys, and whether these are all.
    pub(super) fn range(
        &self,
        from: &PrefixedKey,
        last: Bound<&PrefixedKey>,
        version: u64,
        count_max: usize,
    ) -> Result<(BTreeMap<PrefixedKey, Preimage>, bool), Fatal> {
        let mut found: BTreeMap<PrefixedKey, Preimage> = BTreeMap::new();
        let mut all = true;
        if self.spilled_version > version {
            for pair in self.spilled.range(spilled_bounds(from, last)) {
                let (key, preimage) = pair.map_err(fatal)?;
                let (key, changed) = split_spilled(&key);
                if changed <= version || found.contains_key(&key) {
                    continue;
                }
                if found.len() == count_max {
                    all = false;
                    break;
                }
                found.insert(key, decode(&preimage));
            }
        }

        let mut added = 0;
        for ((key, changed), preimage) in self.entries.range(entry_bounds(from, last)) {
            if *changed <= version || found.contains_key(key) {
                continue;
            }
            if added == count_max {
                all = false;
                break;
            }
            added += 1;
            found.insert(key.clone(), preimage.clone());
        }

        while found.len() > count_max {
            found.pop_last();
            all = false;
        }
        Ok((found, all))
    }

    fn oldest_view(&self) -> u64 {
        self.views.keys().next().copied().unwrap_or(self.current)
    }

    /// Removes the preimages that the oldest view does not need: those of batches that it sees.
    fn remove_unneeded(&mut self) {
        let oldest = self.oldest_view();
        while self
            .batches
            .front()
            .is_some_and(|(version, _)| *version <= oldest)
        {
            let Some((version, keys)) = self.batches.pop_front() else {
                break;
            };
            for key in keys {
                let entry = (key, version);
                if let Some(preimage) = self.entries.remove(&entry) {
                    self.bytes -= entry_bytes(&entry.0, &preimage);
                }
            }
        }
    }

    fn spill(&mut self) -> Result<(), Fatal> {
        for ((key, version), preimage) in &self.entries {
            self.spilled
                .insert(spilled_key(key, *version), encode(preimage))
                .map_err(fatal)?;
        }
        if let Some((version, _)) = self.batches.back() {
            self.spilled_version = *version;
        }
        self.entries.clear();
        self.batches.clear();
        self.bytes = 0;
        Ok(())
    }
}

fn entry_bytes(key: &PrefixedKey, preimage: &Preimage) -> usize {
    2 * key.len() + preimage.as_ref().map_or(0, Bytes::len) + ENTRY_BYTES
}

/// The key of a preimage in the tree: the escaped key, a terminator, and the version. A zero byte
/// is written as `00 ff`, the terminator is `00 00`. So all versions of a key are adjacent, and in
/// front of longer keys with the same prefix.
fn spilled_key(key: &PrefixedKey, version: u64) -> Vec<u8> {
    let mut out = spilled_prefix(key);
    out.extend_from_slice(&[0, 0]);
    out.extend_from_slice(&version.to_be_bytes());
    out
}

fn spilled_prefix(key: &PrefixedKey) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + 10);
    for &byte in key.iter() {
        out.push(byte);
        if byte == 0 {
            out.push(0xff);
        }
    }
    out
}

fn split_spilled(spilled: &[u8]) -> (PrefixedKey, u64) {
    let (key, version) = spilled.split_at(spilled.len() - 8);
    let mut out = Vec::with_capacity(key.len());
    let mut bytes = key[..key.len() - 2].iter();
    while let Some(&byte) = bytes.next() {
        out.push(byte);
        if byte == 0 {
            bytes.next();
        }
    }
    let version = version.try_into().expect("split off as eight bytes");
    (out.into(), u64::from_be_bytes(version))
}

fn spilled_bounds(
    from: &PrefixedKey,
    last: Bound<&PrefixedKey>,
) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
    let upper = match last {
        Bound::Included(key) => Bound::Included(spilled_key(key, u64::MAX)),
        Bound::Excluded(key) => Bound::Excluded(spilled_key(key, 0)),
        Bound::Unbounded => Bound::Unbounded,
    };
    (Bound::Included(spilled_key(from, 0)), upper)
}

fn entry_bounds(from: &PrefixedKey, last: Bound<&PrefixedKey>) -> (Bound<Entry>, Bound<Entry>) {
    let upper = match last {
        Bound::Included(key) => Bound::Included((key.clone(), u64::MAX)),
        Bound::Excluded(key) => Bound::Excluded((key.clone(), 0)),
        Bound::Unbounded => Bound::Unbounded,
    };
    (Bound::Included((from.clone(), 0)), upper)
}

fn encode(preimage: &Preimage) -> Vec<u8> {
    match preimage {
        None => vec![0],
        Some(value) => [&[1], &value[..]].concat(),
    }
}

fn decode(bytes: &[u8]) -> Preimage {
    match bytes.split_first() {
        Some((1, value)) => Some(Bytes::copy_from_slice(value)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn preimages(bytes_max: usize) -> Preimages {
        let database = sled::Config::new().temporary(true).open().unwrap();
        Preimages::new(database.open_tree("spilled").unwrap(), bytes_max)
    }

    fn key(text: &str) -> PrefixedKey {
        PrefixedKey::copy_from_slice(text.as_bytes())
    }

    /// Applies a batch that changes `keys`, which had the value `value` before.
    fn change(preimages: &mut Preimages, keys: &[&str], value: Option<&'static str>) {
        let changed = keys
            .iter()
            .map(|text| (key(text), value.map(Bytes::from)))
            .collect();
        preimages.record(changed).unwrap();
        preimages.publish().unwrap();
    }

    fn get(preimages: &Preimages, text: &str, version: u64) -> Option<Preimage> {
        preimages.get(&key(text), version).unwrap()
    }

    fn all(preimages: &Preimages, version: u64, count_max: usize) -> (Vec<PrefixedKey>, bool) {
        let (found, all) = preimages
            .range(&key(""), Bound::Unbounded, version, count_max)
            .unwrap();
        (found.into_keys().collect(), all)
    }

    /// Runs a test with all preimages in memory, and with all of them in the tree.
    fn both(test: impl Fn(Preimages)) {
        test(preimages(MEMORY_BYTES_MAX));
        test(preimages(0));
    }

    #[test]
    fn view_finds_the_first_change_after_it() {
        both(|mut preimages| {
            let first = preimages.open_view();
            change(&mut preimages, &["a", "b"], None);
            let second = preimages.open_view();
            change(&mut preimages, &["a", "a\0"], Some("1"));
            change(&mut preimages, &["a"], Some("2"));

            let third = preimages.open_view();
            assert_eq!(get(&preimages, "a", first), Some(None));
            assert_eq!(get(&preimages, "a", second), Some(Some("1".into())));
            assert_eq!(get(&preimages, "a", third), None);
            assert_eq!(get(&preimages, "b", first), Some(None));
            assert_eq!(get(&preimages, "b", second), None);
            assert_eq!(
                all(&preimages, first, 9),
                (vec![key("a"), key("a\0"), key("b")], true)
            );

            assert_eq!(
                all(&preimages, first, 2),
                (vec![key("a"), key("a\0")], false)
            );
            assert_eq!(
                all(&preimages, second, 9),
                (vec![key("a"), key("a\0")], true)
            );
            assert_eq!(all(&preimages, third, 9), (vec![], true));
        });
    }

    #[test]
    fn preimages_are_removed_with_the_last_view() {
        both(|mut preimages| {
            let old = preimages.open_view();
            for _ in 0..10 {
                let short = preimages.open_view();
                change(&mut preimages, &["a", "b"], Some("1"));
                preimages.close_view(short);
            }
            assert_eq!(get(&preimages, "a", old), Some(Some("1".into())));
            preimages.close_view(old);
            change(&mut preimages, &["a"], Some("2"));
            assert!(preimages.entries.is_empty() && preimages.batches.is_empty());
            assert_eq!((preimages.bytes, preimages.spilled_version), (0, 0));
            assert!(preimages.spilled.is_empty());
        });
    }

    #[test]
    fn memory_stays_bounded_beside_an_old_view() {
        let mut preimages = preimages(10_000);
        let old = preimages.open_view();
        for round in 0..200 {
            change(
                &mut preimages,
                &[&format!("key {round}"), "hot"],
                Some("value"),
            );
            assert!(preimages.bytes <= 10_000);
        }
        assert_eq!(all(&preimages, old, 500).0.len(), 201);
        let (found, is_all) = all(&preimages, old, 100);
        assert_eq!((found.len(), is_all), (100, false));
        assert!(found.is_sorted());
    }

    #[test]
    fn spilled_keys_are_ordered_and_decoded() {
        let keys: Vec<PrefixedKey> = [
            &b""[..],
            b"\0",
            b"\0\0",
            b"\0\xff",
            b"a",
            b"a\0",
            b"a\0b",
            b"b",
        ]
        .map(PrefixedKey::from_static)
        .to_vec();

        let spilled: Vec<_> = keys
            .iter()
            .flat_map(|key| [0, 1, u64::MAX].map(|version| spilled_key(key, version)))
            .collect();
        assert!(spilled.is_sorted());

        for (key, triple) in keys.iter().zip(spilled.chunks(3)) {
            assert_eq!(split_spilled(&triple[1]), (key.clone(), 1));
        }

        let preimages = [None, Some(Bytes::new()), Some(Bytes::from("x"))];
        assert_eq!(
            preimages.clone().map(|preimage| decode(&encode(&preimage))),
            preimages
        );
    }
}
