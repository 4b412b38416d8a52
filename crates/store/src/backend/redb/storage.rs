//! redb's file access through [`Disk`], so that tests can simulate the disk.

use std::{
    io,
    ops::Bound,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
};

use ::redb::{BackendError, StorageBackend};
use catena_runtime::{Disk, File};
use parking_lot::Mutex;

use super::failed_sync;

/// The commits to a new file after which its writer waits for the running sync.
const LATER_COMMITS_MAX: usize = 4;

/// The file that redb reads and writes. Clones share it.
#[derive(Clone)]
pub(super) struct Storage {
    pub(super) file: Arc<dyn File>,
    disk: Arc<dyn Disk>,
    /// The directory of the file.
    dir: PathBuf,
    /// Whether the next open may find this file.
    pub(super) is_promoted: Arc<AtomicBool>,
    background_sync: Arc<Mutex<BackgroundSync>>,
}

#[derive(Default)]
struct BackgroundSync {
    thread: Option<JoinHandle<io::Result<()>>>,
    /// The commits since `thread` began.
    later_commits: usize,
}

impl BackgroundSync {
    fn is_running(&self) -> bool {
        self.thread
            .as_ref()
            .is_some_and(|thread| !thread.is_finished())
    }

    fn join(&mut self) -> io::Result<()> {
        let Some(thread) = self.thread.take() else {
            return Ok(());
        };
        thread
            .join()
            .map_err(|_| io::Error::other("a sync has panicked"))?
    }
}

impl Storage {
    /// Creates the storage for a file that this process has locked.
    pub(super) fn new(
        file: Arc<dyn File>,
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        is_promoted: bool,
    ) -> Self {
        Self {
            file,
            disk,
            dir,
            is_promoted: Arc::new(is_promoted.into()),
            background_sync: Arc::default(),
        }
    }

    /// Syncs a file that is not promoted yet, while later batches are written to it. With only one
    /// sync at the end, the disk would be busy for seconds, and delay the syncs of the log.
    fn sync_in_background(&self) -> io::Result<()> {
        // A simulation has only one thread.
        if self.disk.real_path(&self.dir).is_none() {
            return self.file.sync();
        }
        let mut sync = self.background_sync.lock();
        sync.later_commits += 1;
        if sync.is_running() && sync.later_commits < LATER_COMMITS_MAX {
            return Ok(());
        }
        sync.join()?;
        let file = Arc::clone(&self.file);
        sync.thread = Some(thread::Builder::new().spawn(move || file.sync())?);
        sync.later_commits = 0;
        Ok(())
    }

    /// Waits until all commits are durable.
    pub(super) fn wait_for_sync(&self) -> io::Result<()> {
        let mut sync = self.background_sync.lock();
        sync.join()?;
        if sync.later_commits > 0 {
            self.file.sync()?;
            sync.later_commits = 0;
        }
        Ok(())
    }
}

impl std::fmt::Debug for Storage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Storage").finish_non_exhaustive()
    }
}

impl StorageBackend for Storage {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.file.read_exact_at(out, offset)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.file.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        // A new file whose sync fails is never promoted, so the file in use is not concerned.
        if !self.is_promoted.load(Ordering::Relaxed) {
            return Ok(self.sync_in_background()?);
        }
        let synced = self.file.sync();
        if synced.is_err() {
            failed_sync::record_failed_sync(&*self.disk, &self.dir);
        }
        Ok(synced?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.file.write_all_at(data, offset)?)
    }

    fn close(&self) -> Result<(), BackendError> {
        Ok(self.wait_for_sync()?)
    }

    // The whole file is locked when it is opened, until it is closed.
    fn try_lock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<bool, BackendError> {
        Ok(true)
    }

    fn unlock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }
}
