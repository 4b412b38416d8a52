//! Flushes applied state to the engine in the background. One task performs all writes to the
//! engine.

use std::{io, sync::Arc, time::Duration};

use catena_runtime::watch;
use catena_store::{Fatal, FrozenBatch, ScannedSlice, Store};
use futures_util::future::join;
use tokio::sync::{mpsc, oneshot};

use super::{EntryApplier, log_id, position, snapshot::PreparedSnapshot, stored_membership};
use crate::{
    StopCause,
    runtime::{blocking, timeout},
    types::{LogId, StoredMembership},
    wire::DecodeError,
};

/// How long applied state waits for more before it is flushed, like etcd's backend-batch-interval.
const FLUSH_DELAY: Duration = Duration::from_millis(100);

/// The shortest time between two flushes of few bytes. The log makes writes durable, so a later flush only
/// costs memory, and time after a crash.
const FLUSH_INTERVAL: Duration = Duration::from_secs(1);

/// The most keys whose compaction a write waits for.
const KEYS_PER_LOCK: usize = 32;

/// Applied bytes that are flushed without further delay. With one more entry, they still fit into
/// redb's write buffer.
const FLUSH_BYTES: usize = 2 << 20;

/// Whether the applied state must be flushed without further delay.
pub(super) fn is_urgent(store: &Store) -> bool {
    store.pending_bytes() >= FLUSH_BYTES || store.is_compacting()
}

/// What the engine holds after its last flush.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DurableState {
    /// The id of the last entry that was applied to it.
    pub(crate) last: Option<LogId>,
    /// The Raft configuration at that entry.
    pub(crate) membership: StoredMembership,
}

impl DurableState {
    /// The applied state of a store, which becomes durable with the next flush.
    pub(super) fn of(store: &Store) -> Result<Self, DecodeError> {
        Ok(Self {
            last: store.applied().map(log_id),
            membership: stored_membership(store.membership())?,
        })
    }
}

/// A request to the flush task.
pub(crate) enum EngineRequest {
    /// Flush everything that is applied now.
    Flush {
        /// Answered when it is durable.
        done: oneshot::Sender<io::Result<()>>,
    },
    /// Replace the engine by a received snapshot.
    Install {
        /// The new state and its engine.
        prepared: Box<PreparedSnapshot>,
        /// Answered when readers see the new state.
        done: oneshot::Sender<io::Result<()>>,
    },
    /// Flush everything that is applied and end the task.
    Close {
        /// Answered at the end.
        done: oneshot::Sender<io::Result<()>>,
    },
}

/// Flushes applied state with a short delay, compacts the store between flushes, and serves
/// requests.
pub(super) async fn run(applier: Arc<EntryApplier>, mut queue: mpsc::Receiver<EngineRequest>) {
    let mut next_flush_at = Duration::ZERO;
    loop {
        tokio::select! {
            biased;
            work = queue.recv() => match work {
                Some(EngineRequest::Flush { done }) => {
                    answer(done, applier.flush_applied().await);
                }
                Some(EngineRequest::Install { prepared, done }) => {
                    answer(done, applier.install_snapshot(*prepared).await);
                }
                Some(EngineRequest::Close { done }) => {
                    return answer(done, applier.flush_applied().await);
                }
                None => return,
            },
            () = applier.applied.notified() => {
                applier.flush_soon(next_flush_at, &queue).await;
                next_flush_at = applier.runtime.clock.now() + FLUSH_INTERVAL;
            }
        }
    }
}

/// Sets a flag until it is dropped.
struct FlagGuard<'a>(&'a watch::Sender<bool>);

impl<'a> FlagGuard<'a> {
    fn set(flag: &'a watch::Sender<bool>) -> Self {
        flag.send_replace(true);
        Self(flag)
    }
}

impl Drop for FlagGuard<'_> {
    fn drop(&mut self) {
        self.0.send_replace(false);
    }
}

fn answer(done: oneshot::Sender<io::Result<()>>, result: io::Result<()>) {
    // The requester may be gone, as at shutdown.
    let _gone = done.send(result);
}

impl EntryApplier {
    /// Lets a batch grow for [`FLUSH_DELAY`], and at least until `earliest`, then flushes it. Errors stop
    /// the member.
    async fn flush_soon(&self, earliest: Duration, queue: &mpsc::Receiver<EngineRequest>) {
        let clock = self.runtime.clock.as_ref();
        let deadline = earliest.max(clock.now() + FLUSH_DELAY);
        while !is_urgent(&self.store.lock()) && queue.is_empty() {
            let left = deadline.saturating_sub(clock.now());
            if timeout(clock, left, self.flush_urgent.notified())
                .await
                .is_none()
            {
                break;
            }
        }

        if self.flush_applied().await.is_err() {
            return;
        }

        let _member_stops = self.compact(queue).await;
    }

    /// Runs store compactions until a request arrives. The next deletions are collected while the
    /// last ones are flushed. Errors stop the member.
    async fn compact(&self, queue: &mpsc::Receiver<EngineRequest>) -> io::Result<()> {
        let mut next_slice_at = self.runtime.clock.now();
        while self.store.lock().is_compacting() {
            let slices = self.compact_until_flush(queue, &mut next_slice_at);
            let (flushed, is_complete) = join(self.flush_applied(), slices).await;
            flushed?;
            if is_complete? {
                // A client may wait for the mark that the compaction is complete, and no other
                // write may follow.
                return self.flush_applied().await;
            }
            if !queue.is_empty() {
                // Continue after the request.
                self.applied.notify_one();
                break;
            }
        }
        Ok(())
    }

