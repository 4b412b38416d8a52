//! [`Directory`]: the files of a member that heals.

use std::{
    fs::{self, File, TryLockError},
    io::ErrorKind,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};
use catena_raft::{Remedy, identity, transport::REPLACED_CLUSTER, wal_dir};
use catena_runtime::{Disk, SystemDisk, replace_file};
use catena_terminal::humanized;
use catena_util::since_1970;

use crate::{
    rebuild::{move_log_aside, unused_path},
    server::shell_quoted,
};

/// The file with the times of the last replacements, in seconds since 1970.
pub(crate) const HISTORY: &str = "healed";

/// The file in which a process tells its next start why the data cannot be used.
const DAMAGE_NOTE: &str = "member/damage";

/// A disk that needs more replacements in a day is failing, and needs a person.
const REPLACEMENTS_MAX: usize = 3;
const DAY_SECS: u64 = 24 * 60 * 60;

/// The room for two segments of the log.
const FREE_BYTES_MIN: u64 = 128 << 20;

#[derive(Clone, Debug)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    /// The log directory, if it is outside `member`.
    pub(super) wal_dir: Option<PathBuf>,
}

/// Files that are left, and cannot be used.
pub(super) struct Damage {
    pub(super) cause: String,
    /// The ids of their cluster and member, if they can be read.
    pub(super) ids: Option<(u64, u64)>,
    /// The member id in the log directory, if the data directory has another one.
    pub(super) log_owner: Option<u64>,
}

pub(super) enum Contents {
    /// The start uses the directory, or refuses it for a reason that healing must not hide.
    Present,
    Empty,
    Damaged(Damage),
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
        let note = self.path.join(DAMAGE_NOTE);
        let mut cause = fs::read_to_string(&note).ok();
        if cause.is_some() {
            fs::remove_file(&note).with_context(|| format!("cannot delete {}", note.display()))?;
        }
        let mut ids = None;
        match identity::read(&SystemDisk, &self.path) {
            Ok(identity) => ids = identity.map(|own| (own.cluster_id, own.member_id)),
            Err(error) if error.remedy() == Remedy::Replace => cause = Some(error.to_string()),
            Err(_reported_by_the_start) => return Ok(Contents::Present),
        }
        let mut log_owner = None;
        if let Some(dir) = &self.wal_dir {
            if ids.is_none() {
                ids = wal_dir::owner(&SystemDisk, dir)?;
                cause = cause.or(ids.map(|_| "the log has outlived its data directory".to_owned()));
            } else if wal_dir::is_lost(&SystemDisk, &self.path, dir)? {
                cause = Some(format!("the log in {} is missing", dir.display()));
            } else if let Ok(Some((cluster_id, owner))) = wal_dir::owner(&SystemDisk, dir)
                && ids.is_some_and(|(own_cluster, own)| own_cluster == cluster_id && own != owner)
            {
                // The member may have healed while one of its two disks was not mounted.
                cause = Some(format!(
                    "the log in {} belongs to member {owner:x}",
                    dir.display()
                ));
                log_owner = Some(owner);
            }
        }
        // The leader would refuse the ids of the old cluster as foreign files.
        if cause
            .as_ref()
            .is_some_and(|cause| cause.contains(REPLACED_CLUSTER))
        {
            ids = None;
        }
        Ok(match (cause, ids) {
            (Some(cause), ids) => Contents::Damaged(Damage {
                cause,
                ids,
                log_owner,
            }),
            (None, Some(_)) => Contents::Present,
            (None, None) => Contents::Empty,
        })
    }

    pub(super) fn note_damage(&self, cause: &str) -> Result<()> {
        let path = self.path.join(DAMAGE_NOTE);
        fs::write(&path, cause).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Fails unless a new member could run here. Files without permissions look as if they were lost.
    pub(super) fn check_fitness(&self) -> Result<()> {
        let old_bytes = accessible_bytes(&self.path.join("member"))?;
        for dir in [&self.path].into_iter().chain(&self.wal_dir) {
            let shown = dir.display();
            let created = SystemDisk
                .create_dir_all(dir)
                .and_then(|()| tempfile::tempfile_in(dir));
            created.with_context(|| {
                format!("cannot write to {shown}; check its owner and its disk")
            })?;
            let disk = rustix::fs::statvfs(dir)?;
            let free = disk.f_bavail.saturating_mul(disk.f_frsize);
            let needed = FREE_BYTES_MIN.max(if *dir == self.path { old_bytes } else { 0 });
            ensure!(
                free >= needed,
                "{shown} has {} free, and the member needs {}: free some space",
                humanized(free),
                humanized(needed)
            );
        }
        ensure!(
            self.recent_replacements().len() < REPLACEMENTS_MAX,
            "this member has healed {REPLACEMENTS_MAX} times within a day: check its disk and its memory, then run `rm {}`",
            shell_quoted(self.path.join(HISTORY))
        );
        Ok(())
    }

    /// The times of the replacements in the last day, the oldest first.
    pub(super) fn recent_replacements(&self) -> Vec<u64> {
        let text = fs::read_to_string(self.path.join(HISTORY)).unwrap_or_default();
        let times = text.lines().filter_map(|line| line.parse::<u64>().ok());
        times
            .filter(|time| time.abs_diff(since_1970().as_secs()) < DAY_SECS)
            .collect()
    }

    /// Whether files that were moved aside have data that differs from the cluster's.
    pub(super) fn keeps_other_history(&self) -> bool {
        let mut entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        entries.any(|entry| entry.path().join("diverged").exists())
    }

    pub(super) fn record_replacement(&self) -> Result<()> {
        let times = self
            .recent_replacements()
            .into_iter()
            .chain([since_1970().as_secs()]);
        let text: String = times.map(|time| time.to_string() + "\n").collect();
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
        let (member, aside) = (
            self.path.join("member"),
            unused_path(&self.path, "member.damaged"),
        );
        if member.exists() {
            fs::rename(member, &aside)?;
            moved.push(aside);
        }
        Ok(moved)
    }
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
