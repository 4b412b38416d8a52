//! Handling of a failed sync of redb's file.
//!
//! After a failed sync, the system treats the data as written. They can be read until the next
//! restart of the system, but they are not on the disk, and no later sync writes them. A commit
//! that builds on them would be lost in the next power failure.
//!
//! So a failed sync is recorded in a marker file. The next open copies everything that it reads to
//! a new file first. The marker need not be durable: a power failure removes the marker together
//! with the data that it warns of.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use catena_runtime::{Disk, File, OpenMode};

use super::engine::{create_new, locked, remove_leftovers};
use crate::{backend::directory, error::Fatal};

/// The marker file.
const MARKER: &str = "db.redb.unsynced";

/// Bytes that are copied at a time.
const COPY_BYTES: usize = 1 << 20;

fn marker_path(dir: &Path) -> PathBuf {
    dir.join(MARKER)
}

/// Records that a sync of the file in `dir` has failed.
pub(super) fn record_failed_sync(disk: &dyn Disk, dir: &Path) {
    let path = marker_path(dir);
    if let Err(error) = disk.open(&path, OpenMode::Create) {
        tracing::error!(
            path = %path.display(),
            %error,
            "cannot record that a sync of the database file has failed"
        );
    }
}

/// Returns the file at `path`, which is open as `file`. If a sync of it has failed before, the file
/// is copied and the copy returned.
pub(super) fn rewrite_if_unsynced(
    disk: &Arc<dyn Disk>,
    path: &Path,
    file: Arc<dyn File>,
) -> Result<Arc<dyn File>, Fatal> {
    let dir = path.parent().unwrap_or(path);
    let marker_path = marker_path(dir);
    if !disk.exists(&marker_path) {
        return Ok(file);
    }

    let failed = |error| directory::io_error(path, error);
    // Another process that has the file open may write to it.
    if !file.try_lock().map_err(failed)? {
        return Err(locked(path));
    }

    tracing::warn!(
        path = %path.display(),
        "an earlier sync of the database file has failed: copying it to a new file"
    );

    // An earlier copy may have filled the disk.
    remove_leftovers(disk, dir)?;

    let (new, new_path) = create_new(disk, dir)?;
    copy(&*file, &*new).map_err(|error| directory::io_error(&new_path, error))?;
    directory::rename_durably(disk.as_ref(), &new_path, path)?;
    disk.remove(&marker_path)
        .map_err(|error| directory::io_error(&marker_path, error))?;
    Ok(new)
}

/// Copies a file durably. Blocks of zeros stay holes.
fn copy(from: &dyn File, to: &dyn File) -> io::Result<()> {
    let len = from.len()?;
    to.set_len(len)?;
    let mut buffer = vec![0; COPY_BYTES];
    let mut offset = 0;
    while offset < len {
        let bytes = (len - offset).min(COPY_BYTES as u64);
        let buffer = &mut buffer[..bytes as usize];
        from.read_exact_at(buffer, offset)?;
        if buffer.iter().any(|byte| *byte != 0) {
            to.write_all_at(buffer, offset)?;
        }
        offset += bytes;
    }
    to.sync()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use catena_runtime::SystemDisk;

    use super::*;
    use crate::backend::{
        Bucket, Change,
        defrag::FileEngine,
        redb::engine::{FILE, Redb},
    };

    fn put(key: &'static str, bytes: usize) -> Change {
        Change::Put(Bucket::Key, key.into(), vec![7; bytes].into())
    }

    #[test]
    fn file_is_copied_after_a_failed_sync() {
        let dir = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
        let inode = || std::fs::metadata(dir.path().join(FILE)).unwrap().ino();
        let redb = Redb::open(&disk, dir.path()).unwrap();
        // More than one block, but not a whole number of blocks.
        FileEngine::write(&redb, &[put("a", 3 << 20), put("b", 5)]).unwrap();
        drop(redb);
        let before = inode();
        drop(Redb::open(&disk, dir.path()).unwrap());
        assert_eq!(inode(), before, "no sync has failed");

        record_failed_sync(&*disk, dir.path());
        // A second call changes nothing.
        record_failed_sync(&*disk, dir.path());
        let redb = Arc::new(Redb::open(&disk, dir.path()).unwrap());
        assert_ne!(inode(), before);
        assert!(!marker_path(dir.path()).exists());
        let other = Redb::open(&disk, dir.path());
        assert!(matches!(other, Err(Fatal::Locked { .. })), "it is locked");
        let view = FileEngine::view(&redb).unwrap();
        for (key, bytes) in [(&b"a"[..], 3 << 20), (b"b", 5)] {
            let value = view.get(Bucket::Key, key).unwrap();
            assert_eq!(value.unwrap().len(), bytes);
        }
        assert_eq!(disk.list(dir.path()).unwrap(), ["ENGINE", FILE]);
    }

    #[test]
    fn incomplete_copy_is_removed_before_the_next_one() {
        let dir = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
        drop(Redb::open(&disk, dir.path()).unwrap());
        record_failed_sync(&*disk, dir.path());
        std::fs::write(dir.path().join("db.redb.0.new"), "incomplete").unwrap();
        let path = dir.path().join(FILE);
        let file = disk.open(&path, OpenMode::Write).unwrap();
        rewrite_if_unsynced(&disk, &path, file).unwrap();
        assert_eq!(disk.list(dir.path()).unwrap(), ["ENGINE", FILE]);
    }

    #[test]
    fn file_in_use_by_another_process_is_not_copied() {
        let dir = tempfile::tempdir().unwrap();
        let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
        let redb = Redb::open(&disk, dir.path()).unwrap();
        record_failed_sync(&*disk, dir.path());
        let other = Redb::open(&disk, dir.path());
        assert!(matches!(other, Err(Fatal::Locked { .. })));
        assert!(marker_path(dir.path()).exists());
        drop(redb);
    }
}
