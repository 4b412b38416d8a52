//! Online defragmentation: copies an engine into new files while reads and writes continue.
//!
//! [`OnlineDefrag`] is the [`Backend`] of every engine that has files. Its defragmentation copies
//! all pairs in chunks into a new, empty engine. Each chunk is read from a new view. Batches that
//! are written in the meantime are also added to a log:
//!
//! ```text
//!              copied, and updated from the log    not copied yet
//!   keys   |------------------------------------|--------------------|
//!                                             cursor
//! ```
//!
//! 1. Before each chunk it takes, under the writer's lock, a view and the batches that were written
//!    since the last chunk. Of these batches it applies the changes before the cursor to the new
//!    engine. The other changes are in the view and are copied with their chunk. So no view lives
//!    longer than one chunk, and the log contains only what is written during one chunk.
//! 2. At the end only a small remainder of the log is left. Writers wait while it is applied and
//!    the new files replace the old ones.
//! 3. Open views continue to read the old files, which are removed with the last view.
//!
//! A crash at any point leaves either the old or the new files complete. The next open removes
//! incomplete new files.

use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::{
    Backend, Change, Sizes, View,
    scan_cursor::{ScanChunk, ScanCursor},
};
use crate::error::Fatal;

/// Size of a chunk. It takes a few milliseconds to read, and is large enough to spread the cost of
/// an fsync of the new file.
const CHUNK_BYTES: usize = 4 << 20;

/// Maximum size of the log. If it is full, writers wait for the end of the current chunk. The
/// engines do not write faster than they copy, so this bounds memory and hardly ever delays a
/// writer.
const LOG_BYTES_MAX: usize = 32 << 20;

/// Size of the log that may be applied while writers wait: about one batch as the store flushes
/// them.
const REMAINDER_BYTES: usize = 1 << 20;

/// Maximum number of times that the log is applied before the switch. Each time takes less than the
/// previous one, so the log soon shrinks to [`REMAINDER_BYTES`]. If writers are as fast as the
/// copy, it does not shrink. Then the switch happens with a larger remainder, which
/// [`LOG_BYTES_MAX`] limits.
const REPLAYS_MAX: usize = 8;

/// An engine with files, which can create a second engine beside itself.
pub(super) trait FileEngine: Send + Sync + Sized + 'static {
    /// Like [`Backend::write`].
    fn write(&self, changes: &[Change]) -> Result<(), Fatal>;

    /// Like [`Backend::view`]. The view keeps the engine open.
    fn view(self: &Arc<Self>) -> Result<Box<dyn View>, Fatal>;

    /// Like [`Backend::sizes`].
    fn sizes(&self) -> Sizes;

    /// Creates an empty engine in the same directory. Its files are removed when it is dropped
    /// before [`promote`](Self::promote) or, after a crash, by the next open.
    fn create_sibling(&self) -> Result<Self, Fatal>;

    /// Waits until all writes are durable. Before [`promote`](Self::promote), a write need not wait.
    fn wait_until_durable(&self) -> Result<(), Fatal> {
        Ok(())
    }

    /// Makes these files the active database, atomically and durably. A restart opens them.
    fn promote(&self) -> Result<(), Fatal>;
}

/// An engine that can be defragmented while it is in use.
pub(super) struct OnlineDefrag<F> {
    engine: ArcSwap<F>,
    /// Locked during each write, and while the engine is replaced.
    write_log: Mutex<WriteLog>,
    /// Notified when the log was emptied.
    log_emptied: Condvar,
    /// Locked during a defragmentation, so that only one runs.
    defragmenting: Mutex<()>,
}

/// The batches that were written since the last chunk.
#[derive(Default)]
struct WriteLog {
    is_recording: bool,
    /// Set if replacing the files has failed halfway. It is not known which files the next open
    /// will find, so all further writes fail.
    switch_failed: bool,
    /// Set if another engine has replaced this one.
    retired: bool,
    batches: Vec<Vec<Change>>,
    bytes: usize,
}

impl WriteLog {
    /// Fails if the engine accepts no more writes.
    fn check(&self) -> Result<(), Fatal> {
        if self.switch_failed {
            let what = "replacing the files after a defragmentation has failed: restart the member";
            return Err(Fatal::Engine(what.to_owned()));
        }
        if self.retired {
            let what = "this engine was replaced by an installed snapshot";
            return Err(Fatal::Engine(what.to_owned()));
        }
        Ok(())
    }
}

impl<F: FileEngine> OnlineDefrag<F> {
    pub(super) fn new(engine: F) -> Self {
        Self {
            engine: ArcSwap::from_pointee(engine),
            write_log: Mutex::default(),
            log_emptied: Condvar::new(),
            defragmenting: Mutex::new(()),
        }
    }

