//! The files of the member that is rebuilt. None of its data is deleted.

use std::{
    fs::{self, File, TryLockError},
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt, chown},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use catena_raft::{
    Remedy,
    identity::{self, Identity},
    wal_dir,
};
use catena_runtime::{Disk, Runtime, SystemDisk, replace_file};
use rustix::process::geteuid;
use tokio::time::{Instant, sleep};

use super::decide::Seat;

/// How long a removed member may take to exit. It needs about a second.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Pause between two attempts to lock the log.
const LOCK_PAUSE: Duration = Duration::from_millis(100);

/// The file in the log directory that a running member locks.
pub(crate) const LOCK: &str = "lock";

/// The [`Seat`] of the old member, which the cluster forgets when the member is removed.
const SEAT: &str = "member/rebuild.json";

/// A data directory inside the old one, in which the new identity is prepared.
const STAGING: &str = "rebuilt";

/// The data directory of a member.
pub(super) struct Directory {
    path: PathBuf,
    /// The log directory, if it is outside the data directory.
    wal_dir: Option<PathBuf>,
    /// `None` if the identity is lost or damaged.
    pub(super) identity: Option<Identity>,
}

impl Directory {
    /// Accepts a directory without a readable identity only if `has_peer_urls`.
    pub(super) fn open(path: &Path, has_peer_urls: bool) -> Result<Self> {
        if !path.join("member").exists() && path.join(STAGING).exists() {
            promote_staging(path).with_context(|| format!("cannot change {}", path.display()))?;
        }

        let identity = match identity::read(&SystemDisk, path) {
            Err(error) if error.remedy() == Remedy::Replace => None,
            identity => identity?,
        };
        ensure!(
            identity.is_some() || has_peer_urls,
            "{} is not the data directory of a member: check --data-dir; if the member has lost \
             its data or its identity file, add its --peer-urls, and its --wal-dir if it has one",
            path.display()
        );

        let wal_dir = match &identity {
            Some(identity) => wal_dir::find(&SystemDisk, path, identity)?,
            None => None,
        };
        Ok(Self {
            path: path.to_owned(),
            wal_dir,
            identity,
        })
    }

    /// Sets the log directory, unless the data directory names it. Refuses the log of another member.
    pub(super) fn use_wal_dir(&mut self, dir: &Path, cluster_id: u64, id: u64) -> Result<()> {
        if self.wal_dir.is_none() && wal_dir::has_log_of(&SystemDisk, dir, cluster_id, id)? {
            self.wal_dir = Some(dir.to_owned());
        }
        Ok(())
    }

    /// Whether no member has started with this directory yet.
    pub(super) fn is_unused(&self) -> bool {
        !self.path.join("member/snap").exists()
    }

    pub(super) fn has_files(&self) -> bool {
        self.path.join("member").exists()
    }

