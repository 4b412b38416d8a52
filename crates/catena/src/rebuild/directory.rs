//! The files of the member that is rebuilt. None of its data is deleted.

use std::{
    fs::{self, File, TryLockError},
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt, chown},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail};
use catena_api::etcd::etcdserverpb as pb;
use catena_raft::{
    identity::{self, Identity},
    wal_dir,
};
use catena_runtime::{Disk, Runtime, SystemDisk, replace_file};
use tokio::time::{Instant, sleep};

use super::cluster::Seat;

/// How long a removed member may take to exit. It needs about a second.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Pause between two attempts to lock the log.
const LOCK_PAUSE: Duration = Duration::from_millis(100);

/// The file in the log directory that a running member locks.
const LOCK: &str = "lock";

/// The [`Seat`] of the old member, which the cluster forgets when the member is removed.
const SEAT: &str = "member/rebuild.json";

/// A data directory inside the old one, in which the new identity is prepared.
const STAGING: &str = "rebuilt";

/// The data directory of a member.
pub(super) struct Directory {
    path: PathBuf,
    /// The log directory, if it is outside the data directory.
    wal_dir: Option<PathBuf>,
    pub(super) identity: Identity,
}

impl Directory {
    pub(super) fn open(path: &Path) -> Result<Self> {
        if !path.join("member").exists() && path.join(STAGING).exists() {
            promote_staging(path).with_context(|| format!("cannot change {}", path.display()))?;
        }
        let Some(identity) = identity::read(&SystemDisk, path)? else {
            bail!("{} is not the data directory of a member", path.display());
        };
        Ok(Self {
            path: path.to_owned(),
            wal_dir: wal_dir::find(&SystemDisk, path, &identity)?,
            identity,
        })
    }

    /// Whether no member has started with this directory yet.
    pub(super) fn is_unused(&self) -> bool {
        !self.path.join("member/snap").exists()
    }

    /// Saves the seat of a member that the cluster still lists, or reads the saved seat.
    pub(super) fn remember_seat(&self, listed: Option<&pb::Member>) -> Result<Seat> {
        let path = self.path.join(SEAT);
        let Some(member) = listed else {
            let saved = fs::read(&path).with_context(|| {
                format!(
                    "member {:x} was removed from the cluster, and not by this command: add it \
                     with `etcdctl member add`",
                    self.identity.member_id
                )
            })?;
            let seat = serde_json::from_slice(&saved);
            return seat.with_context(|| format!("cannot read {}", path.display()));
        };
        let seat = Seat {
            peer_urls: member.peer_urls.clone(),
            is_learner: member.is_learner,
        };
        replace_file(&SystemDisk, &path, &serde_json::to_vec(&seat)?)
            .with_context(|| format!("cannot write {}", path.display()))?;
        Ok(seat)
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
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Some(file)),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                    sleep(LOCK_PAUSE).await
                }
                Err(TryLockError::WouldBlock) => bail!("the member still runs: stop it"),
                Err(TryLockError::Error(error)) => return Err(error).with_context(failed),
            }
        }
    }

    /// Moves the files aside, and writes the identity of the new member. Returns the directories
    /// with the old files.
    pub(super) fn replace(&self, member_id: u64) -> Result<Vec<PathBuf>> {
        let staging = self.path.join(STAGING);
        identity::open(
            &Runtime::system(),
            &staging,
            self.identity.cluster_id,
            member_id,
        )?;
        let swapped = self.swap(&staging);
        swapped.with_context(|| format!("cannot move the files of {}", self.path.display()))
    }

    fn swap(&self, staging: &Path) -> io::Result<Vec<PathBuf>> {
        let member = self.path.join("member");
        // The command may run as root, and the member as another user.
        let owner = fs::metadata(&member)?;
        for name in ["member", "member/identity"] {
            let path = staging.join(name);
            if fs::metadata(&path)?.uid() != owner.uid() {
                chown(path, Some(owner.uid()), Some(owner.gid()))?;
            }
        }
        let old_log = self.wal_dir.as_deref().map(move_log_aside).transpose()?;
        let aside = unused_path(&self.path, "member.damaged");
        fs::rename(&member, &aside)?;
        promote_staging(&self.path)?;
        Ok([aside].into_iter().chain(old_log).collect())
    }
}

fn promote_staging(data_dir: &Path) -> io::Result<()> {
    let staging = data_dir.join(STAGING);
    fs::rename(staging.join("member"), data_dir.join("member"))?;
    fs::remove_dir(staging)?;
    SystemDisk.sync_dir(data_dir)
}

/// Moves the log into a subdirectory, because the directory itself may be a mount point.
fn move_log_aside(dir: &Path) -> io::Result<PathBuf> {
    let aside = unused_path(dir, "damaged");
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
fn unused_path(dir: &Path, name: &str) -> PathBuf {
    let (mut path, mut number) = (dir.join(name), 1);
    while path.exists() {
        number += 1;
        path = dir.join(format!("{name}{number}"));
    }
    path
}
