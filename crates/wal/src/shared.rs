//! State that is shared between the handles of a log and its writer.

use catena_runtime::watch;
use std::{collections::VecDeque, future::poll_fn, pin::pin, sync::atomic::AtomicBool};

use parking_lot::Mutex;
use tokio::sync::{AcquireError, Notify, Semaphore, SemaphorePermit};

use crate::{
    Error, Record,
    log_state::LogState,
    read::{Cache, Index},
};

pub(crate) type Callback = Box<dyn FnOnce(Result<(), Error>) + Send>;

/// An append that waits for the writer. Without records, it only waits for those before it.
pub(crate) struct QueuedAppend {
    pub(crate) sequence: u64,
    pub(crate) records: Vec<Record>,
    /// Upper bound of the records' length in a file.
    pub(crate) bytes: usize,
    /// Part of the queue's capacity that it takes.
    pub(crate) permits: usize,
    pub(crate) callback: Callback,
}

/// The mutable part. The index only covers written entries; the cache holds all later ones.
pub(crate) struct State {
    pub(crate) log_state: LogState,
    pub(crate) index: Index,
    /// Sequence number of the last durable append.
    pub(crate) durable: u64,
    pub(crate) cache: Cache,
    queue: VecDeque<QueuedAppend>,
    /// Sequence number of the last append.
    pub(crate) appended: u64,
    closing: bool,
    failed: Option<Error>,
}

pub(crate) struct Shared {
    pub(crate) state: Mutex<State>,
    wake: Notify,
    /// Free capacity of the queue, in bytes.
    pub(crate) queue_room: Semaphore,
    /// Capacity of the queue, in bytes.
    pub(crate) queue_bytes: usize,
    /// Whether the last sync was slow.
    pub(crate) has_slow_syncs: AtomicBool,
    /// Why the log ended; `None` while it is open.
    pub(crate) ended: watch::Sender<Option<Error>>,
}

impl Shared {
    /// The shared state of a log that was just opened.
    pub(crate) fn new(log_state: LogState, index: Index, cache: Cache, queue_bytes: usize) -> Self {
        let queue_bytes = queue_bytes
            .min(Semaphore::MAX_PERMITS)
            .min(u32::MAX as usize);
        Self {
            state: Mutex::new(State {
                log_state,
                index,
                durable: 0,
                cache,
                queue: VecDeque::new(),
                appended: 0,
                closing: false,
                failed: None,
            }),
            wake: Notify::new(),
            queue_room: Semaphore::new(queue_bytes),
            queue_bytes,
            has_slow_syncs: AtomicBool::new(false),
            ended: watch::Sender::new(None),
        }
    }

    /// Rejects new appends. The writer ends when the queue is empty.
    pub(crate) fn close(&self) {
        self.state.lock().closing = true;
        self.wake.notify_one();
    }

    /// Wakes the writer, because something is queued.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    /// Takes a part of the queue's capacity. If it has to wait for that, it wakes the writer, because
    /// commit positions in the queue take capacity but have not woken the writer.
    pub(crate) async fn acquire_room(
        &self,
        permits: u32,
    ) -> Result<SemaphorePermit<'_>, AcquireError> {
        let mut acquire = pin!(self.queue_room.acquire_many(permits));
        poll_fn(|cx| {
            let acquired = acquire.as_mut().poll(cx);
            if acquired.is_pending() {
                self.wake();
            }
            acquired
        })
        .await
    }

    /// Waits until something is queued or the log ends. Returns whether the log is closing.
    pub(crate) async fn wait_for_work(&self) -> bool {
        loop {
            {
                let state = self.state.lock();
                if state.closing || state.failed.is_some() || !state.queue.is_empty() {
                    return state.closing;
                }
            }
            self.wake.notified().await;
        }
    }

    /// Takes the next appends from the queue, up to about `bytes_max` bytes.
    pub(crate) fn take_queued(&self, bytes_max: usize) -> Option<Vec<QueuedAppend>> {
        let mut state = self.state.lock();
        let mut bytes = 0;
        let fits = state.queue.iter().take_while(|append| {
            let fits = bytes == 0 || bytes + append.bytes <= bytes_max;
            bytes += append.bytes;
            fits
        });
        let count = fits.count();
        (count > 0).then(|| state.queue.drain(..count).collect())
    }

    /// Records that the appends up to `sequence` are written, and frees their `permits` of the
    /// queue.
    pub(crate) fn mark_written(
        &self,
        sequence: u64,
        permits: usize,
        change: impl FnOnce(&mut Index),
    ) {
        let mut state = self.state.lock();
        change(&mut state.index);
        state.cache.evict(sequence);
        drop(state);
        self.queue_room.add_permits(permits);
    }

    /// Marks the log as failed, and returns the callbacks of all queued appends.
    pub(crate) fn mark_failed(&self, error: Error) -> impl Iterator<Item = Callback> + use<> {
        let mut state = self.state.lock();
        state.failed = Some(error);
        let queued = std::mem::take(&mut state.queue);
        drop(state);
        self.queue_room.close();
        queued.into_iter().map(|append| append.callback)
    }

    /// Reports that the log has ended, for this reason.
    pub(crate) fn mark_ended(&self, reason: Error) {
        self.state.lock().failed.get_or_insert(reason.clone());
        self.queue_room.close();
        self.ended.send_replace(Some(reason));
        // Wakes the writer's thread, so that it ends, too, if a caller ended the log.
        self.wake.notify_one();
    }
}

impl State {
    /// Returns an error if the log accepts no more appends.
    pub(crate) fn ensure_open(&self) -> Result<(), Error> {
        match &self.failed {
            Some(error) => Err(error.clone()),
            None if self.closing => Err(Error::Closed),
            None => Ok(()),
        }
    }

    /// Number of queued appends.
    pub(crate) fn queue_len(&self) -> usize {
        self.queue.len()
    }

    /// Makes the records readable and queues them for the writer. If any of them is invalid,
    /// nothing changes.
    pub(crate) fn enqueue(
        &mut self,
        records: Vec<Record>,
        (bytes, permits): (usize, usize),
        callback: Callback,
    ) -> Result<(), Error> {
        let mut log_state = self.log_state.clone();
        for record in &records {
            log_state.apply(record)?;
        }
        self.log_state = log_state;
        self.appended += 1;

        for record in &records {
            match record {
                Record::Entry { index, data } => {
                    self.cache.push(*index, data.clone(), self.appended);
                }
                Record::Truncate { keep_to } => self.cache.truncate(*keep_to),
                Record::Purge { upto, .. } => self.cache.purge(*upto),
                Record::Vote(_) | Record::Commit(_) => {}
            }
        }

        self.queue.push_back(QueuedAppend {
            sequence: self.appended,
            records,
            bytes,
            permits,
            callback,
        });
        Ok(())
    }
}