    /// The seat that an interrupted run has saved.
    pub(super) fn saved_seat(&self) -> Result<Option<Seat>> {
        let path = self.path.join(SEAT);
        let failed = || format!("cannot read {}", path.display());

        let json = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.with_context(failed)?,
        };
        serde_json::from_slice(&json).with_context(failed)
    }

    /// Saves the seat for a second run. Creates the data directory if it is lost.
    pub(super) fn save(&self, seat: &Seat) -> Result<()> {
        let path = self.path.join(SEAT);
        let json = serde_json::to_vec(seat)?;

        std::path::absolute(self.path.join("member"))
            .and_then(|member| create_with_owner_of_parent(&member))
            .and_then(|()| replace_file(&SystemDisk, &path, &json))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Waits until no process uses the log. Returns its lock, which keeps the member from starting.
    pub(super) async fn wait_for_exit(&self) -> Result<Option<File>> {
        let dir = self.wal_dir.clone();
        let path = dir
            .unwrap_or_else(|| self.path.join("member/wal"))
            .join(LOCK);
        let failed = || format!("cannot lock {}", path.display());
        let file = match File::options().write(true).open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened.with_context(failed)?,
        };

        let deadline = Instant::now() + EXIT_TIMEOUT;
        let mut has_waited = false;
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Some(file)),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                    if !std::mem::replace(&mut has_waited, true) {
                        crate::print("waiting for the member to exit; stop it if it does not");
                    }
                    sleep(LOCK_PAUSE).await;
                }
                Err(TryLockError::WouldBlock) => bail!("the member still runs: stop it"),
                Err(TryLockError::Error(error)) => return Err(error).with_context(failed),
            }
        }
    }

    /// Moves the files aside, and writes the identity of the new member. Returns the directories
    /// with the old files.
    pub(super) fn replace(&self, cluster_id: u64, member_id: u64) -> Result<Vec<PathBuf>> {
        let staging = self.path.join(STAGING);
        // An interrupted run may have prepared another id.
        let prepared = staging.join("member/identity");
        if prepared.exists() {
            fs::remove_file(&prepared)
                .with_context(|| format!("cannot remove {}", prepared.display()))?;
        }
        identity::open(&Runtime::system(), &staging, cluster_id, member_id)?;
        let swapped = self.swap(&staging);
        swapped.with_context(|| format!("cannot move the files of {}", self.path.display()))
    }

    fn swap(&self, staging: &Path) -> io::Result<Vec<PathBuf>> {
        // The command may run as root, and the member as another user.
        let owner = fs::metadata(self.path.join("member"))?;
        for name in ["member", "member/identity"] {
            let path = staging.join(name);
            if fs::metadata(&path)?.uid() != owner.uid() {
                chown(path, Some(owner.uid()), Some(owner.gid()))?;
            }
        }

        let move_log = |dir: &Path| move_log_aside(dir, "damaged");
        let old_log = self.wal_dir.as_deref().map(move_log).transpose()?;
        let aside = move_member_aside(&self.path, "damaged")?;
        promote_staging(&self.path)?;
        Ok([aside].into_iter().chain(old_log).collect())
    }
}

/// Creates a directory and its missing parents. If root creates them, they get the owner of the
/// existing parent, who is usually the user of the member.
pub fn create_with_owner_of_parent(dir: &Path) -> io::Result<()> {
    let Some(parent) = dir.parent().filter(|_| !dir.exists()) else {
        return Ok(());
    };
    create_with_owner_of_parent(parent)?;
    SystemDisk.create_dir_all(dir)?;
    if geteuid().is_root() {
        let owner = fs::metadata(parent)?;
        chown(dir, Some(owner.uid()), Some(owner.gid()))?;
    }
    SystemDisk.sync_dir(parent)
}

fn promote_staging(data_dir: &Path) -> io::Result<()> {
    let staging = data_dir.join(STAGING);
    fs::rename(staging.join("member"), data_dir.join("member"))?;
    fs::remove_dir(staging)?;
    SystemDisk.sync_dir(data_dir)
}

/// Renames `member` to `member.SUFFIX`, with a number if that name is taken, and returns the new
/// path. Does not sync the data directory.
pub(crate) fn move_member_aside(data_dir: &Path, suffix: &str) -> io::Result<PathBuf> {
    let aside = unused_path(data_dir, &format!("member.{suffix}"));
    fs::rename(data_dir.join("member"), &aside)?;
    Ok(aside)
}

/// Moves the log into a subdirectory, because the directory itself may be a mount point.
pub(crate) fn move_log_aside(dir: &Path, name: &str) -> io::Result<PathBuf> {
    let aside = unused_path(dir, name);
    SystemDisk.create_dir_all(&aside)?;
    let names = SystemDisk.list(dir)?;
    let segments = names
        .iter()
        .map(String::as_str)
        .filter(|name| name.ends_with(".wal"));
    // The owner comes last, so that a second run finds the directory if this run is interrupted.
    for name in segments.chain([wal_dir::OWNER]) {
        fs::rename(dir.join(name), aside.join(name))?;
    }
    SystemDisk.sync_dir(&aside)?;
    SystemDisk.sync_dir(dir)?;
    Ok(aside)
}

/// The first of `name`, `name2`, `name3` … that does not exist in `dir`.
pub fn unused_path(dir: &Path, name: &str) -> PathBuf {
    let mut path = dir.join(name);
    let mut number = 1;
    while path.exists() {
        number += 1;
        path = dir.join(format!("{name}{number}"));
    }
    path
}
