//! Rebuilds the key index from the records in the storage engine.
//!
//! The index and the lease attachments are built in the order of revisions, which is the order of
//! the records. Most of the time is spent on reading the engine. So if there are many records,
//! several threads read chunks ahead in turn, and one thread adds the chunks to the index in order.

use std::{
    sync::mpsc::{Receiver, sync_channel},
    thread,
};

use catena_api::KeyValueHead;

use crate::{
    Fatal,
    backend::{Bucket, View, Visit},
    lease::Attachments,
    mvcc::{IndexBuilder, KeyIndex, KeyVersion, Revision},
};

/// Minimum number of main revisions in a chunk.
const CHUNK_REVISIONS_MIN: i64 = 1 << 14;

/// Maximum number of chunks, for any revision that a file may contain.
const CHUNKS_MAX: i64 = 1 << 12;

/// Minimum number of chunks for which threads are started.
const PARALLEL_CHUNKS_MIN: i64 = 2;

/// Maximum number of threads. With more, the thread that builds the index is the bottleneck.
const THREADS_MAX: usize = 4;

/// The rebuilt index, and what else follows from the records.
pub(crate) struct RestoredIndex {
    pub(crate) index: KeyIndex,
    /// Main revision of the last record; 0 if there is none.
    pub(crate) last_revision: i64,
    /// The lease of each live key that has one.
    pub(crate) attachments: Attachments,
}

/// Rebuilds the index from all records.
pub(crate) fn restore_index(view: &dyn View) -> Result<RestoredIndex, Fatal> {
    let chunks = ChunkLayout::up_to(newest_revision(view)?);
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let threads = match chunks.count {
        PARALLEL_CHUNKS_MIN.. => cores.min(THREADS_MAX),
        _ => 1,
    };
    restore_index_with(view, chunks, threads)
}

fn restore_index_with(
    view: &dyn View,
    chunks: ChunkLayout,
    threads: usize,
) -> Result<RestoredIndex, Fatal> {
    let mut restorer = IndexRestorer::default();
    if threads > 1 {
        restorer.read_in_parallel(view, chunks, threads)?;
    } else {
        for number in 0..chunks.count {
            restorer.add_chunk(Chunk::read(view, chunks, number)?);
        }
    }
    Ok(restorer.finish())
}

/// The greatest main revision of a record, or 0. Negative revisions, which no store writes, are
/// ignored here.
fn newest_revision(view: &dyn View) -> Result<i64, Fatal> {
    let positive_to = [0x80];
    let (mut low, mut high) = (0, i64::MAX);
    while low + 1 < high {
        let middle = low.midpoint(high);
        let from = Revision::first(middle).key(false);
        let mut found = false;
        view.scan(Bucket::Key, &from, Some(&positive_to), &mut |_, _| {
            found = true;
            Visit::Stop
        })?;
        match found {
            true => low = middle,
            false => high = middle,
        }
    }
    Ok(low)
}

/// Division of the records into chunks of equal revision ranges.
#[derive(Clone, Copy, Debug)]
struct ChunkLayout {
    count: i64,
    /// Number of main revisions in each chunk.
    revisions: i64,
}

impl ChunkLayout {
    fn up_to(newest_revision: i64) -> Self {
        let revisions = CHUNK_REVISIONS_MIN.max(newest_revision / CHUNKS_MAX + 1);
        Self {
            count: newest_revision / revisions + 1,
            revisions,
        }
    }

    /// The first record key of a chunk.
    fn start(self, number: i64) -> Vec<u8> {
        match number {
            0 => Vec::new(),
            _ => Revision::first(number * self.revisions).key(false).to_vec(),
        }
    }

    /// The record key at which a chunk ends; `None` for the last chunk.
    fn end(self, number: i64) -> Option<Vec<u8>> {
        (number + 1 < self.count).then(|| self.start(number + 1))
    }
}

/// The records of a chunk without their values.
#[derive(Default)]
struct Chunk {
    /// The keys of all records, concatenated.
    keys: Vec<u8>,
    summaries: Vec<RecordSummary>,
    /// Main revision of the last record, including empty records; `None` if the chunk has no
    /// records.
    last_revision: Option<i64>,
}

struct RecordSummary {
    /// End of its key in `Chunk::keys`.
    end: usize,
    key_version: KeyVersion,
    lease: i64,
}