    /// Runs slices until a flush is due or a request arrives. Returns whether all compactions are
    /// complete.
    ///
    /// The configured pause is the interval between two full batches of deletions. A slice that
    /// deletes less is followed by a shorter pause.
    async fn compact_until_flush(
        &self,
        queue: &mpsc::Receiver<EngineRequest>,
        next_slice_at: &mut Duration,
    ) -> io::Result<bool> {
        let clock = self.runtime.clock.as_ref();
        let flush_at = clock.now() + FLUSH_DELAY;
        let mut share_of_flush = 0.0;
        loop {
            // A long pause must delay neither flushes nor the shutdown.
            self.pause_compaction(flush_at.min(*next_slice_at)).await;

            let began = clock.now();
            if *next_slice_at <= began || *self.is_compaction_awaited.borrow() {
                let Some(mut slice) = self.scan_next_slice().await? else {
                    return Ok(true);
                };
                *next_slice_at = began + self.compaction_pause.mul_f64(slice.share_of_batch);
                share_of_flush += slice.share_of_flush;
                while self.store.lock().compact_keys(&mut slice, KEYS_PER_LOCK) {
                    tokio::task::yield_now().await;
                }
                if !self.store.lock().finish_compaction_slice(slice) {
                    return Ok(true);
                }
            }

            let is_full = share_of_flush >= 1.0 || self.store.lock().pending_bytes() >= FLUSH_BYTES;
            if is_full || flush_at <= clock.now() || !queue.is_empty() {
                return Ok(false);
            }
        }
    }

    async fn scan_next_slice(&self) -> io::Result<Option<ScannedSlice>> {
        let Some(slice) = self.store.lock().next_compaction_slice() else {
            return Ok(None);
        };
        let scanned = blocking(&self.runtime, "compact", move || slice.scan()).await;
        scanned
            .map(Some)
            .map_err(|fatal| self.engine_failed(&fatal))
    }

    /// Waits until this time, unless a defragmentation waits for the compaction.
    async fn pause_compaction(&self, until: Duration) {
        let clock = self.runtime.clock.as_ref();
        let pause = until.saturating_sub(clock.now());
        if !pause.is_zero() {
            let mut is_awaited = self.is_compaction_awaited.subscribe();
            timeout(clock, pause, is_awaited.wait_for(|is_awaited| *is_awaited)).await;
        }
    }

    /// Waits until all applied compactions have deleted their records. Meanwhile they run without
    /// pauses.
    pub(super) async fn finish_compactions(&self) {
        let _awaited = FlagGuard::set(&self.is_compaction_awaited);
        // After a restart or an installed snapshot, a compaction continues with the next flush.
        self.applied.notify_one();
        self.flush_urgent.notify_one();
        self.reader.compaction_done(self.reader.compacted()).await;
    }

    /// Takes the applied state that is not yet in the engine, waits until the log before it is
    /// durable, and flushes it.
    async fn flush_applied(&self) -> io::Result<()> {
        let (frozen, durable) = {
            let mut store = self.store.lock();
            let frozen = store.freeze();
            (frozen, DurableState::of(&store))
        };
        let durable = durable.map_err(|error| self.invalid_membership(error))?;

        let Some(frozen) = frozen else {
            return Ok(());
        };
        if let Err(error) = self.wal.sync().await {
            // Wakes an apply that waits for the engine, which would otherwise wait forever.
            self.stop.set(StopCause::wal(&error));
            self.engine_flushed.notify_waiters();
            return Err(io::Error::other(error));
        }

        self.write(frozen, durable.last.as_ref()).await?;
        self.durable.send_replace(durable);
        self.engine_flushed.notify_waiters();
        Ok(())
    }

    async fn write(&self, frozen: FrozenBatch, last: Option<&LogId>) -> io::Result<()> {
        let _flushing = self.flush_timer.begin();
        let saved = self.history.save_terms().await;
        saved.map_err(|error| self.fail(error.to_string(), error.remedy()))?;

        let flusher = self.store.lock().flusher();
        let clock = &self.runtime.clock;
        let began = clock.now();
        blocking(&self.runtime, "flush", move || flusher.flush(frozen))
            .await
            .map_err(|fatal| self.engine_failed(&fatal))?;
        let took = clock.now().saturating_sub(began);
        self.observer.engine_flushed(took, last.map(position));
        Ok(())
    }

    /// Replaces the engine by a received snapshot.
    async fn install_snapshot(self: &Arc<Self>, prepared: PreparedSnapshot) -> io::Result<()> {
        self.wal.sync().await.map_err(io::Error::other)?;
        let applier = self.clone();
        let replaced = blocking(&self.runtime, "install snapshot", move || {
            let old = applier.backend.lock().clone();
            *applier.backend.lock() = prepared.staged.replace(old.as_ref())?;
            let replaced = applier.store.lock().install(prepared.state);
            // Dropping the old state takes time, so it happens on this blocking thread.
            drop(replaced);
            Ok::<(), Fatal>(())
        });

        replaced.await.map_err(|fatal| self.engine_failed(&fatal))?;
        let durable = DurableState::of(&self.store.lock());
        let durable = durable.map_err(|error| self.invalid_membership(error))?;
        if let Some(last) = durable.last {
            self.meter.lock().installed(last.index);
            self.history.record_applied(position(&last), None);
        }
        self.durable.send_replace(durable);

        self.engine_flushed.notify_waiters();
        self.update_addresses();
        self.check_removed();
        Ok(())
    }

    /// Flushes the applied state and ends the flush task.
    pub(crate) async fn close(&self) -> io::Result<()> {
        let (done, closed) = oneshot::channel();
        self.request(EngineRequest::Close { done }, closed).await
    }
}
