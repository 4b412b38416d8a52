//! A thread for file operations that would delay the writer: it preallocates the next segment and
//! deletes purged ones.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use catena_runtime::{Disk, File, Runtime};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::{Error, segment};

/// Maximum number of queued jobs: one preallocation, and the deletions of a few purges. If the
/// queue is full, the writer deletes files itself.
const JOBS_MAX: usize = 16;

/// Bytes zeroed between two syncs. Small steps, because the writer's own syncs have to wait for
/// them.
const ZEROED_BYTES: u64 = 1 << 20;

enum Job {
    Preallocate,
    Delete(Vec<PathBuf>),
}

#[derive(Clone, Default)]
enum Preallocation {
    #[default]
    None,
    InProgress,
    Ready(Arc<dyn File>),
    /// The last attempt failed, for example because the disk is full. The next attempt is made
    /// after the current segment.
    Failed,
    /// The log is closing, and nothing more is preallocated.
    Stopped,
}

/// The writer's handle of the thread, which ends when the handle is dropped.
pub(crate) struct SegmentWorker {
    jobs: mpsc::Sender<Job>,
    next_segment: Arc<Mutex<Preallocation>>,
    disk: Arc<dyn Disk>,
    ended: oneshot::Receiver<()>,
}

impl SegmentWorker {
    /// Starts the thread for the log in `dir`, with segments of `segment_bytes` bytes.
    pub(crate) fn start(runtime: &Runtime, dir: &Path, segment_bytes: u64) -> Self {
        let (jobs, mut queue) = mpsc::channel(JOBS_MAX);
        let (ending, ended) = oneshot::channel();
        let next_segment = Arc::new(Mutex::new(Preallocation::None));
        let segment_worker = Self {
            jobs,
            next_segment: next_segment.clone(),
            disk: runtime.disk.clone(),
            ended,
        };

        let (disk, dir) = (runtime.disk.clone(), dir.to_owned());
        let run = async move {
            while let Some(job) = queue.recv().await {
                match job {
                    Job::Preallocate => fill_next(&*disk, &dir, segment_bytes, &next_segment).await,
                    Job::Delete(paths) => delete(&*disk, &paths),
                }
            }
            // An error means that no task waits for the end.
            let _gone = ending.send(());
        };
        runtime.tasks.spawn_thread("wal-segments", Box::pin(run));
        segment_worker
    }

    /// Requests the next segment, unless it was requested before.
    pub(crate) fn preallocate_next(&self) {
        let mut next_segment = self.next_segment.lock();
        if matches!(*next_segment, Preallocation::None)
            && self.jobs.try_send(Job::Preallocate).is_ok()
        {
            *next_segment = Preallocation::InProgress;
        }
    }

    /// Takes the preallocated file, which is at [`segment::PREALLOCATED_NAME`], if it is ready. To
    /// be called once for each new segment.
    pub(crate) fn take_preallocated(&self) -> Option<Arc<dyn File>> {
        let mut next_segment = self.next_segment.lock();
        match std::mem::take(&mut *next_segment) {
            Preallocation::Ready(file) => Some(file),
            Preallocation::Failed => None,
            other => {
                *next_segment = other;
                None
            }
        }
    }

    /// Deletes segments, in order.
    pub(crate) fn delete(&self, paths: Vec<PathBuf>) {
        if let Err(rejected) = self.jobs.try_send(Job::Delete(paths))
            && let Job::Delete(paths) = rejected.into_inner()
        {
            delete(&*self.disk, &paths);
        }
    }

    /// Ends the thread. It uses no file after this returns.
    pub(crate) async fn stop(self) {
        *self.next_segment.lock() = Preallocation::Stopped;
        drop(self.jobs);
        // An error means that the thread has already ended.
        let _gone = self.ended.await;
    }
}

/// Preallocates a segment, unless the disk fails or the log closes.
async fn fill_next(disk: &dyn Disk, dir: &Path, bytes: u64, next_segment: &Mutex<Preallocation>) {
    let stopped = || matches!(*next_segment.lock(), Preallocation::Stopped);
    let created = create_zeroed(disk, dir, bytes, stopped).await;
    let mut next_segment = next_segment.lock();
    match created {
        Ok(file) if matches!(*next_segment, Preallocation::InProgress) => {
            *next_segment = Preallocation::Ready(file);
            return;
        }
        Ok(_) => {}
        Err(error) => {
            tracing::warn!(%error, "cannot preallocate the next log segment");
            if matches!(*next_segment, Preallocation::InProgress) {
                *next_segment = Preallocation::Failed;
            }
        }
    }

    drop(next_segment);
    delete_unused(disk, dir);
}

/// Creates a file of `bytes` zeros. Its content is durable, but its name is not. The file is
/// shorter if `stopped` returns true meanwhile.
async fn create_zeroed(
    disk: &dyn Disk,
    dir: &Path,
    bytes: u64,
    stopped: impl Fn() -> bool,
) -> Result<Arc<dyn File>, Error> {
    let path = dir.join(segment::PREALLOCATED_NAME);
    let file = segment::create(disk, &path)?;
    let mut done = 0;
    while done < bytes && !stopped() {
        done = bytes.min(done + ZEROED_BYTES);
        file.allocate(done).map_err(Error::io("allocate", &path))?;
        disk.sync_delay().await;
        file.sync().map_err(Error::io("sync", &path))?;
    }
    Ok(file)
}

/// Deletes an unused segment, to free its space.
fn delete_unused(disk: &dyn Disk, dir: &Path) {
    let path = dir.join(segment::PREALLOCATED_NAME);
    if disk.exists(&path)
        && let Err(error) = disk.remove(&path)
    {
        tracing::warn!(%error, path = %path.display(), "cannot delete an unused log segment");
    }
}

/// Deletes purged segments. Errors are only logged, because a remaining file takes space but does
/// no harm: it is deleted at the next start.
fn delete(disk: &dyn Disk, paths: &[PathBuf]) {
    for path in paths {
        if let Err(error) = disk.remove(path) {
            tracing::warn!(%error, path = %path.display(), "cannot delete a purged log segment");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{thread, time::Duration};

    use super::*;

    fn state(worker: &SegmentWorker) -> Preallocation {
        worker.next_segment.lock().clone()
    }

    /// Otherwise each write to a nearly full disk would fill it again.
    #[test]
    fn failed_preallocation_is_not_repeated_for_the_same_segment() {
        let dir = tempfile::tempdir().unwrap();
        let missing = dir.path().join("missing");
        let worker = SegmentWorker::start(&Runtime::system(), &missing, 1 << 20);
        worker.preallocate_next();
        while matches!(state(&worker), Preallocation::InProgress) {
            thread::sleep(Duration::from_millis(1));
        }
        worker.preallocate_next();
        assert!(matches!(state(&worker), Preallocation::Failed));
        assert!(worker.take_preallocated().is_none());
        assert!(matches!(state(&worker), Preallocation::None));
    }
}
