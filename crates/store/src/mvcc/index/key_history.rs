//! All versions of one key.
//!
//! Most commands put a key that exists already. If the history of a key were immutable, each of
//! them would copy the path to the key in the index. This would cost a reference count and a cache
//! miss for every neighbour on that path. Instead, all snapshots of the index share the history of
//! a key, and the writer appends to it without a lock. Readers are not disturbed, since they only
//! look for versions up to their own revision. When the few slots of a history are full, or a
//! compaction removes versions, the key gets a new history.
//!
//! ```text
//!   packed versions, immutable: … ◀─ 32 ◀─ 16 ◀─ 8 ◀─ 4 │ first unpacked version │ slots, filled in order
//! ```
//!
//! New packed versions are merged with the older ones while those are not longer. So the length of
//! the chain is logarithmic, and an append copies only a few versions on average. Slots and [packed
//! versions](super::packed_versions) store only what does not follow from the previous version.

use std::{
    iter,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI32, AtomicU32, Ordering},
    },
};

use super::{key_version::KeyVersion, packed_versions::PackedVersions};
use crate::mvcc::revision::Revision;

/// Number of versions that can be appended before the key gets a new history.
const SLOTS: usize = 3;

/// All versions of a key that no compaction has removed. Never empty.
#[derive(Debug)]
pub(crate) struct KeyHistory {
    older: Option<Arc<PackedVersions>>,
    // The first unpacked version. A field of type `KeyVersion` would end in padding.
    main: i64,
    create: i64,
    version: i64,
    sub: u32,
    /// Sub-revisions of the versions in the slots. Each is written before its main revision.
    subs: [AtomicU32; SLOTS],
    /// Main revisions of the versions in the slots, counted so that `main` is 1. They are filled from
    /// the front, each written once. 0 marks a free slot, a negative number a tombstone.
    mains: [AtomicI32; SLOTS],
    /// Whether any version may have a lease. It is set before a snapshot has that version.
    has_had_lease: AtomicBool,
}

/// The result of a compaction of a history.
#[derive(Debug)]
pub(super) enum CompactedHistory {
    /// The compaction removes nothing.
    Unchanged,
    /// The compaction removes some versions.
    Reduced(KeyHistory),
    /// The compaction removes all versions.
    Empty,
}

impl KeyHistory {
    pub(crate) fn new(first: KeyVersion) -> Self {
        Self::with_first(None, first)
    }

    fn with_first(older: Option<Arc<PackedVersions>>, first: KeyVersion) -> Self {
        Self {
            older,
            main: first.main,
            create: first.create,
            version: first.version,
            sub: first.sub,
            subs: Default::default(),
            mains: Default::default(),
            has_had_lease: AtomicBool::new(false),
        }
    }

    /// Creates a history from versions in ascending order. Returns `None` if there are none.
    pub(super) fn from_versions(mut versions: Vec<KeyVersion>) -> Option<Self> {
        let newest = versions.pop()?;
        let older = (!versions.is_empty()).then(|| PackedVersions::append(None, versions));
        Some(Self::with_first(older, newest))
    }

    /// Appends a version that is newer than all others. Returns false if no slot is free, or if the
    /// version does not [follow](KeyVersion::is_followed_by) from the newest one, or is too far
    /// from the first. Only the writer may call this.
    #[must_use]
    pub(super) fn push(&self, key_version: KeyVersion) -> bool {
        let mut slots = self.mains.iter().zip(&self.subs);
        let free = slots.find(|(main, _)| main.load(Ordering::Relaxed) == 0);
        let Some((main, sub)) = free.filter(|_| self.newest().is_followed_by(&key_version)) else {
            return false;
        };
        let distance = key_version.main.abs_diff(self.main);
        let Ok(relative) = i32::try_from(distance.saturating_add(1)) else {
            return false;
        };
        sub.store(key_version.sub, Ordering::Relaxed);
        let sign = if key_version.is_tombstone() { -1 } else { 1 };
        main.store(sign * relative, Ordering::Release);
        true
    }

    /// Creates a history with all versions of this one and a newer version.
    pub(super) fn extended_with(&self, key_version: KeyVersion) -> Self {
        let unpacked = self.unpacked().collect();
        Self::with_first(
            Some(PackedVersions::append(self.older.clone(), unpacked)),
            key_version,
        )
        .with_lease_if(self.has_had_lease())
    }

    /// Whether any version may have a lease. If not, the index has all of a pair except its value.
    pub(crate) fn has_had_lease(&self) -> bool {
        self.has_had_lease.load(Ordering::Relaxed)
    }

