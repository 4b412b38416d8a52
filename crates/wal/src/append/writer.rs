//! The writer: takes queued appends, writes them as one batch, syncs once, and runs their callbacks
//! in order.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use catena_runtime::{File, Runtime};

use super::segment_worker::SegmentWorker;
use crate::{
    Error, OperationTimer, Options, Record,
    log_state::LogState,
    read::EntryPosition,
    record::{self, BatchHeader},
    recovery::Tail,
    segment::{self, LogPosition, Segment, SegmentHeader},
    shared::{Callback, QueuedAppend, Shared},
};

/// Maximum number of bytes that one write takes from the queue. A larger write is no more
/// efficient, and delays the first callback.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// The part of its buffer that the writer keeps between two batches.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// If the last sync took longer, the disk is slow, and appends are left to the writer's own thread.
const FAST_SYNC_MAX: Duration = Duration::from_millis(5);

/// If a segment has less space left, a new one may be needed soon. That takes several syncs, so it
/// is left to the writer's own thread.
const NEARLY_FULL_BYTES: u64 = 1 << 20;

/// While batches are larger on average, they extend the file without preallocated zeros. Zeros would avoid
/// an update of the file's metadata, but cost as much as writing the batch.
const LARGE_BATCH_BYTES: u64 = 8 << 10;

/// About this many of the last batches count for their average size.
const AVERAGED_BATCHES: u64 = 32;

/// Maximum number of callbacks that wait for the sync of a later record. With more, the writer
/// syncs for commit positions alone.
const UNSYNCED_MAX: usize = 1024;

pub(crate) struct Writer {
    runtime: Runtime,
    shared: Arc<Shared>,
    options: Options,
    dir: PathBuf,
    segment_worker: SegmentWorker,
    /// The state of the log after all written records.
    log_state: LogState,
    /// All segments that are not deleted, oldest first. Records are written to the last one.
    segments: Vec<Arc<Segment>>,
    tail: Tail,
    /// Length of the last segment's file, including preallocated zeros.
    allocated: u64,
    /// Everything before this offset of the last segment is durable.
    watermark: u64,
    /// Sequence numbers and callbacks of appends that are written, but not synced.
    unsynced: Vec<(u64, Callback)>,
    buffer: Vec<u8>,
    index_updates: Vec<IndexUpdate>,
    /// The last segment has no records yet.
    segment_is_empty: bool,
    /// The moving average of the sizes of batches.
    average_bytes: u64,
    /// Times each batch, from its write to the end of its sync.
    pub(crate) timer: OperationTimer,
    /// The lock file. It stays locked until the last write is done.
    lock: Arc<dyn File>,
}

/// Change of the index for a written record.
enum IndexUpdate {
    Append(EntryPosition),
    Apply(Record),
}

/// Appends that are written together.
#[derive(Default)]
struct Batch {
    records: Vec<Record>,
    callbacks: Vec<(u64, Callback)>,
    /// Upper bound of the records' length in the file.
    bytes: usize,
    permits: usize,
    needs_sync: bool,
    has_purge: bool,
}

impl Batch {
    fn new(appends: Vec<QueuedAppend>) -> Self {
        let mut batch = Self::default();
        for append in appends {
            batch.needs_sync |= append.records.is_empty();
            for record in &append.records {
                batch.needs_sync |= record.needs_sync();
                batch.has_purge |= matches!(record, Record::Purge { .. });
            }
            batch.records.extend(append.records);
            batch.callbacks.push((append.sequence, append.callback));
            batch.bytes += append.bytes;
            batch.permits += append.permits;
        }
        batch
    }
}

impl Writer {
    pub(crate) fn new(
        runtime: &Runtime,
        shared: Arc<Shared>,
        dir: PathBuf,
        options: Options,
        (segments, tail, lock): (Vec<Arc<Segment>>, Tail, Arc<dyn File>),
    ) -> Result<Self, Error> {
        let last = segments.last().expect("a log has a segment");
        let allocated = last.file.len().map_err(Error::io("read", &last.path))?;
        let log_state = shared.state.lock().log_state.clone();
        let mut writer = Self {
            segment_worker: SegmentWorker::start(runtime, &dir, options.segment_bytes),
            runtime: runtime.clone(),
            log_state,
            shared,
            options,
            dir,
            segments,
            allocated,
            watermark: tail.end.offset,
            tail,
            unsynced: Vec::new(),
            buffer: Vec::new(),
            index_updates: Vec::new(),
            segment_is_empty: false,
            average_bytes: 0,
            timer: OperationTimer::new(runtime.clock.clone()),
            lock,
        };

        writer.delete_purged();
        Ok(writer)
    }