    /// Makes these files the active database, atomically and durably.
    pub(super) fn promote(&self) -> Result<(), Fatal> {
        self.engine.load().promote()
    }

    fn copy(&self, new: &F) -> Result<(), Fatal> {
        let mut cursor = ScanCursor::default();
        loop {
            let (batches, view) = {
                let mut write_log = self.write_log.lock();
                write_log.check()?;
                (
                    self.take_batches(&mut write_log),
                    self.engine.load_full().view()?,
                )
            };

            replay_copied(new, &batches, &cursor)?;
            let Some((bucket, pairs)) = cursor.next(view.as_ref(), CHUNK_BYTES)? else {
                return Ok(());
            };
            new.write(&puts((bucket, pairs)))?;
        }
    }

    fn take_batches(&self, write_log: &mut WriteLog) -> Vec<Vec<Change>> {
        write_log.bytes = 0;
        self.log_emptied.notify_all();
        std::mem::take(&mut write_log.batches)
    }

    /// Applies the rest of the log to the copy, and replaces the engine by it.
    fn switch(&self, new: F) -> Result<(), Fatal> {
        for _ in 0..REPLAYS_MAX {
            let batches = {
                let mut write_log = self.write_log.lock();
                if write_log.bytes <= REMAINDER_BYTES {
                    break;
                }
                self.take_batches(&mut write_log)
            };
            replay_all(&new, &batches)?;
        }

        let mut write_log = self.write_log.lock();
        write_log.check()?;

        let batches = self.take_batches(&mut write_log);
        replay_all(&new, &batches)?;
        new.wait_until_durable()?;
        new.promote()
            .inspect_err(|_| write_log.switch_failed = true)?;
        let old = self.engine.swap(Arc::new(new));

        // Closing the old files takes time, so the lock is released first.
        drop(write_log);
        drop(old);
        Ok(())
    }

    /// Waits until the log has room.
    fn wait_for_room(&self) -> MutexGuard<'_, WriteLog> {
        let mut write_log = self.write_log.lock();
        while write_log.is_recording && write_log.bytes >= LOG_BYTES_MAX {
            self.log_emptied.wait(&mut write_log);
        }
        write_log
    }
}

impl<F: FileEngine> Backend for OnlineDefrag<F> {
    fn write(&self, changes: &[Change]) -> Result<(), Fatal> {
        let mut write_log = self.wait_for_room();
        write_log.check()?;
        self.engine.load().write(changes)?;
        if write_log.is_recording {
            write_log.bytes += changes.iter().map(Change::bytes).sum::<usize>();
            write_log.batches.push(changes.to_vec());
        }
        Ok(())
    }

    fn view(&self) -> Result<Box<dyn View>, Fatal> {
        self.engine.load_full().view()
    }

    fn sizes(&self) -> Sizes {
        self.engine.load().sizes()
    }

    fn defragment(&self) -> Result<(), Fatal> {
        let _one_at_a_time = self.defragmenting.lock();
        let new = self.engine.load().create_sibling()?;
        {
            let mut write_log = self.write_log.lock();
            write_log.check()?;
            write_log.is_recording = true;
        }
        let copied = self.copy(&new).and_then(|()| self.switch(new));
        let mut write_log = self.write_log.lock();
        write_log.is_recording = false;
        self.take_batches(&mut write_log);
        copied
    }

    fn retire(&self) {
        let mut write_log = self.write_log.lock();
        write_log.retired = true;
        self.take_batches(&mut write_log);
        drop(write_log);
        // A running defragmentation checks `retired` after its current chunk and stops.
        drop(self.defragmenting.lock());
    }
}

fn puts((bucket, pairs): ScanChunk) -> Vec<Change> {
    let put = |(key, value)| Change::Put(bucket, key, value);
    pairs.into_iter().map(put).collect()
}

/// Applies the changes of the batches that are before the cursor.
fn replay_copied<F: FileEngine>(
    new: &F,
    batches: &[Vec<Change>],
    cursor: &ScanCursor,
) -> Result<(), Fatal> {
    let passed: Vec<Change> = batches
        .iter()
        .flatten()
        .filter(|change| {
            let (bucket, key) = change.key();
            cursor.has_passed(bucket, key)
        })
        .cloned()
        .collect();
    if passed.is_empty() {
        Ok(())
    } else {
        new.write(&passed)
    }
}

fn replay_all<F: FileEngine>(new: &F, batches: &[Vec<Change>]) -> Result<(), Fatal> {
    let all = batches.concat();
    if all.is_empty() {
        Ok(())
    } else {
        new.write(&all)
    }
}