    /// Records that the next version has a lease. Only the writer may call this.
    pub(super) fn note_lease(&self) {
        self.has_had_lease.store(true, Ordering::Relaxed);
    }

    pub(super) fn with_lease_if(mut self, has_lease: bool) -> Self {
        *self.has_had_lease.get_mut() = has_lease;
        self
    }

    /// The newest version. Only the writer may call this: readers look for a version at their
    /// revision.
    pub(crate) fn newest(&self) -> KeyVersion {
        self.unpacked().last().unwrap_or(self.first())
    }

    /// The newest version at or before `main`.
    pub(crate) fn at(&self, main: i64) -> Option<KeyVersion> {
        self.last_matching(|key_version| key_version.main <= main)
    }

    /// The version at `main`, if the key existed.
    pub(crate) fn live_at(&self, main: i64) -> Option<KeyVersion> {
        self.at(main)
            .filter(|key_version| !key_version.is_tombstone())
    }

    /// Whether there is a version at or after `main`. It may be newer than the reader's snapshot.
    pub(crate) fn has_changed_since(&self, main: i64) -> bool {
        self.unpacked().any(|key_version| key_version.main >= main)
    }

    /// The oldest version at or after `from`. It may be newer than the reader's snapshot.
    pub(crate) fn first_from(&self, from: Revision) -> Option<KeyVersion> {
        let is_earlier = |key_version: &KeyVersion| key_version.revision() < from;
        if is_earlier(&self.first()) {
            return self
                .slot_versions()
                .find(|key_version| !is_earlier(key_version));
        }

        let runs = self.packed_runs();
        let packed = runs.map_while(|packed| packed.first_not_matching(is_earlier));
        packed.last().or(Some(self.first()))
    }

    /// The newest version that satisfies `matches`. If `matches` is true for a version, it must be
    /// true for all older ones.
    fn last_matching(&self, matches: impl Fn(&KeyVersion) -> bool) -> Option<KeyVersion> {
        let mut last = self.first();
        if !matches(&last) {
            return self
                .packed_runs()
                .find_map(|packed| packed.last_matching(&matches));
        }
        for key_version in self.slot_versions() {
            if !matches(&key_version) {
                break;
            }
            last = key_version;
        }
        Some(last)
    }

    fn first(&self) -> KeyVersion {
        KeyVersion {
            main: self.main,
            create: self.create,
            version: self.version,
            sub: self.sub,
        }
    }

    /// The versions that are not packed, in ascending order.
    fn unpacked(&self) -> impl Iterator<Item = KeyVersion> {
        iter::once(self.first()).chain(self.slot_versions())
    }

    /// The versions in the slots, in ascending order.
    fn slot_versions(&self) -> impl Iterator<Item = KeyVersion> {
        let slots = self.mains.iter().zip(&self.subs);
        slots.scan(self.first(), |last, (main, sub)| {
            let main = main.load(Ordering::Acquire);
            let sub = sub.load(Ordering::Relaxed);
            let distance = main.unsigned_abs().checked_sub(1)?;
            *last = last.successor(self.main + i64::from(distance), sub, main < 0);
            Some(*last)
        })
    }

    /// The packed versions, newest first.
    fn packed_runs(&self) -> impl Iterator<Item = &PackedVersions> {
        iter::successors(self.older.as_deref(), |packed: &&PackedVersions| {
            packed.older()
        })
    }

    /// All versions, newest first.
    fn versions(&self) -> impl Iterator<Item = KeyVersion> {
        let unpacked: Vec<KeyVersion> = self.unpacked().collect();
        let older = self.packed_runs().map(|packed| packed.versions().collect());
        iter::once(unpacked)
            .chain(older)
            .flat_map(|versions: Vec<KeyVersion>| versions.into_iter().rev())
    }

    /// The version at or below `main` that a compaction at `main` keeps: the newest one, unless it
    /// is a tombstone older than `main`.
    pub(crate) fn kept_by_compaction(&self, main: i64) -> Option<KeyVersion> {
        self.at(main)
            .filter(|key_version| !key_version.is_tombstone() || key_version.main == main)
    }

    /// The version that etcd's hash at `main` treats as kept: the newest one, if it is not a
    /// tombstone. It does not count if the key was deleted earlier in the same main revision, which
    /// is possible within a transaction.
    pub(super) fn kept_by_hash(&self, main: i64) -> Option<KeyVersion> {
        let key_version = self
            .at(main)
            .filter(|key_version| !key_version.is_tombstone())?;
        let revision = (key_version.main, key_version.sub);
        let previous = self.last_matching(|other| (other.main, other.sub) < revision);
        let is_recreated =
            previous.is_some_and(|before| before.is_tombstone() && before.main == main);
        (!is_recreated).then_some(key_version)
    }