    /// Whether the next write is expected to be fast.
    pub(crate) fn is_fast(&self) -> bool {
        let end = self.tail.end.offset + NEARLY_FULL_BYTES;
        !self.shared.has_slow_syncs.load(Ordering::Relaxed) && end <= self.options.segment_bytes
    }

    /// Writes all queued appends.
    pub(crate) async fn write_queued(&mut self) -> Result<(), Error> {
        let timer = self.timer.clone();
        while let Some(appends) = self.shared.take_queued(BATCH_BYTES_MAX) {
            let _writing = timer.begin();
            self.write_batch(appends).await?;
        }
        Ok(())
    }

    /// Ends the log. The queue is empty at this point.
    pub(crate) async fn close(mut self) {
        match self.write_final_watermark().await {
            Ok(()) => self.release(Error::Closed).await,
            Err(error) => self.fail(error).await,
        }
    }

    async fn write_batch(&mut self, appends: Vec<QueuedAppend>) -> Result<(), Error> {
        let mut batch = Batch::new(appends);
        let written = self.write_records(&mut batch).await;
        self.unsynced.append(&mut batch.callbacks);
        let bytes = written?;
        if batch.needs_sync || self.unsynced.len() > UNSYNCED_MAX {
            self.sync(bytes).await?;
        }
        if batch.has_purge {
            self.delete_purged();
        }
        Ok(())
    }

