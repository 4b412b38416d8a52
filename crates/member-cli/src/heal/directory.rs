//! [`Directory`]: the files of a member that heals.

use std::{
    fs::{self, File, TryLockError},
    io::ErrorKind,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use catena_raft::{Remedy, identity, wal_dir};
use catena_runtime::{Disk, SystemDisk, replace_file};
use catena_util::since_1970;

use super::{
    diagnosis::{self, Cause, Contents, Log},
    error::CannotHeal,
};
use crate::rebuild::{move_log_aside, move_member_aside};

/// The file with the times of the last replacements, in seconds since 1970.
pub(crate) const HISTORY: &str = "healed";

/// The file in which a process tells its next start why the data cannot be used.
const DAMAGE_NOTE: &str = "member/damage";

/// The room for two segments of the log.
const FREE_BYTES_MIN: u64 = 128 << 20;

#[derive(Clone, Debug)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    /// The log directory, if it is outside `member`.
    pub(super) wal_dir: Option<PathBuf>,
}

/// Keeps a restore and a second process away from the directory of a member that waits. Its log, whose
/// lock does that otherwise, does not exist yet.
pub(crate) fn lock(data_dir: &Path) -> Result<File> {
    let dir =
        File::open(data_dir).with_context(|| format!("cannot open {}", data_dir.display()))?;
    // Some network file systems cannot lock a directory.
    if let Err(TryLockError::WouldBlock) = dir.try_lock() {
        bail!(
            "a member runs on this machine, and waits for its data in {}: stop it first",
            data_dir.display()
        );
    }
    Ok(dir)
}

impl Directory {
    /// Deletes the note about damage, so that a later start judges the files anew.
    pub(super) fn inspect(&self) -> Result<Contents> {
        let mut message = self.take_damage_note()?;
        let ids = match identity::read(&SystemDisk, &self.path) {
            Ok(identity) => identity.map(|own| (own.cluster_id, own.member_id)),
            Err(error) if error.remedy() == Remedy::Replace => {
                message = Some(error.to_string());
                None
            }
            Err(_reported_by_the_start) => return Ok(Contents::Present),
        };
        let log = self.inspect_log(ids.is_some())?;

        let reported = message.map(Cause::from_message);
        Ok(diagnosis::diagnose(ids, log, reported))
    }

    fn inspect_log(&self, has_identity: bool) -> Result<Log> {
        let Some(dir) = &self.wal_dir else {
            return Ok(Log::Unknown);
        };
        if has_identity && wal_dir::is_lost(&SystemDisk, &self.path, dir)? {
            return Ok(Log::Missing(dir.clone()));
        }

        match wal_dir::owner(&SystemDisk, dir) {
            Ok(Some(ids)) => Ok(Log::Owned(dir.clone(), ids)),
            Ok(None) => Ok(Log::Unknown),
            Err(_reported_by_the_start) if has_identity => Ok(Log::Unknown),
            Err(error) => Err(error.into()),
        }
    }

    fn take_damage_note(&self) -> Result<Option<String>> {
        let path = self.path.join(DAMAGE_NOTE);
        let Ok(message) = fs::read_to_string(&path) else {
            return Ok(None);
        };

        fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))?;
        Ok(Some(message))
    }

    pub(super) fn note_damage(&self, cause: &str) -> Result<()> {
        let path = self.path.join(DAMAGE_NOTE);
        fs::write(&path, cause).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Fails unless a new member could run here. Files without permissions look as if they were lost.
    pub(super) fn check_fitness(&self) -> Result<()> {
        let old_bytes = accessible_bytes(&self.path.join("member"))?;
        check_room(&self.path, FREE_BYTES_MIN.max(old_bytes))?;
        if let Some(dir) = &self.wal_dir {
            check_room(dir, FREE_BYTES_MIN)?;
        }

        if !diagnosis::may_heal_again(&self.history(), since_1970().as_secs()) {
            let history = self.path.join(HISTORY);
            bail!(CannotHeal::TooOften { history });
        }
        Ok(())
    }

    /// The times of the replacements in the last day, the oldest first.
    pub(super) fn recent_replacements(&self) -> Vec<u64> {
        diagnosis::recent_replacements(&self.history(), since_1970().as_secs())
    }

    fn history(&self) -> Vec<u64> {
        let text = fs::read_to_string(self.path.join(HISTORY)).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).collect()
    }

    /// Whether files that were moved aside have data that differs from the cluster's.
    pub(super) fn keeps_other_history(&self) -> bool {
        let mut entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        entries.any(|entry| entry.path().join("diverged").exists())
    }

    pub(super) fn record_replacement(&self) -> Result<()> {
        let mut times = self.recent_replacements();
        times.push(since_1970().as_secs());

        let text: String = times.iter().map(|time| time.to_string() + "\n").collect();
        let path = self.path.join(HISTORY);
        replace_file(&SystemDisk, &path, text.as_bytes())
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Returns the directories that have the old files.
    pub(super) fn move_aside(&self) -> std::io::Result<Vec<PathBuf>> {
        let mut moved = Vec::new();
        if let Some(dir) = &self.wal_dir
            && dir.join(wal_dir::OWNER).exists()
        {
            moved.push(move_log_aside(dir, "damaged")?);
        }

        if self.path.join("member").exists() {
            moved.push(move_member_aside(&self.path, "damaged")?);
        }
        Ok(moved)
    }
}

/// Creates a directory. Fails unless the process can write `needed` bytes to it.
fn check_room(dir: &Path, needed: u64) -> Result<()> {
    let shown = dir.display();
    SystemDisk
        .create_dir_all(dir)
        .and_then(|()| tempfile::tempfile_in(dir))
        .with_context(|| format!("cannot write to {shown}; check its owner and its disk"))?;

    let disk = rustix::fs::statvfs(dir)?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    if free < needed {
        let dir = dir.to_owned();
        bail!(CannotHeal::NoSpace { dir, free, needed });
    }
    Ok(())
}

/// The size of all files below a path. Fails if the process may not read and write one of them.
fn accessible_bytes(path: &Path) -> Result<u64> {
    let denied = || {
        format!(
            "cannot use {}; check its owner and its disk",
            path.display()
        )
    };

    let file = match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
        file => file.with_context(denied)?,
    };
    if file.is_dir() {
        let entries = fs::read_dir(path).with_context(denied)?;
        return entries.map(|entry| accessible_bytes(&entry?.path())).sum();
    }

    File::options()
        .read(true)
        .write(true)
        .open(path)
        .with_context(denied)?;
    Ok(file.len())
}
