//! [`LeaseLocks`]: file locks that tell other processes, without a write, that the holder of a lease is alive.
//!
//! The holder has a lock on one of two files, and changes to the other file at each renewal. The kernel
//! releases the lock of a process that dies. The lock of a process that stalls stays on one file.

use std::{
    fs::{File, OpenOptions, TryLockError},
    os::unix::fs::MetadataExt,
    path::Path,
    time::Duration,
};

use tokio::time::Instant;

use crate::{Database, murmur2};

pub(crate) struct LeaseLocks {
    files: [File; 2],
    /// The file that this process has locked last.
    own: usize,
    /// Which files other processes have locked, and since when.
    seen: Option<([bool; 2], Instant)>,
}

impl LeaseLocks {
    /// The locks of the service that has opened an SQLite database.
    pub(crate) fn open(database: &Database) -> Option<Self> {
        Self::open_in(database.signals().directory()?, database.owner())
    }

    fn open_in(directory: &Path, lease: &str) -> Option<Self> {
        let open = |number: u8| {
            let path = directory.join(format!("lease-{:x}-{number}", murmur2(lease.as_bytes())));
            OpenOptions::new()
                .read(true)
                .append(true)
                .create(true)
                .open(path)
                .ok()
        };
        Some(Self {
            files: [open(0)?, open(1)?],
            own: 0,
            seen: None,
        })
    }

    /// Whether someone has deleted the files, so that a new process would not see their locks.
    pub(crate) fn are_deleted(&self) -> bool {
        self.files[self.own]
            .metadata()
            .is_ok_and(|it| it.nlink() == 0)
    }

    /// Changes to the other file. Returns `false` if that fails.
    pub(crate) fn renew(&mut self) -> bool {
        let is_locked = self.files[1 - self.own].try_lock_shared().is_ok();
        if is_locked {
            let _released_at_the_end = self.files[self.own].unlock();
            self.own = 1 - self.own;
        }
        is_locked
    }

    pub(crate) fn stop(&mut self) {
        let _released_at_the_end = self.files[self.own].unlock();
        self.seen = None;
    }

    /// Which files other processes have locked. Only for a process that holds neither lock.
    pub(crate) fn locks(&self) -> [bool; 2] {
        self.files.each_ref().map(|file| match file.try_lock() {
            Ok(()) => file.unlock().is_err(),
            Err(error) => matches!(error, TryLockError::WouldBlock),
        })
    }

    /// Whether another process has a lock that has changed within `limit`.
    pub(crate) fn is_alive(&mut self, limit: Duration) -> bool {
        let locked = self.locks();
        let same = self.seen.filter(|(known, _)| *known == locked);
        let (_, since) = self.seen.insert(same.unwrap_or((locked, Instant::now())));
        locked.contains(&true) && since.elapsed() < limit
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    #[tokio::test(start_paused = true)]
    async fn a_holder_that_stalls_or_dies_is_not_alive() {
        let dir = tempfile::tempdir().unwrap();
        let [mut stalled, mut next, mut observer] =
            [(); 3].map(|()| LeaseLocks::open_in(dir.path(), "a").unwrap());
        assert!(!observer.is_alive(LIMIT));
        assert!(stalled.renew() && observer.is_alive(LIMIT));

        advance(LIMIT).await;
        assert!(!observer.is_alive(LIMIT));
        assert!(next.renew());

        for _ in 0..4 {
            assert!(next.renew() && observer.is_alive(LIMIT));
            advance(LIMIT / 2).await;
        }

        stalled.stop();
        drop(next);
        assert!(!observer.is_alive(LIMIT));
    }
}
