//! [`Directory`]: the backups of a machine.
//!
//! A file gets its name when it is verified. [`retention`] decides which files are deleted.

use std::{
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use catena_terminal::humanized;
use catena_util::private;
use tempfile::TempDir;

use crate::{
    names::is_backup,
    retention::{self, Files, Policy},
};

/// The start of the names of folders with unfinished work.
const WORK: &str = ".catena-backup-";

/// The link to the last complete backup.
const LATEST: &str = "latest.tar.gz";

/// The disk is too full for a backup.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} has {} free, but the backup needs {}, and --backup-reserve is {}",
    directory.path.display(),
    humanized(*free),
    humanized(*needed),
    humanized(directory.reserve)
)]
struct NoRoom {
    directory: Directory,
    free: u64,
    needed: u64,
}

/// A private folder in `dir`, which is deleted when it is dropped.
pub(crate) fn work_folder(dir: &Path) -> Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    let created = builder
        .prefix(WORK)
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(dir);
    created.with_context(|| format!("cannot write to {}", dir.display()))
}

/// Deletes the folders that a killed process has left in `dir`.
pub(crate) fn remove_work_folders(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(WORK) {
            let _only_takes_space = fs::remove_dir_all(entry.path());
        }
    }
}

/// Gives a synced file its final name.
pub(crate) fn publish(file: &Path, path: &Path) -> Result<()> {
    let dir = Path::new(".").join(path.parent().unwrap_or(path));
    let renamed = fs::rename(file, path).and_then(|()| File::open(dir)?.sync_all());
    renamed.with_context(|| format!("cannot create {}", path.display()))
}

#[derive(Clone, Debug)]
pub(crate) struct Directory {
    pub(crate) path: PathBuf,
    /// The bytes of the disk that must stay free.
    pub(crate) reserve: u64,
}

impl Directory {
    /// Creates the directory, and deletes the unfinished work of an earlier process.
    pub(crate) fn clean(&self) {
        let _reported_when_it_is_used = private::create_dir_all(&self.path);
        remove_work_folders(&self.path);
    }

    pub(crate) fn work_folder(&self) -> Result<TempDir> {
        let created = private::create_dir_all(&self.path);
        created.with_context(|| format!("cannot create {}", self.path.display()))?;
        work_folder(&self.path)
    }

    /// The size of each backup.
    pub(crate) fn list(&self) -> Files {
        let mut files = Files::new();
        for entry in fs::read_dir(&self.path).into_iter().flatten().flatten() {
            if let Ok(name) = entry.file_name().into_string()
                && is_backup(&name)
                && let Ok(metadata) = entry.metadata()
            {
                files.insert(name, metadata.len());
            }
        }
        files
    }

    /// Deletes the expired backups. A file that cannot be deleted does not keep the others.
    pub(crate) fn prune(&self, policy: Policy, last: &str) -> Result<()> {
        let mut outcome = Ok(());
        for name in retention::expired(&self.list(), policy, last) {
            let removed = self.remove(name);
            outcome = outcome.and(removed);
        }
        outcome
    }

    /// Makes the link name this backup, if the machine has it.
    pub(crate) fn link_latest(&self, name: &str) -> Result<()> {
        let link = self.path.join(LATEST);
        let is_current = fs::read_link(&link).is_ok_and(|old| old == Path::new(name));
        if is_current || !self.list().contains_key(name) {
            return Ok(());
        }
        let work = self.work_folder()?;
        std::os::unix::fs::symlink(name, work.path().join(LATEST))?;
        publish(&work.path().join(LATEST), &link)
    }

    fn remove(&self, name: &str) -> Result<()> {
        let path = self.path.join(name);
        fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))
    }

    fn free_bytes(&self) -> Result<u64> {
        let disk = rustix::fs::statvfs(&self.path);
        let disk = disk.with_context(|| format!("cannot measure {}", self.path.display()))?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    /// Fails unless the reserve stays free after `bytes` more. With `may_delete`, the oldest backups are
    /// deleted if that is enough.
    pub(crate) fn make_room(&self, bytes: u64, may_delete: bool) -> Result<()> {
        let free = self.free_bytes()?;
        let mut lacking = bytes.saturating_add(self.reserve).saturating_sub(free);
        let files = if may_delete {
            self.list()
        } else {
            Files::new()
        };
        let expendable = retention::expendable(&files, lacking).ok_or_else(|| NoRoom {
            directory: self.clone(),
            free,
            needed: bytes,
        })?;

        let mut failure = Ok(());
        for name in expendable {
            if lacking == 0 {
                break;
            }
            tracing::warn!(
                file = name,
                "deleting a backup early: the disk is too full for --backup-keep"
            );
            match self.remove(name) {
                Ok(()) => lacking = lacking.saturating_sub(files[name]),
                Err(error) => failure = Err(error),
            }
        }

        if lacking == 0 { Ok(()) } else { failure }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::file_name;

    #[test]
    fn incomplete_backups_do_not_replace_complete_ones() {
        let dir = tempfile::tempdir().unwrap();
        let name = |second: i64| file_name(second * 1000, second < 4);
        for file in (0..9).map(name).chain(["catena-mine.tar.gz".to_owned()]) {
            fs::write(dir.path().join(file), "").unwrap();
        }
        let directory = Directory {
            path: dir.path().to_owned(),
            reserve: u64::MAX,
        };

        // Deleting would not be enough, so nothing is deleted.
        assert!(directory.make_room(1, true).is_err());
        assert_eq!(directory.list().len(), 9);
        let policy = Policy {
            interval: std::time::Duration::from_secs(1),
            keep: 2,
        };
        directory.prune(policy, &name(0)).unwrap();
        assert_eq!(
            Vec::from_iter(directory.list().into_keys()),
            [0, 2, 3, 6, 7, 8].map(name)
        );
        assert!(dir.path().join("catena-mine.tar.gz").exists());
    }
}