    /// Whether a compaction at `main` removes a version.
    pub(crate) fn is_changed_by_compaction(&self, main: i64) -> bool {
        let oldest = self
            .packed_runs()
            .last()
            .and_then(|packed| packed.versions().next());
        let oldest = oldest.unwrap_or(self.first());
        oldest.main <= main && Some(oldest) != self.kept_by_compaction(main)
    }

    /// The history after a compaction at `main`.
    pub(super) fn compact(&self, main: i64) -> CompactedHistory {
        if !self.is_changed_by_compaction(main) {
            return CompactedHistory::Unchanged;
        }
        let kept = self.kept_by_compaction(main);
        let newer = self
            .versions()
            .take_while(|key_version| key_version.main > main);
        let mut left: Vec<KeyVersion> = newer.chain(kept).collect();
        left.reverse();
        match KeyHistory::from_versions(left) {
            Some(history) => CompactedHistory::Reduced(history.with_lease_if(self.has_had_lease())),
            None => CompactedHistory::Empty,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A history with the revisions 1, 3, 5 …, in which every seventh version is a tombstone, and
    /// the same versions as a list.
    fn sample(len: i64) -> (KeyHistory, Vec<KeyVersion>) {
        let first = KeyVersion::created(1, 0);
        let (mut history, mut versions) = (KeyHistory::new(first), vec![first]);
        for i in 1..len {
            let key_version = history.newest().successor(2 * i + 1, 0, i % 7 == 6);
            if !history.push(key_version) {
                history = history.extended_with(key_version);
            }
            assert_eq!(history.newest(), key_version);
            versions.push(key_version);
        }
        (history, versions)
    }

    #[test]
    fn lookup_equals_that_in_a_list() {
        for len in [1, 2, 3, 4, 6, 7, 8, 63, 64, 1000] {
            let (history, versions) = sample(len);
            for main in 0..2 * len + 2 {
                let expected = versions
                    .iter()
                    .rfind(|key_version| key_version.main <= main);
                assert_eq!(
                    history.at(main).as_ref(),
                    expected,
                    "length {len}, revision {main}"
                );
            }
        }
    }

    #[test]
    fn slots_refuse_a_revision_that_is_too_far() {
        let history = KeyHistory::new(KeyVersion::created(1 << 40, 0));
        let farthest = (1 << 40) + i64::from(i32::MAX) - 1;
        assert!(history.push(history.newest().next_put(farthest, 0)));
        assert!(!history.push(history.newest().next_put(farthest + 1, 0)));
        assert_eq!(history.newest().main, farthest);
    }

    #[test]
    fn chain_is_logarithmic() {
        let (history, _) = sample(100_000);
        assert!(history.packed_runs().count() <= 16);
    }

    #[test]
    fn compaction_keeps_the_right_versions() {
        for len in [1, 2, 9, 20, 70] {
            for at in 0..2 * len + 2 {
                let (history, versions) = sample(len);
                let newest = versions
                    .iter()
                    .rev()
                    .find(|key_version| key_version.main <= at);
                let base = newest
                    .filter(|key_version| !key_version.is_tombstone() || key_version.main == at);
                let newer = versions.iter().filter(|key_version| key_version.main > at);
                let kept: Vec<KeyVersion> = base.into_iter().chain(newer).copied().collect();

                let mut left: Vec<KeyVersion> = match history.compact(at) {
                    CompactedHistory::Unchanged => versions.iter().rev().copied().collect(),
                    CompactedHistory::Reduced(history) => history.versions().collect(),
                    CompactedHistory::Empty => vec![],
                };
                left.reverse();
                assert_eq!(left, kept, "length {len}, compacted at {at}");

                let untouched = history.versions().eq(versions.iter().rev().copied());
                assert!(untouched, "others share this history");
            }
        }
    }

    #[test]
    fn history_of_one_version_is_small() {
        assert!(size_of::<KeyHistory>() <= 72);
    }

    #[test]
    fn irregular_imported_versions_are_kept_unchanged() {
        let first = KeyVersion::created(5, 0);
        let odd = KeyVersion {
            version: 9,
            ..first.next_put(7, 3)
        };
        let history = KeyHistory::new(first);
        assert!(!history.push(odd), "a slot stores no irregular version");
        let history = history.extended_with(odd);
        assert!(history.versions().eq([odd, first]));
        assert_eq!(history.at(6), Some(first));
    }
}
