//! [`Directory`]: the backups of a machine.
//!
//! A name has the time of its backup, so names sort by age. A file gets its name when it is verified.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use catena_collector::alerts::time;
use catena_terminal::humanized;
use catena_util::{now_ms, private};
use tempfile::TempDir;

const START: &str = "catena-";
const END: &str = ".tar.gz";
const INCOMPLETE_END: &str = "-incomplete.tar.gz";

/// The start of the names of folders with unfinished work.
const WORK: &str = ".catena-backup-";

/// Incomplete backups have their own retention, so that they never replace a complete one. A later
/// complete one replaces them.
const INCOMPLETE_KEPT: usize = 3;

/// The newest backups that are kept even if the disk is too full for the next one.
const KEPT_MIN: usize = 2;

/// How far the clocks of the machines may differ.
const CLOCK_SKEW_MS: i64 = 600_000;

/// The link to the last complete backup.
const LATEST: &str = "latest.tar.gz";

/// The name of a backup, such as `catena-20270131T120000Z.tar.gz`.
pub(crate) fn file_name(created_ms: i64, is_complete: bool) -> String {
    let end = if is_complete { END } else { INCOMPLETE_END };
    format!("{START}{}{end}", time(created_ms).replace(['-', ':'], ""))
}

pub(crate) fn is_complete(name: &str) -> bool {
    !name.ends_with(INCOMPLETE_END)
}

/// Whether [`file_name`] can return this text.
pub(crate) fn is_backup(name: &str) -> bool {
    let shape = |name: &str| name.replace(|it: char| it.is_ascii_digit(), "0");
    shape(name) == shape(&file_name(0, is_complete(name)))
}

/// The names that a retention of `keep` complete backups keeps. Names from the future have a retention
/// of their own, because it is not known whose clock is wrong.
pub(crate) fn retained<'a>(
    names: impl Iterator<Item = &'a String>,
    keep: usize,
) -> BTreeSet<&'a String> {
    let soon = file_name(now_ms() + CLOCK_SKEW_MS, true);
    let (future, names): (BTreeSet<_>, BTreeSet<_>) = names.partition(|it| **it > soon);
    let (complete, mut others): (BTreeSet<_>, BTreeSet<_>) =
        names.into_iter().partition(|it| is_complete(it));
    others.retain(|it| Some(it) > complete.last());
    let (future, future_others) = future.into_iter().partition(|it| is_complete(it));
    let groups = [
        (complete, keep),
        (others, INCOMPLETE_KEPT),
        (future, keep),
        (future_others, INCOMPLETE_KEPT),
    ];
    let newest = |(names, count): (BTreeSet<_>, _)| names.into_iter().rev().take(count);
    groups.into_iter().flat_map(newest).collect()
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
    pub(crate) fn list(&self) -> BTreeMap<String, u64> {
        let entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        let files = entries.filter_map(|entry| {
            let name = entry
                .file_name()
                .into_string()
                .ok()
                .filter(|it| is_backup(it))?;
            Some((name, entry.metadata().ok()?.len()))
        });
        files.collect()
    }

    /// The name and the size of the newest backup that is not from the future.
    pub(crate) fn newest(&self) -> Option<(String, u64)> {
        let soon = file_name(now_ms() + CLOCK_SKEW_MS, true);
        self.list().into_iter().rfind(|(name, _)| *name <= soon)
    }

    /// Applies the retention. `last` is kept even if a wrong clock has given others later names.
    pub(crate) fn prune(&self, keep: usize, last: &str) -> Result<()> {
        let files = self.list();
        let kept = retained(files.keys(), keep);
        let old = files.keys().filter(|it| !kept.contains(it) && *it != last);
        // A file that cannot be deleted must not keep the others.
        let results = Vec::from_iter(old.map(|name| self.remove(name)));
        results.into_iter().collect()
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
        let (free, files) = (self.free_bytes()?, self.list());
        let mut lacking = bytes.saturating_add(self.reserve).saturating_sub(free);
        let kept = retained(files.keys(), KEPT_MIN);
        let old = Vec::from_iter(files.iter().filter(|it| may_delete && !kept.contains(it.0)));
        ensure!(
            lacking <= old.iter().map(|it| it.1).sum::<u64>(),
            "{} has {} free, but the backup needs {}, and --backup-reserve is {}",
            self.path.display(),
            humanized(free),
            humanized(bytes),
            humanized(self.reserve)
        );
        let mut failure = Ok(());
        for (name, size) in old {
            if lacking > 0 {
                tracing::warn!(
                    file = name,
                    "deleting a backup early: the disk is too full for --backup-keep"
                );
                match self.remove(name) {
                    Ok(()) => lacking = lacking.saturating_sub(*size),
                    Err(error) => failure = Err(error),
                }
            }
        }
        if lacking == 0 { Ok(()) } else { failure }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_from_the_future_do_not_replace_present_ones() {
        let days = [-3, -2, -1, 30, 31, 32];
        let names = days.map(|day| file_name(now_ms() + day * 86_400_000, true));
        let kept = Vec::from_iter(retained(names.iter(), 2));
        assert_eq!(kept, [1, 2, 4, 5].map(|at| &names[at]));
    }

    #[test]
    fn incomplete_backups_do_not_replace_complete_ones() {
        let dir = tempfile::tempdir().unwrap();
        let name = |second: i64| file_name(second * 1000, second < 4);
        for file in (0..9).map(name).chain(["catena-mine.tar.gz".to_owned()]) {
            fs::write(dir.path().join(file), "").unwrap();
        }
        let (path, reserve) = (dir.path().to_owned(), u64::MAX);
        let directory = Directory { path, reserve };
        // Deleting would not be enough, so nothing is deleted.
        assert!(directory.make_room(1, true).is_err());
        assert_eq!(directory.list().len(), 9);
        directory.prune(2, &name(0)).unwrap();
        assert_eq!(
            Vec::from_iter(directory.list().into_keys()),
            [0, 2, 3, 6, 7, 8].map(name)
        );
        assert!(dir.path().join("catena-mine.tar.gz").exists());
    }
}