impl Chunk {
    fn read(view: &dyn View, chunks: ChunkLayout, number: i64) -> Result<Self, Fatal> {
        let mut chunk = Self::default();
        let mut error = None;
        view.scan(
            Bucket::Key,
            &chunks.start(number),
            chunks.end(number).as_deref(),
            &mut |key, value| match chunk.add_record(key, value) {
                Some(()) => Visit::Continue,
                None => {
                    error = Some(Fatal::key(Bucket::Key, key));
                    Visit::Stop
                }
            },
        )?;
        error.map_or(Ok(chunk), Err)
    }

    /// Adds a record. Returns `None` if its key is malformed.
    fn add_record(&mut self, record_key: &[u8], value: &[u8]) -> Option<()> {
        let (revision, tombstone) = Revision::parse(record_key)?;
        self.last_revision = Some(revision.main);

        let pair = KeyValueHead::of(value);
        // An empty record only raises the revision. A restored snapshot of etcd may contain one.
        if pair.key.is_empty() {
            return Some(());
        }

        self.keys.extend_from_slice(pair.key);
        self.summaries.push(RecordSummary {
            end: self.keys.len(),
            key_version: KeyVersion {
                main: revision.main,
                create: if tombstone { 0 } else { pair.create_revision },
                version: if tombstone { 0 } else { pair.version },
                sub: u32::try_from(revision.sub).ok()?,
            },
            lease: pair.lease,
        });
        Some(())
    }
}

/// The state of the rebuild.
#[derive(Default)]
pub(super) struct IndexRestorer {
    index: IndexBuilder,
    last_revision: i64,
    attachments: Attachments,
}

impl IndexRestorer {
    /// Adds one record. Records must come in the order of their keys.
    pub(super) fn add_record(&mut self, record_key: &[u8], value: &[u8]) -> Result<(), Fatal> {
        let mut chunk = Chunk::default();
        chunk
            .add_record(record_key, value)
            .ok_or_else(|| Fatal::key(Bucket::Key, record_key))?;
        self.add_chunk(chunk);
        Ok(())
    }

    pub(super) fn finish(self) -> RestoredIndex {
        RestoredIndex {
            index: self.index.build(),
            last_revision: self.last_revision,
            attachments: self.attachments,
        }
    }

    fn add_chunk(&mut self, chunk: Chunk) {
        let mut start = 0;
        for summary in &chunk.summaries {
            let key = &chunk.keys[start..summary.end];
            start = summary.end;
            self.index.add(key, summary.key_version);
            match summary.lease {
                0 if self.attachments.is_empty() => {}
                0 => drop(self.attachments.remove(key)),
                lease => drop(
                    self.index
                        .note_lease(key)
                        .map(|key| self.attachments.insert(key, lease)),
                ),
            }
        }
        self.last_revision = chunk.last_revision.unwrap_or(self.last_revision);
    }

