//! The sets of sled's files, and making them durable.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use catena_runtime::{Disk, File, OpenMode};

use crate::{backend::directory, error::Fatal};

/// The file with the number of the set in use.
pub(super) const CURRENT: &str = "CURRENT";

/// A set of sled's files, in a directory with a number as its name. Dropping it removes the files
/// if another set has replaced them.
pub(super) struct FileSet {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) root: PathBuf,
    pub(super) number: u64,
}

impl Drop for FileSet {
    fn drop(&mut self) {
        let replaced = match current_file_set(self.disk.as_ref(), &self.root) {
            Ok(current) => current != self.number,
            Err(_) => false,
        };
        if replaced {
            // If this fails, the next open removes the directory.
            let dir = self.root.join(self.number.to_string());
            let _left_for_next_open = self.disk.remove_dir_all(&dir);
        }
    }
}

/// sled's files, and which of them are known to be durable.
pub(super) struct SyncedFiles {
    dir: PathBuf,
    /// The log file, to which every batch is appended.
    log: Arc<dyn File>,
    /// The other files that are durable. They do not change after they are written.
    synced: BTreeSet<PathBuf>,
}

impl SyncedFiles {
    pub(super) fn open(disk: &Arc<dyn Disk>, dir: PathBuf) -> Result<Self, Fatal> {
        let log = dir.join("db");
        Ok(Self {
            log: disk
                .open(&log, OpenMode::Read)
                .map_err(|e| directory::io_error(&log, e))?,
            dir,
            synced: BTreeSet::new(),
        })
    }

    pub(super) fn sync(&mut self, disk: &dyn Disk) -> Result<(), Fatal> {
        // Blobs first, because the log refers to them.
        let blobs = self.dir.join("blobs");
        let mut present = self.sync_new(disk, &blobs)?;
        self.log
            .sync()
            .map_err(|error| directory::io_error(&self.dir.join("db"), error))?;
        present.append(&mut self.sync_new(disk, &self.dir.clone())?);
        self.synced = present;
        Ok(())
    }

    /// Syncs the new files of a directory. Returns all its files.
    fn sync_new(&self, disk: &dyn Disk, dir: &Path) -> Result<BTreeSet<PathBuf>, Fatal> {
        let names = disk
            .list(dir)
            .map_err(|error| directory::io_error(dir, error))?;
        let present: BTreeSet<_> = names.iter().map(|name| dir.join(name)).collect();

        let mut any = false;
        for path in present.difference(&self.synced) {
            any = true;
            match disk.open(path, OpenMode::Read).and_then(|file| file.sync()) {
                // sled has replaced the file meanwhile.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                synced => synced.map_err(|error| directory::io_error(path, error))?,
            }
        }

        if any {
            disk.sync_dir(dir)
                .map_err(|error| directory::io_error(dir, error))?;
        }
        Ok(present)
    }
}

/// The number in the file [`CURRENT`].
pub(super) fn current_file_set(disk: &dyn Disk, root: &Path) -> Result<u64, Fatal> {
    let path = root.join(CURRENT);
    let text = directory::read_text(disk, &path)?;
    text.trim().parse().map_err(|_| Fatal::Damaged {
        path,
        what: format!(
            "expected the number of a directory next to it, found {text:?}: restore the number or \
             a backup"
        ),
    })
}
