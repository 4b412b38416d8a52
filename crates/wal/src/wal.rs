//! [`Wal`], the handle of an open log.

use std::{
    future::Future,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::Runtime;
use tokio::sync::oneshot;

use crate::{
    Error, OperationTimer, Record,
    append::{SharedWriter, Writer},
    read::{Cache, ReadBuffer},
    recovery,
    shared::Shared,
};

/// Bytes by which a segment grows if it was not preallocated. Few enough to be zeroed without
/// delaying the write.
const GROWTH_BYTES: u64 = 4 << 20;

/// Queued appends after which commit positions wake the writer.
const COMMIT_POSITIONS_QUEUED_MAX: usize = 64;

/// Memory that a queued record takes besides its content, so that many small records are bounded,
/// too.
const RECORD_OVERHEAD_BYTES: usize = 64;

/// Receives measurements from the writer. It is called on the writer's thread, so it must return
/// quickly.
pub trait Observer: Send + Sync + 'static {
    /// A sync took `took`, after `bytes` bytes were written.
    fn synced(&self, took: Duration, bytes: usize);
}

/// Settings of a log.
#[derive(Clone)]
pub struct Options {
    /// Size of a segment. A larger batch gets a segment of its own size.
    pub segment_bytes: u64,
    /// Memory for recent entries. Entries that are not written yet are kept in addition.
    pub cache_bytes: usize,
    /// Memory for records that wait to be written. If it is full, [`Wal::append`] waits.
    pub queue_bytes: usize,
    /// Receives a measurement of each sync.
    pub observer: Option<Arc<dyn Observer>>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            cache_bytes: 16 << 20,
            queue_bytes: 32 << 20,
            observer: None,
        }
    }
}

impl Options {
    pub(crate) fn growth_bytes(&self) -> u64 {
        self.segment_bytes.min(GROWTH_BYTES)
    }
}

/// What [`Wal::open`] found in the directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoverySummary {
    /// The last vote.
    pub vote: Option<Bytes>,
    /// The last durable commit position.
    pub commit: Option<Bytes>,
    /// The last purge: the last purged index, and the caller's description of that entry.
    pub purge: Option<(u64, Bytes)>,
    /// Index of the first entry.
    pub first: Option<u64>,
    /// Index of the last entry.
    pub last: Option<u64>,
    /// The torn tail that was truncated.
    pub torn: Option<TornTail>,
    /// Number of segments read.
    pub segments: usize,
}

/// The remains of a write that a crash interrupted. No caller was told that it is durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The segment.
    pub path: PathBuf,
    /// Offset at which the segment was truncated.
    pub offset: u64,
    /// Bytes from there to the end of the file, including preallocated zeros.
    pub bytes: u64,
}

/// A handle of an open log. It is cheap to clone. The log closes with [`close`](Self::close), or
/// when the last handle is dropped.
#[derive(Clone)]
pub struct Wal {
    shared: Arc<Shared>,
    writer: Arc<SharedWriter>,
    write_timer: OperationTimer,
    _close_on_drop: Arc<CloseOnDrop>,
}

