//! Deletes the records that a compaction drops, in small slices.
//!
//! The compacted revision itself takes effect immediately, when the command is applied. From then
//! on reads below it fail. The deletion follows later, in two passes:
//!
//! 1. The pass over the index, in order of key, removes old versions and collects the revisions that
//!    stay. Looking up the key of each record instead would miss the processor's cache at each step.
//! 2. The pass over the records up to the target, in order of revision, deletes all others. As in
//!    etcd, it also hashes the records that it visits, before their deletion.
//!
//! After a restart the compaction starts again from the beginning.
//!
//! A slice is read from a snapshot, while the store applies further entries. Those only add versions
//! above the target, so they do not change which records the compaction drops.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    hash::KvHasher,
    index::{Key, KeyIndex},
    records::RecordStore,
    revision::Revision,
};
use crate::{Fatal, backend::Visit};

/// Maximum bytes of records that one slice reads, plus one record. Flushes wait for a slice, so it
/// must be short even if values are large.
const SLICE_BYTES_MAX: usize = 8 << 20;

/// A large index is visited in about this many slices, because each slice copies the list of the
/// earlier ones.
const INDEX_SLICES_MAX: usize = 500;

/// Bytes of deleted records at which a flush is due. The engine reads them again to delete them.
const DROPPED_BYTES_MAX: usize = 32 << 20;

/// The engine rewrites the records beside a deleted one, up to this many bytes.
const NEIGHBOUR_BYTES_MAX: usize = 64 << 10;

/// With much less work for each flush, the commits of the engine cost more than the deletions.
const WORTHWHILE_BYTES: usize = 2 << 20;

/// The bytes that one flush may rewrite in an engine with this much data. The engine frees the old
/// pages a few flushes later, so a file without free pages grows by about 1 %, and a small one by up to 10 %.
fn rewritten_bytes_max(in_use: u64) -> usize {
    let in_use = in_use as usize;
    let bytes = (in_use / 256).max(WORTHWHILE_BYTES.min(in_use / 32));
    bytes.clamp(2 * NEIGHBOUR_BYTES_MAX, SLICE_BYTES_MAX)
}

/// A compaction whose records are still to be deleted.
#[derive(Clone, Debug)]
pub(crate) struct Compaction {
    /// The compacted revision that it sets.
    pub(crate) target: i64,
    /// The previous compacted revision; -1 if there was none.
    pub(crate) previous: i64,
    pass: Pass,
    /// Absent if the previous compaction had not finished, or after a restart. As in etcd, no hash
    /// is computed in these cases.
    hasher: Option<KvHasher>,
}

/// Where a compaction continues, and the revisions up to the target that it keeps.
#[derive(Clone, Debug)]
enum Pass {
    /// `kept` has one list for each slice so far.
    Index {
        next: Key,
        kept: Vec<Arc<[Revision]>>,
    },
    /// `kept` is complete and sorted.
    Records {
        next: Revision,
        kept: Arc<Vec<Revision>>,
    },
}

/// The next part of a compaction, with the snapshot that it reads.
pub struct CompactionSlice {
    pub(crate) compaction: Compaction,
    pub(crate) index: KeyIndex,
    pub(crate) records: RecordStore,
    /// Maximum number of records to visit, or of keys in a small index.
    pub(crate) limit: usize,
}

/// What a [`CompactionSlice`] has found.
#[derive(Debug)]
pub struct ScannedSlice {
    /// The compaction after this slice.
    pub(crate) compaction: Compaction,
    /// The keys that lose versions in the index.
    pub(crate) changed_keys: Vec<Key>,
    /// The engine's keys of the records to delete.
    pub(crate) dropped: Vec<Bytes>,
    pub(crate) is_last: bool,
    /// The number of records to delete, divided by the batch limit.
    pub share_of_batch: f64,
    /// The engine's work for these deletions, divided by the work at which a flush is due.
    pub share_of_flush: f64,
}

