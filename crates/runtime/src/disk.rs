//! Files and directories.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::BoxFuture;

/// How [`Disk::open`] opens a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Reads an existing file.
    Read,
    /// Reads and writes an existing file.
    Write,
    /// Reads and writes a new file. Fails if it exists.
    CreateNew,
    /// Reads and writes a file, and creates it if it does not exist.
    Create,
}

/// A file system. File contents are durable after [`File::sync`]. Created, renamed and removed
/// names are durable after [`Disk::sync_dir`] of their directory.
pub trait Disk: Send + Sync + 'static {
    /// Opens a file. New files are accessible only to their owner (mode 0600).
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Creates a directory and its parents (mode 0700).
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// The names in a directory, sorted.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// Whether a file or directory exists. Returns true if this cannot be determined, so that
    /// callers get the error when they open the file, and never replace it.
    fn exists(&self, path: &Path) -> bool;
    /// Renames a file, replacing an existing `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and its contents.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// The path of a file on the real file system, for storage engines that open files themselves.
    /// `None` if this disk is simulated.
    fn real_path(&self, path: &Path) -> Option<PathBuf>;

    /// How long a sync takes on a simulated disk. Async callers await this before [`File::sync`].
    /// On a real disk, it completes at once.
    fn sync_delay(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// An open file. All reads and writes specify their position, so a file can be shared between
/// threads.
#[allow(clippy::len_without_is_empty, reason = "no caller needs is_empty")]
pub trait File: Send + Sync + 'static {
    /// Fills `buf` with the bytes at `offset`. Fails with `UnexpectedEof` if the file is too short.
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `data` at `offset`.
    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()>;
    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Extends the file to `len` by writing zeros, so that later syncs of writes in this range do
    /// not have to update metadata.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Makes contents and length durable (fdatasync). After an error, the caller must not sync this
    /// file again.
    fn sync(&self) -> io::Result<()>;
    /// Takes an exclusive lock, which is released when this file is dropped. Returns false if the
    /// lock is held by another process, or by another open file in this one.
    fn try_lock(&self) -> io::Result<bool>;
}

/// Replaces a small file atomically: after a crash, it contains either all the old or all the new
/// bytes.
///
/// The bytes are written to a file with the suffix `.new` and synced, then that file is renamed.
/// The file is accessible only to its owner (mode 0600).
pub fn replace_file(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    let new = PathBuf::from(new);
    if disk.exists(&new) {
        disk.remove(&new)?;
    }
    let file = disk.open(&new, OpenMode::CreateNew)?;
    file.write_all_at(bytes, 0)?;
    file.sync()?;
    disk.rename(&new, path)?;
    let directory = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    disk.sync_dir(directory.unwrap_or(Path::new(".")))
}

/// The real file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemDisk;

impl Disk for SystemDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        use std::os::unix::fs::OpenOptionsExt;

        let mut options = fs::OpenOptions::new();
        options.read(true).mode(0o600);
        match mode {
            OpenMode::Read => {}
            OpenMode::Write => {
                options.write(true);
            }
            OpenMode::CreateNew => {
                options.write(true).create_new(true);
            }
            OpenMode::Create => {
                options.write(true).create(true).truncate(false);
            }
        }
        Ok(Arc::new(SystemFile(options.open(path)?)))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        use std::os::unix::fs::DirBuilderExt;
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(path)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn exists(&self, path: &Path) -> bool {
        path.try_exists().unwrap_or(true)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path)?.sync_all()
    }

    fn real_path(&self, path: &Path) -> Option<PathBuf> {
        Some(path.to_owned())
    }
}

/// A file that releases its lock when it is dropped. Closing it is not enough: a child process that
/// another thread is starting has a copy of the descriptor until it executes its program.
#[derive(Debug)]
struct SystemFile(fs::File);

impl Drop for SystemFile {
    fn drop(&mut self) {
        // After a failure, the lock ends with the last descriptor.
        let _unlocked = self.0.unlock();
    }
}

impl File for SystemFile {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        File::read_exact_at(&self.0, buf, offset)
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        File::write_all_at(&self.0, data, offset)
    }

    fn len(&self) -> io::Result<u64> {
        File::len(&self.0)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        File::set_len(&self.0, len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        File::allocate(&self.0, len)
    }

    fn sync(&self) -> io::Result<()> {
        File::sync(&self.0)
    }

    fn try_lock(&self) -> io::Result<bool> {
        File::try_lock(&self.0)
    }
}

impl File for fs::File {
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        std::os::unix::fs::FileExt::read_exact_at(self, buf, offset)
    }

    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        std::os::unix::fs::FileExt::write_all_at(self, data, offset)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        fs::File::set_len(self, len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        static ZEROS: [u8; 64 << 10] = [0; 64 << 10];
        let mut offset = File::len(self)?;
        while offset < len {
            let size = (len - offset).min(ZEROS.len() as u64);
            File::write_all_at(self, &ZEROS[..size as usize], offset)?;
            offset += size;
        }
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn try_lock(&self) -> io::Result<bool> {
        match fs::File::try_lock(self) {
            Ok(()) => Ok(true),
            Err(fs::TryLockError::WouldBlock) => Ok(false),
            Err(fs::TryLockError::Error(error)) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_ends_although_a_copy_of_the_descriptor_is_open() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let first = SystemFile(file.as_file().try_clone().unwrap());
        let second = SystemDisk.open(file.path(), OpenMode::Write).unwrap();
        assert!(first.try_lock().unwrap() && !second.try_lock().unwrap());
        drop(first);
        assert!(second.try_lock().unwrap());
    }

    #[test]
    fn path_that_cannot_be_examined_counts_as_existing() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("file");
        assert!(!SystemDisk.exists(&file));
        fs::write(&file, "").unwrap();
        assert!(SystemDisk.exists(&file));
        // The lookup fails, because `file` is not a directory.
        assert!(SystemDisk.exists(&file.join("below")));
    }

    #[test]
    fn replace_file_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        // The leftover of a process that stopped before the rename.
        fs::write(dir.path().join("state.new"), "unfinished").unwrap();
        for bytes in ["first", "second"] {
            replace_file(&SystemDisk, &path, bytes.as_bytes()).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), bytes);
            assert_eq!(SystemDisk.list(dir.path()).unwrap(), ["state"]);
        }
    }
}