    /// Writes the records of a batch, if there are any. Returns the number of bytes.
    async fn write_records(&mut self, batch: &mut Batch) -> Result<usize, Error> {
        if !batch.records.is_empty() {
            let bytes = batch.bytes + record::BATCH_HEADER_BYTES;
            self.average_bytes =
                (self.average_bytes * (AVERAGED_BATCHES - 1) + bytes as u64) / AVERAGED_BATCHES;
            self.ensure_space(bytes as u64).await?;
            let end = self.encode(std::mem::take(&mut batch.records));
            self.write_buffer(end)?;
        }

        let written = batch.callbacks.last().map_or(0, |(sequence, _)| *sequence);
        let segment = self.segment().clone();
        self.shared.mark_written(written, batch.permits, |index| {
            for change in self.index_updates.drain(..) {
                match change {
                    IndexUpdate::Append(position) => index.push(&segment, position),
                    IndexUpdate::Apply(record) => index.apply(&record),
                }
            }
        });

        let bytes = self.buffer.len();
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_BYTES_MAX);
        Ok(bytes)
    }

    /// Whether a batch of this size is written without preallocating zeros.
    fn is_large(&self, bytes: u64) -> bool {
        self.average_bytes >= LARGE_BATCH_BYTES || bytes >= self.options.segment_bytes / 8
    }

    /// Encodes a batch into the buffer, with its header first. Returns the position after it.
    fn encode(&mut self, records: Vec<Record>) -> LogPosition {
        let start = self.tail.end;
        let batch_header = BatchHeader {
            offset: start.offset,
            watermark: self.watermark,
        };
        let mut prev_crc = batch_header.encode(&mut self.buffer, start.prev_crc, self.tail.salt);
        for record in records {
            let offset = start.offset + self.buffer.len() as u64;
            let next = record::encode(&mut self.buffer, prev_crc, &record);
            let applied = self.log_state.apply(&record);
            debug_assert!(
                applied.is_ok(),
                "appends are checked before they are queued"
            );

            match record {
                Record::Entry { index, .. } => {
                    self.index_updates.push(IndexUpdate::Append(EntryPosition {
                        index,
                        offset,
                        end: start.offset + self.buffer.len() as u64,
                        prev_crc,
                    }))
                }
                Record::Truncate { .. } | Record::Purge { .. } => {
                    self.index_updates.push(IndexUpdate::Apply(record));
                }
                Record::Vote(_) | Record::Commit(_) => {}
            }
            prev_crc = next;
        }

        self.tail.uncovered = true;
        LogPosition {
            offset: start.offset + self.buffer.len() as u64,
            prev_crc,
        }
    }

    /// Writes the buffer at the end of the log. `end` is the position after it.
    fn write_buffer(&mut self, end: LogPosition) -> Result<(), Error> {
        let segment = self.segment();
        let (file, path) = (&segment.file, &segment.path);
        let mut allocated = self.allocated.max(end.offset);
        if end.offset > self.allocated && !self.is_large(self.buffer.len() as u64) {
            let step = self.options.growth_bytes();
            let wanted = self.options.segment_bytes.min(end.offset + step);
            allocated = wanted.max(end.offset);
            file.allocate(allocated)
                .map_err(Error::io("allocate", path))?;
        }

        file.write_all_at(&self.buffer, self.tail.end.offset)
            .map_err(Error::io("write", path))?;
        self.allocated = allocated;
        self.tail.end = end;
        self.segment_is_empty = false;
        Ok(())
    }

    /// Makes everything written durable, and runs the waiting callbacks.
    async fn sync(&mut self, bytes: usize) -> Result<(), Error> {
        if self.watermark < self.tail.end.offset {
            self.runtime.disk.sync_delay().await;
            let began = self.runtime.clock.now();
            let segment = self.segment();
            segment
                .file
                .sync()
                .map_err(Error::io("sync", &segment.path))?;
            self.watermark = self.tail.end.offset;
            let took = self.runtime.clock.now().saturating_sub(began);
            self.shared
                .has_slow_syncs
                .store(took > FAST_SYNC_MAX, Ordering::Relaxed);
            if let Some(observer) = &self.options.observer {
                observer.synced(took, bytes);
            }
        }

        if let Some((durable, _)) = self.unsynced.last() {
            self.shared.state.lock().durable = *durable;
        }

        for (_, callback) in self.unsynced.drain(..) {
            callback(Ok(()));
        }
        Ok(())
    }

    /// Starts a new segment if `bytes` more do not fit into the current one.
    async fn ensure_space(&mut self, bytes: u64) -> Result<(), Error> {
        let end = self.tail.end.offset;
        if end + bytes > self.options.segment_bytes / 2 && !self.is_large(bytes) {
            self.segment_worker.preallocate_next();
        }
        if end + bytes <= self.options.segment_bytes || self.segment_is_empty {
            return Ok(());
        }
        self.sync(0).await?;
        self.runtime.disk.sync_delay().await;
        self.rotate()?;
        self.delete_purged();
        Ok(())
    }

    fn rotate(&mut self) -> Result<(), Error> {
        let disk = &*self.runtime.disk;
        let (file, name) = match self.segment_worker.take_preallocated() {
            Some(file) => (file, segment::PREALLOCATED_NAME),
            None => {
                let path = self.dir.join(segment::NEW_NAME);
                (segment::create(disk, &path)?, segment::NEW_NAME)
            }
        };

        let header = SegmentHeader {
            sequence: self.segment().sequence + 1,
            salt: segment::generate_salt(&*self.runtime.random),
            previous_end: self.tail.end,
            log_state: self.log_state.clone(),
        };

        let from = self.dir.join(name);
        let (segment, start) = header.publish(disk, &self.dir, file, &from)?;
        self.allocated = segment
            .file
            .len()
            .map_err(Error::io("read", &segment.path))?;
        self.segments.push(segment);
        self.watermark = start.offset;
        self.segment_is_empty = true;

        self.tail = Tail {
            end: start,
            salt: header.salt,
            uncovered: false,
        };
        Ok(())
    }

    fn segment(&self) -> &Arc<Segment> {
        self.segments.last().expect("a log has a segment")
    }

    /// Deletes the segments before the one with the oldest remaining entry. The purge must be
    /// durable.
    fn delete_purged(&mut self) {
        let newest = self.segment().sequence;
        let oldest = self.shared.state.lock().index.oldest_segment();
        let keep_from = oldest.unwrap_or(newest);
        let purged = self
            .segments
            .partition_point(|segment| segment.sequence < keep_from);
        if purged > 0 {
            let purged = self.segments.drain(..purged);
            self.segment_worker
                .delete(purged.map(|segment| segment.path.clone()).collect());
        }
    }

    /// Writes a last batch header. Its watermark covers the last records, so later damage to them
    /// is detected.
    async fn write_final_watermark(&mut self) -> Result<(), Error> {
        self.sync(0).await?;
        if self.tail.uncovered {
            let end = self.encode(Vec::new());
            self.write_buffer(end)?;
            self.sync(0).await?;
        }
        Ok(())
    }

    /// Ends the log with an error, which all waiting and queued appends get.
    pub(crate) async fn fail(mut self, error: Error) {
        let queued = self.shared.mark_failed(error.clone());
        let unsynced = self.unsynced.drain(..).map(|(_, callback)| callback);
        for callback in unsynced.chain(queued) {
            callback(Err(error.clone()));
        }
        self.release(error).await;
    }

    /// Releases the directory, and then reports the end.
    async fn release(self, reason: Error) {
        self.segment_worker.stop().await;
        drop(self.lock);
        self.shared.mark_ended(reason);
    }
}
