//! Finds the changes of an interval since a revision, for a watch that is catching up.
//!
//! There are two ways to find them:
//!
//! | way | costs | is good for |
//! |---|---|---|
//! | *seek*: ask the index for the versions of each key, and merge them | the keys of the interval | ten keys, a million revisions behind |
//! | *scan*: read all records in the order of revisions | the writes to any key | a million keys, ten revisions behind |
//!
//! Neither cost is known in advance. So the two ways take steps of similar cost in turn, until one
//! of them is finished. That costs at most about twice as much as the better way. The seek begins,
//! so a watch of a few keys never reads the record of another key.

use std::{cmp::Reverse, collections::BinaryHeap};

use bytes::Bytes;
use catena_api::{EventType, KeyValue};

use super::{
    index::{Key, KeyHistory},
    interval::Interval,
    read_view::ReadView,
    revision::Revision,
    write_txn::KeyChange,
};
use crate::{Fatal, backend::Visit};

/// Maximum number of revisions in one chunk, and so in one response. The value is etcd's.
pub(crate) const CHUNK_REVISIONS_MAX: usize = 1000;

/// Maximum bytes of the changes in one chunk. A single revision may exceed the limit, since its
/// changes stay together. It is above the default size of a fragment, as clients of etcd expect.
const CHUNK_BYTES_MAX: usize = 4 << 20;

/// Keys that one step of the seek visits.
const SEEK_STEP_KEYS: usize = 1024;

/// Records and bytes after which one step of the scan ends.
const SCAN_STEP_RECORDS: usize = 256;
const SCAN_STEP_BYTES: usize = 256 << 10;

/// All changes of an interval from a revision on, until the chunk is full.
pub(crate) struct ChangeChunk {
    /// The changes of each main revision, in ascending order.
    pub(crate) revisions: Vec<(i64, Vec<KeyChange>)>,
    /// Where the search continues. In a finished chunk, this is the start of a main revision.
    pub(crate) next: Revision,
    bytes: usize,
}

impl ChangeChunk {
    /// Whether the changes of this main revision belong in the next chunk.
    fn ends_before(&self, main: i64) -> bool {
        let is_full = self.revisions.len() >= CHUNK_REVISIONS_MAX || self.bytes >= CHUNK_BYTES_MAX;
        is_full && self.revisions.last().is_some_and(|(last, _)| *last < main)
    }

    fn push(&mut self, main: i64, key: Key, is_tombstone: bool, kv: KeyValue) {
        self.bytes += kv.as_encoded().len();
        let kind = if is_tombstone {
            EventType::Delete
        } else {
            EventType::Put
        };
        let change = KeyChange {
            key,
            kind,
            kv,
            lease: 0,
        };

        match self.revisions.last_mut() {
            Some((last, changes)) if *last == main => changes.push(change),
            _ => self.revisions.push((main, vec![change])),
        }
    }
}

impl ReadView<'_> {
    /// The next chunk of changes. `from` must not be below the compacted revision.
    pub(crate) fn changes(&self, interval: &Interval, from: i64) -> Result<ChangeChunk, Fatal> {
        // After the loss of a member, many clients resume a watch of the same interval.
        let start = self
            .cache
            .map_or(from, |cache| cache.skip_quiet(interval, from));
        let mut chunk = ChangeChunk {
            revisions: Vec::new(),
            next: Revision::first(start),
            bytes: 0,
        };

        let mut histories = self.histories(interval).peekable();
        let mut changed_keys = Vec::new();
        let mut has_scanned = false;
        while chunk.next.main <= self.revision && !chunk.ends_before(chunk.next.main) {
            let step = histories.by_ref().take(SEEK_STEP_KEYS);
            changed_keys.extend(step.filter(|(_, history)| history.has_changed_since(start)));
            if histories.peek().is_none() {
                self.merge_versions(&changed_keys, &mut chunk)?;
                break;
            }

            self.scan_step(interval, &mut chunk)?;
            has_scanned = true;
        }

        let first_change = chunk
            .revisions
            .first()
            .map_or(chunk.next.main, |(main, _)| *main);
        if has_scanned
            && first_change > start
            && !self.is_stopped()
            && let Some(cache) = self.cache
        {
            cache.remember_quiet(interval, from..first_change);
        }
        Ok(chunk)
    }

    /// Finishes a chunk with the versions of these keys, in the order of their revisions.
    fn merge_versions(
        &self,
        keys: &[(&Key, &KeyHistory)],
        chunk: &mut ChangeChunk,
    ) -> Result<(), Fatal> {
        let next_version = |position: usize, from: Revision| {
            let (_, history) = keys[position];
            let version = history.first_from(from)?;
            // The writer appends to the same history, but this view lacks the new records.
            let is_visible = version.main <= self.revision;
            is_visible.then_some(Reverse((
                version.revision(),
                version.is_tombstone(),
                position,
            )))
        };
        let mut oldest_first: BinaryHeap<_> = (0..keys.len())
            .filter_map(|position| next_version(position, chunk.next))
            .collect();

        while let Some(Reverse((revision, is_tombstone, position))) = oldest_first.pop() {
            if chunk.ends_before(revision.main) || !self.visit_key() {
                chunk.next = Revision::first(revision.main);
                return Ok(());
            }

            let (key, _) = keys[position];
            let kv = if is_tombstone {
                KeyValue::tombstone(Bytes::copy_from_slice(key))
            } else {
                self.record_at(revision)?
            };
            chunk.push(revision.main, key.clone(), is_tombstone, kv);

            let after = Revision {
                sub: revision.sub + 1,
                ..revision
            };
            oldest_first.extend(next_version(position, after));
        }

        chunk.next = Revision::first(self.revision + 1);
        Ok(())
    }

    /// Continues a chunk with some records. Only those in the interval are copied.
    fn scan_step(&self, interval: &Interval, chunk: &mut ChangeChunk) -> Result<(), Fatal> {
        let mut records = 0;
        let mut bytes = 0;
        let mut next = Revision::first(self.revision + 1);

        self.records.scan(
            chunk.next,
            self.revision,
            &mut |revision, is_tombstone, record| {
                let is_step_done = records >= SCAN_STEP_RECORDS || bytes >= SCAN_STEP_BYTES;
                if is_step_done || chunk.ends_before(revision.main) {
                    next = revision;
                    return Visit::Stop;
                }

                records += 1;
                bytes += record.bytes().len();
                self.count_record(record.bytes());
                if interval.contains(record.key()) {
                    let key = Key::from(record.key());
                    chunk.push(revision.main, key, is_tombstone, record.to_key_value());
                }
                Visit::Continue
            },
        )?;

        chunk.next = next;
        Ok(())
    }
}