    /// Adds chunks that several threads read. With `n` threads, each reads every `n`-th chunk.
    fn read_in_parallel(
        &mut self,
        view: &dyn View,
        chunks: ChunkLayout,
        threads: usize,
    ) -> Result<(), Fatal> {
        thread::scope(|scope| {
            let receivers: Vec<Receiver<Result<Chunk, Fatal>>> = (0..threads)
                .map(|thread| {
                    // Each thread reads one chunk ahead. More would only use memory.
                    let (sender, receiver) = sync_channel(1);
                    scope.spawn(move || {
                        for number in (0..chunks.count).skip(thread).step_by(threads) {
                            let read = Chunk::read(view, chunks, number);
                            if sender.send(read).is_err() {
                                break;
                            }
                        }
                    });
                    receiver
                })
                .collect();

            let in_turn = receivers.iter().cycle().take(chunks.count as usize);
            // If a sender is dropped early, its thread has panicked, and `scope` propagates the
            // panic.
            for chunk in in_turn.map_while(|receiver| receiver.recv().ok()) {
                self.add_chunk(chunk?);
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use catena_api::{KeyValue, KeyValueView};
    use proptest::prelude::*;

    use super::*;

    /// An engine that contains only records of keys.
    #[derive(Debug, Default)]
    struct Records(BTreeMap<Bytes, Bytes>);

    impl View for Records {
        fn get(&self, _: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
            Ok(self.0.get(key).cloned())
        }

        fn scan(
            &self,
            _: Bucket,
            from: &[u8],
            to: Option<&[u8]>,
            visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
        ) -> Result<(), Fatal> {
            let behind = self.0.range(Bytes::copy_from_slice(from)..);
            let wanted = behind.take_while(|(key, _)| to.is_none_or(|to| &key[..] < to));
            for (key, value) in wanted {
                if visit(key, value) == Visit::Stop {
                    break;
                }
            }
            Ok(())
        }
    }

    impl Records {
        fn add(&mut self, revision: Revision, key: &'static str, lease: i64) {
            let value = KeyValueView {
                key: key.into(),
                create_revision: revision.main,
                mod_revision: revision.main,
                version: 1,
                lease,
                ..KeyValueView::default()
            };
            let value = value.encode().as_encoded().clone();
            self.0.insert(revision.key(false).to_bytes(), value);
        }

        fn delete(&mut self, revision: Revision, key: &'static str) {
            let value = KeyValue::tombstone(key.into()).as_encoded().clone();
            self.0.insert(revision.key(true).to_bytes(), value);
        }
    }

    const KEYS: [&str; 4] = ["a", "b", "c", "d"];

    fn records() -> impl Strategy<Value = Records> {
        let change = (0..6_i64, 0..KEYS.len(), 0..8_i64);
        prop::collection::vec(change, 0..60).prop_map(|changes| {
            let mut records = Records::default();
            let mut at = Revision { main: 1, sub: 0 };
            for (step, key, kind) in changes {
                at = match step {
                    0 => Revision {
                        sub: at.sub + 1,
                        ..at
                    },
                    _ => Revision::first(at.main + step),
                };

                match kind {
                    0 => records.delete(at, KEYS[key]),
                    // An empty record.
                    1 => drop(records.0.insert(at.key(false).to_bytes(), Bytes::new())),
                    lease => records.add(at, KEYS[key], lease % 4),
                }
            }
            records
        })
    }

    /// Everything that can be read from the rebuilt index.
    fn contents(restored: &RestoredIndex) -> impl PartialEq + std::fmt::Debug + use<> {
        let histories = KEYS.map(|key| {
            let history = restored.index.history(key.as_bytes())?;
            let versions: Vec<_> = (0..=restored.last_revision)
                .map(|main| history.at(main))
                .collect();
            Some(versions)
        });
        let leases = KEYS.map(|key| restored.attachments.get(key.as_bytes()).copied());
        (restored.last_revision, histories, leases)
    }

    proptest! {
        #[test]
        fn chunks_and_threads_make_no_difference(records in records(), revisions in 1..9_i64) {
            let newest_revision = newest_revision(&records).unwrap();
            let whole = ChunkLayout { count: 1, revisions: i64::MAX };
            let expected = contents(&restore_index_with(&records, whole, 1).unwrap());
            let chunks = ChunkLayout { count: newest_revision / revisions + 1, revisions };
            for threads in [1, 2, 3] {
                let restored = restore_index_with(&records, chunks, threads).unwrap();
                prop_assert_eq!(&contents(&restored), &expected, "{} threads", threads);
            }
        }
    }

    #[test]
    fn newest_revision_is_found() {
        for main in [1, 2, 3, 1000, 1 << 40, i64::MAX - 1] {
            let mut records = Records::default();
            assert_eq!(newest_revision(&records).unwrap(), 0);
            records.add(Revision { main: 1, sub: 0 }, "a", 0);
            records.add(Revision { main, sub: 7 }, "b", 0);
            assert_eq!(newest_revision(&records).unwrap(), main);
        }
    }

    #[test]
    fn extreme_revisions_do_not_slow_down_the_restore() {
        for main in [i64::MAX, i64::MAX - 1, -1, i64::MIN] {
            let mut records = Records::default();
            records.add(Revision::first(2), "a", 3);
            records.add(Revision::first(main), "b", 0);
            let restored = restore_index(&records).unwrap();
            assert_eq!(restored.last_revision, main);
            assert!(restored.index.history(b"a").is_some());
            assert!(restored.index.history(b"b").is_some());
        }
    }

    #[test]
    fn first_malformed_record_is_reported_with_any_number_of_threads() {
        let mut records = Records::default();
        for main in 1..100 {
            records.add(Revision::first(main), "a", 0);
        }

        for main in [40_i64, 70, 90] {
            let key = [&main.to_be_bytes()[..], b"?"].concat();
            records.0.insert(key.into(), Bytes::new());
        }

        let chunks = ChunkLayout {
            count: 20,
            revisions: 5,
        };
        let expected = Fatal::key(Bucket::Key, &[&40_i64.to_be_bytes()[..], b"?"].concat());
        for threads in [1, 2, 3] {
            let error = restore_index_with(&records, chunks, threads).err().unwrap();
            assert_eq!(error.to_string(), expected.to_string());
        }
    }
}