impl Compaction {
    pub(crate) fn new(target: i64, previous: i64, is_hashed: bool) -> Self {
        Self {
            target,
            previous,
            pass: Pass::Index {
                next: Key::default(),
                kept: Vec::new(),
            },
            hasher: is_hashed.then(|| KvHasher::new(previous)),
        }
    }

    /// Sets a later target, before the first slice.
    pub(crate) fn extend(&mut self, target: i64) {
        self.target = target;
        self.hasher = None;
    }

    /// The hash of the visited records, if one was computed.
    pub(crate) fn hash(self) -> Option<u32> {
        self.hasher.map(KvHasher::finish)
    }
}

impl CompactionSlice {
    /// Finds what to delete. Reads the engine, so it must not run on an async thread.
    pub fn scan(self) -> Result<ScannedSlice, Fatal> {
        let mut slice = ScannedSlice {
            compaction: self.compaction,
            changed_keys: Vec::new(),
            dropped: Vec::new(),
            is_last: false,
            share_of_batch: 0.0,
            share_of_flush: 0.0,
        };
        let keys_min = self.index.len() / INDEX_SLICES_MAX;
        slice.scan_index(&self.index, self.limit.max(keys_min));
        slice.scan_records(&self.records, self.limit)?;
        Ok(slice)
    }
}

impl ScannedSlice {
    fn scan_index(&mut self, index: &KeyIndex, limit: usize) {
        let Compaction { target, pass, .. } = &mut self.compaction;
        let Pass::Index { next, kept } = pass else {
            return;
        };

        let from = next.clone();
        let mut histories = index.histories_from(&from);
        let mut revisions = Vec::new();
        for (key, history) in histories.by_ref().take(limit) {
            if let Some(key_version) = history.kept_by_compaction(*target) {
                revisions.push(key_version.revision());
            }
            if history.is_changed_by_compaction(*target) {
                self.changed_keys.push(key.clone());
            }
        }

        kept.push(revisions.into());
        if let Some((key, _)) = histories.next() {
            *next = key.clone();
            return;
        }

        let mut kept = kept.concat();
        kept.sort_unstable();
        *pass = Pass::Records {
            next: Revision::first(0),
            kept: Arc::new(kept),
        };
    }

    fn scan_records(&mut self, records: &RecordStore, limit: usize) -> Result<(), Fatal> {
        let Compaction {
            target,
            pass,
            hasher,
            ..
        } = &mut self.compaction;
        let Pass::Records { next, kept } = pass else {
            return Ok(());
        };
        let (mut visited, mut bytes, mut dropped_bytes) = (0, 0, 0);

        // `kept_bytes` counts from the last dropped record.
        let (mut kept_bytes, mut rewritten) = (0, 0);
        let rewritten_max = rewritten_bytes_max(records.engine.backend.sizes().in_use);
        self.is_last = true;

        records.scan(*next, *target, &mut |revision, tombstone, record| {
            if visited >= limit || bytes >= SLICE_BYTES_MAX || rewritten >= rewritten_max {
                *next = revision;
                self.is_last = false;
                return Visit::Stop;
            }

            visited += 1;
            bytes += record.bytes().len();

            let is_kept = kept.binary_search(&revision).is_ok();
            if let Some(hasher) = hasher {
                hasher.add(revision, tombstone, record.bytes(), is_kept);
            }
            if is_kept {
                kept_bytes += record.bytes().len();
                return Visit::Continue;
            }

            dropped_bytes += record.bytes().len();
            rewritten += std::mem::take(&mut kept_bytes).min(NEIGHBOUR_BYTES_MAX);
            self.dropped.push(revision.key(tombstone).to_bytes());
            Visit::Continue
        })?;

        let share = |part: usize, whole: usize| part as f64 / whole as f64;
        self.share_of_batch = share(self.dropped.len(), limit);
        self.share_of_flush =
            share(rewritten, rewritten_max) + share(dropped_bytes, DROPPED_BYTES_MAX);
        Ok(())
    }
}