/// Shared by all handles: closes the log when the last one is dropped.
struct CloseOnDrop(Arc<Shared>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Wal {
    /// Opens the log in `dir`, or creates one there, and starts its writer. A torn tail is
    /// truncated. Fails with [`Error::Damaged`] if durable records are damaged, and with
    /// [`Error::Locked`] if the directory is in use. Blocks in disk calls.
    pub fn open(
        runtime: &Runtime,
        dir: &Path,
        options: Options,
    ) -> Result<(Self, RecoverySummary), Error> {
        let recovered = recovery::open(runtime, dir, &options)?;
        let log_state = &recovered.log_state;
        let summary = RecoverySummary {
            vote: log_state.vote.clone(),
            commit: log_state.commit.clone(),
            purge: log_state.purge.clone(),
            first: log_state.bounds.map(|(first, _)| first),
            last: log_state.bounds.map(|(_, last)| last),
            torn: recovered.torn.clone(),
            segments: recovered.segments.len(),
        };

        let next = summary.last.map_or(0, |last| last.saturating_add(1));
        let cache = Cache::new(next, options.cache_bytes);
        let shared = Shared::new(
            recovered.log_state,
            recovered.index,
            cache,
            options.queue_bytes,
        );
        let shared = Arc::new(shared);

        let files = (recovered.segments, recovered.tail, recovered.lock);
        let writer = Writer::new(runtime, shared.clone(), dir.to_owned(), options, files)?;
        let write_timer = writer.timer.clone();
        let writer = Arc::new(SharedWriter::new(writer));
        let (thread_writer, thread_shared) = (writer.clone(), shared.clone());
        let run = async move { thread_writer.run(&thread_shared).await };
        runtime.tasks.spawn_thread("wal-writer", Box::pin(run));

        let close_on_drop = Arc::new(CloseOnDrop(shared.clone()));
        let wal = Self {
            shared,
            writer,
            write_timer,
            _close_on_drop: close_on_drop,
        };
        Ok((wal, summary))
    }

    /// Appends records, either all or none. When this returns, every handle can read them. The
    /// writer calls `done` exactly once: when the records are durable, or with the error that ended
    /// the log. The callbacks run in the order of the appends. If this returns an error, nothing
    /// was appended and `done` is never called. Waits, without blocking the thread, while the queue
    /// is full ([`Options::queue_bytes`]).
    ///
    /// Commit positions alone do not wake the writer. They are written with the next record, when
    /// many appends are queued or the queue is full, or when the log closes.
    pub async fn append(
        &self,
        records: Vec<Record>,
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<(), Error> {
        let needs_sync = records.is_empty() || records.iter().any(Record::needs_sync);
        let queued = self.enqueue(records, done).await?;
        // An append that waits for space holds all that was free, so this is 0 then as well.
        let is_full = self.shared.queue_room.available_permits() == 0;
        if needs_sync || is_full || queued > COMMIT_POSITIONS_QUEUED_MAX {
            self.shared.wake();
        }
        Ok(())
    }

    /// Like [`append`](Self::append), but writes and syncs on the calling thread if the writer is
    /// idle and the disk is fast. In that case, `done` is called before this returns. Blocks in
    /// disk calls, so it is meant for callers that have nothing else to do until the records are
    /// durable. The future must not be dropped before it completes.
    pub async fn append_inline(
        &self,
        records: Vec<Record>,
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<(), Error> {
        self.enqueue(records, done).await?;
        if !self.writer.try_write_inline().await {
            self.shared.wake();
        }
        Ok(())
    }

    /// Adds records to the queue, and returns the number of queued appends.
    async fn enqueue(
        &self,
        records: Vec<Record>,
        done: impl FnOnce(Result<(), Error>) + Send + 'static,
    ) -> Result<usize, Error> {
        for record in &records {
            record.validate()?;
        }

        let cost = |record: &Record| record.encoded_len() + RECORD_OVERHEAD_BYTES;
        let bytes: usize = records.iter().map(cost).sum();
        let count = bytes.min(self.shared.queue_bytes);
        let permits = self.shared.acquire_room(count as u32).await;
        let mut state = self.shared.state.lock();
        state.ensure_open()?;

        let Ok(permits) = permits else {
            return Err(Error::Closed);
        };

        state.enqueue(records, (bytes, count), Box::new(done))?;
        permits.forget();
        Ok(state.queue_len())
    }

    /// Appends records and waits until they are durable.
    pub async fn write(&self, records: Vec<Record>) -> Result<(), Error> {
        let (done, answer) = oneshot::channel();
        self.append(records, |result| {
            // This fails if the caller no longer waits for the result.
            let _gone = done.send(result);
        })
        .await?;
        answer.await.unwrap_or(Err(Error::Closed))
    }

    /// Waits until everything that was appended before this call is durable.
    pub async fn sync(&self) -> Result<(), Error> {
        {
            let state = self.shared.state.lock();
            state.ensure_open()?;
            if state.durable == state.appended {
                return Ok(());
            }
        }
        self.write(Vec::new()).await
    }

    /// Reads the entries from `from` up to, but not including, `to`. Returns as many consecutive
    /// entries as fit into `bytes_max`, but at least one if there is any. Blocks in disk calls,
    /// unless [`Self::is_cached`].
    pub fn read(&self, from: u64, to: u64, bytes_max: usize) -> Result<Vec<(u64, Bytes)>, Error> {
        let blocks = {
            let state = self.shared.state.lock();
            let Some((first, last)) = state.log_state.bounds else {
                return Ok(Vec::new());
            };
            let (from, to) = (from.max(first), to.min(last.saturating_add(1)));
            if from >= state.cache.first() {
                let mut buffer = ReadBuffer::new(from, to, bytes_max);
                state.cache.read(from, &mut buffer);
                return Ok(buffer.into_entries());
            }
            let to = to.min(state.cache.first());
            (from, to, state.index.blocks(from, to, bytes_max))
        };

        let (from, to, blocks) = blocks;
        let mut buffer = ReadBuffer::new(from, to, bytes_max);
        for block in blocks {
            if buffer.is_full() {
                break;
            }
            block.read(&mut buffer)?;
        }
        Ok(buffer.into_entries())
    }

    /// Whether [`Self::read`] finds all entries from `from` on in memory.
    pub fn is_cached(&self, from: u64) -> bool {
        from >= self.shared.state.lock().cache.first()
    }

    /// Says that the entries before `index` will probably not be read again. The next write drops them from
    /// memory.
    pub fn release_before(&self, index: u64) {
        self.shared.state.lock().cache.needed_from = index;
    }

    /// Indexes of the first and the last entry.
    pub fn bounds(&self) -> (Option<u64>, Option<u64>) {
        let bounds = self.shared.state.lock().log_state.bounds;
        (bounds.map(|(first, _)| first), bounds.map(|(_, last)| last))
    }

    /// The last purge: the last purged index, and the caller's description of that entry.
    pub fn purged(&self) -> Option<(u64, Bytes)> {
        self.shared.state.lock().log_state.purge.clone()
    }

    /// The last vote, which may not be durable yet.
    pub fn vote(&self) -> Option<Bytes> {
        self.shared.state.lock().log_state.vote.clone()
    }

    /// The last commit position, which may not be durable yet.
    pub fn commit(&self) -> Option<Bytes> {
        self.shared.state.lock().log_state.commit.clone()
    }

    /// The durations of writes, including their syncs.
    pub fn write_timer(&self) -> &OperationTimer {
        &self.write_timer
    }

    /// Whether the last sync took more than a few milliseconds.
    pub fn has_slow_syncs(&self) -> bool {
        self.shared.has_slow_syncs.load(Ordering::Relaxed)
    }

    /// The error that ended the log, if it has failed.
    pub fn failure(&self) -> Option<Error> {
        let open = self.shared.state.lock().ensure_open();
        open.err().filter(|error| !matches!(error, Error::Closed))
    }

    /// Completes with the error that ended the log. Never completes if the log is closed without an
    /// error.
    pub fn failed(&self) -> impl Future<Output = Error> + Send + 'static {
        let mut ended = self.shared.ended.subscribe();
        async move {
            let failed = |ended: &Option<Error>| {
                ended
                    .as_ref()
                    .is_some_and(|error| !matches!(error, Error::Closed))
            };
            let error = ended
                .wait_for(failed)
                .await
                .ok()
                .and_then(|error| error.clone());

            match error {
                Some(error) => error,
                None => std::future::pending().await,
            }
        }
    }

    /// Rejects new records, writes those in the queue, and waits until the writer has ended.
    pub async fn close(self) {
        let mut ended = self.shared.ended.subscribe();
        self.shared.close();
        // An error means that the writer has already ended.
        let _gone = ended.wait_for(Option::is_some).await;
    }
}
