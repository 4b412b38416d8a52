//! [`Recovery`]: replaces the data of a stopped member by a snapshot, as a member of a new cluster.
//!
//! The new data is complete before it takes the place of the old data, which is never deleted.

use std::{
    collections::BTreeMap,
    fs::{self, File, TryLockError},
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt, lchown},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use catena_api::KeyValue;
use catena_key_roots::REVISION_BUMP;
use catena_raft::{
    restore::{Restore, restore},
    wal_dir,
};
use catena_runtime::{Disk, Runtime, SystemDisk};
use catena_store::bbolt::{DigestCheck, Reader};
use rustix::process::geteuid;

use super::{Discard, filter, open_file, restore::new_member};
use crate::{
    config::ServerSettings,
    rebuild::{LOCK, create_with_owner_of_parent, move_log_aside, move_member_aside},
    server::open_ports::OpenPorts,
};

/// A folder in the data directory, in which the new data is prepared.
const STAGING: &str = "restoring";

/// The file with the revision at which a restored member has begun.
const FIRST_REVISION: &str = "member/restored";

/// A restore creates this file, and the first start of the member deletes it.
const NOT_STARTED: &str = "member/forced";

/// Checks the hash and all pages of a snapshot file. Returns its revision and its number of keys.
pub fn verify(snapshot: &Path) -> Result<(i64, u64)> {
    let status = open(snapshot)?.status()?;
    Ok((status.revision, status.total_keys))
}

/// The keys with this prefix in a snapshot file.
pub fn keys(snapshot: &Path, prefix: &[u8]) -> Result<BTreeMap<Vec<u8>, KeyValue>> {
    filter::present_keys(&open(snapshot)?, prefix)
}

fn open(snapshot: &Path) -> Result<Reader> {
    Ok(Reader::open(open_file(snapshot)?, DigestCheck::Required)?)
}

/// Fails if the member runs. Otherwise it cannot start with its data until the lock is dropped.
pub fn lock_member(member: &ServerSettings) -> Result<Option<File>> {
    if member.server.data_dir.exists() {
        crate::heal::lock(&member.server.data_dir)?;
    }

    let dir = member.options.recovery.wal_dir.clone();
    let dir = dir.unwrap_or_else(|| member.server.data_dir.join("member/wal"));
    let path = dir.join(LOCK);
    let failed = || format!("cannot lock {}", path.display());
    let file = match File::options().write(true).open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened.with_context(failed)?,
    };
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => bail!("the member runs on this machine: stop it first"),
        Err(TryLockError::Error(error)) => Err(error).with_context(failed),
    }
}

/// The restore of one member. All members need the same values, apart from their own name and paths.
pub struct Recovery {
    target: Restore,
    data_dir: PathBuf,
    first_revision: i64,
    /// Whether the member is alone, serves only this machine, and takes no certificates of clients.
    is_trial: bool,
}

impl Recovery {
    /// `token` and `revision` are those of the snapshot. Each `attempt`, from 1 on, gives another
    /// cluster with a higher revision. Changes no file.
    pub fn new(member: &ServerSettings, token: &str, revision: i64, attempt: u16) -> Result<Self> {
        let mut config = member.server.clone();
        config.token = format!("{token}-{attempt}");
        let target = new_member(&config, config.data_dir.join(STAGING).join("data"));
        let revision_bump = REVISION_BUMP * i64::from(attempt);
        let first_revision = revision.saturating_add(revision_bump);

        let text = fs::read_to_string(config.data_dir.join(FIRST_REVISION));
        if let Some(earlier) = text.ok().and_then(|it| it.trim().parse::<i64>().ok()) {
            let needed = Self::attempt_after(earlier, revision);
            ensure!(
                i64::from(attempt) >= needed || config.data_dir.join(NOT_STARTED).exists(),
                "this member has run since an earlier restore, so clients may know the revisions \
                 that this restore would use: add --attempt {needed} on all machines. If a majority of \
                 the machines runs with the right backup, replace this member instead"
            );
        }

        Ok(Self {
            target: Restore {
                wal_dir: member.options.recovery.wal_dir.clone(),
                revision_bump,
                ..target.map_err(|error| anyhow!(error))?
            },
            is_trial: config.initial_cluster.len() == 1
                && !member.tls.verifies_clients()
                && OpenPorts::of(member).clients.is_none(),
            data_dir: config.data_dir,
            first_revision,
        })
    }

    /// The first attempt that raises `revision` above those of a cluster that has begun at `earlier`.
    pub fn attempt_after(earlier: i64, revision: i64) -> i64 {
        let distance = earlier
            .saturating_sub(revision)
            .saturating_add(REVISION_BUMP / 2);
        (distance / REVISION_BUMP + 1).max(1)
    }

    /// The revision at which the new cluster begins.
    pub fn first_revision(&self) -> i64 {
        self.first_revision
    }

    /// The id of the new cluster.
    pub fn cluster_id(&self) -> u64 {
        self.target.cluster_id
    }

    /// Creates the member's data, and returns the folders with its old data. `lock` is that of
    /// [`lock_member`].
    pub async fn run(
        self,
        snapshot: &Path,
        discard: Discard,
        lock: Option<File>,
    ) -> Result<Vec<PathBuf>> {
        let (dir, log_dir) = (&self.data_dir, self.target.wal_dir.clone());
        let (staging, staged) = (dir.join(STAGING), self.target.data_dir.clone());
        if staging.exists() {
            fs::remove_dir_all(&staging)?;
        }
        create_with_owner_of_parent(&std::path::absolute(&staging)?)?;

        let filtered = staging.join("snapshot.db");
        let source = open(snapshot)?;
        let disables_auth = self.is_trial && filter::needs_certificates(&source)?;
        if disables_auth {
            crate::print_to_stderr(
                "warning: authentication is off in this copy, because root has no password and the member takes no certificates; \
                 every user of this machine can read it",
            );
        }
        filter::write(source, discard, disables_auth, &filtered)?;

        let mut old = Vec::new();
        if let Some(log_dir) = &log_dir {
            create_with_owner_of_parent(&std::path::absolute(log_dir)?)?;
            if log_dir.join(wal_dir::OWNER).exists() {
                old.push(move_log_aside(log_dir, "before-restore")?);
            }
        }

        // A separate directory has the same lock for the new log.
        let _lock = lock.filter(|_| log_dir.is_none());
        restore(&Runtime::system(), self.target, open(&filtered)?).await?;
        fs::write(staged.join(FIRST_REVISION), self.first_revision.to_string())?;

        for dir in [&staging].into_iter().chain(&log_dir) {
            give_files_to_owner(dir)?;
        }

        let member = dir.join("member");
        if member.exists() {
            old.push(move_member_aside(dir, "before-restore")?);
        }
        fs::rename(staged.join("member"), member)?;
        SystemDisk.sync_dir(dir)?;
        fs::remove_dir_all(staging)?;
        Ok(old)
    }
}

/// The command may run as root, and the member as the user who owns `dir`.
pub(super) fn give_files_to_owner(dir: &Path) -> io::Result<()> {
    if !geteuid().is_root() {
        return Ok(());
    }
    let owner = fs::metadata(dir)?;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        lchown(entry.path(), Some(owner.uid()), Some(owner.gid()))?;
        if entry.file_type()?.is_dir() {
            give_files_to_owner(&entry.path())?;
        }
    }
    Ok(())
}
