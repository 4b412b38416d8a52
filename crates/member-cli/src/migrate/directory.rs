//! [`Directory`]: the files of a move on one machine.
//!
//! ```text
//! DIR                          the new data directory; it appears when the copy is complete
//! DIR.migration/progress.json  the plan and the phase
//! DIR.migration/snapshot.db    the snapshot, until it is restored
//! DIR.migration/copy           a copy that is incomplete, or was given up
//! DIR.migration/lock           locked by the running command
//! ```

use std::{
    cell::Cell,
    fs::{self, File, TryLockError},
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt, lchown},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};
use catena_runtime::{Disk, SystemDisk, replace_file};
use catena_terminal::PROGRAM;
use catena_util::private;
use rustix::process::geteuid;
use serde::{Deserialize, Serialize};

use super::{
    origin::WRONG_STORE,
    plan::{Contents, Original, Plan},
    reservation::{self, Admit},
};

const PROGRESS: &str = "progress.json";

/// How far this machine has come. Each phase is saved before the cluster learns of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    /// The machine may have stopped the writes.
    Started,
    /// The data directory is a copy, which has accepted no write.
    Copied(Original),
    /// The new member with this id may have accepted writes.
    Released(Contents, u64),
    /// The copy must never be released.
    Cancelled,
}

/// The new data directory, and the directory beside it.
pub(super) struct Directory {
    pub(super) data: PathBuf,
    work: PathBuf,
    parent: PathBuf,
    _lock: File,
    /// The locked files of the reservation.
    reserved: Cell<Vec<File>>,
}

/// The directory beside a data directory.
pub(super) fn work_dir(data_dir: &Path) -> PathBuf {
    let mut name = data_dir.file_name().unwrap_or_default().to_owned();
    name.push(".migration");
    data_dir.with_file_name(name)
}

impl Directory {
    /// Fails while another command uses the directory.
    pub(super) fn open(data_dir: &Path) -> Result<Self> {
        let data: PathBuf = std::path::absolute(data_dir)?.components().collect();
        let parent = data.parent().filter(|parent| parent.is_dir());
        let (Some(parent), Some(_)) = (parent, data.file_name()) else {
            bail!(
                "the parent of {} must be a directory that belongs to the user of the new member",
                data.display()
            );
        };

        let work = work_dir(&data);
        let lock = private::create_dir_all(&work)
            .and_then(|()| SystemDisk.sync_dir(parent))
            .and_then(|()| private::options().create(true).open(work.join("lock")))
            .with_context(|| format!("cannot write to {}", work.display()))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => bail!(
                "another `{PROGRAM} migrate` uses {}: stop it with Ctrl-C",
                data.display()
            ),
            locked => locked.with_context(|| format!("cannot lock {}", work.display()))?,
        }

        Ok(Self {
            parent: parent.to_owned(),
            data,
            work,
            _lock: lock,
            reserved: Cell::default(),
        })
    }

    pub(super) fn snapshot(&self) -> PathBuf {
        self.work.join("snapshot.db")
    }

    pub(super) fn copy(&self) -> PathBuf {
        self.work.join("copy")
    }

    pub(super) fn progress(&self) -> Result<Option<(Plan, Phase)>> {
        let path = self.work.join(PROGRESS);
        let failed = || format!("cannot read {}", path.display());
        match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => serde_json::from_slice(&read.with_context(failed)?).with_context(failed),
        }
    }

    pub(super) fn save(&self, plan: &Plan, phase: Phase) -> Result<()> {
        let path = self.work.join(PROGRESS);
        let saved = replace_file(&SystemDisk, &path, &serde_json::to_vec(&(plan, phase))?);
        saved.with_context(|| format!("cannot write {}", path.display()))?;
        self.reserve(plan, phase)
    }

    /// Reserves the addresses of the member for the directory that may run in this phase.
    pub(super) fn reserve(&self, plan: &Plan, phase: Phase) -> Result<()> {
        let Some(origin) = &plan.origin else {
            return Ok(());
        };

        let admit = match phase {
            Phase::Released(..) => return Ok(()),
            _ if origin.is_catena => Admit::Member(plan.own().id),
            Phase::Copied(copy) => copy.incarnation.map_or(Admit::Nothing, Admit::Incarnation),
            Phase::Started | Phase::Cancelled => Admit::Nothing,
        };

        let mut urls = plan.own().peer_urls;
        urls.extend_from_slice(&plan.client_urls);
        urls.push(origin.endpoint.clone());
        let files = reservation::reserve(&self.data, urls, admit)?;
        self.reserved.set(files);
        Ok(())
    }

    /// The error for a store that has no part in the move of this directory.
    pub(super) fn wrong_store(&self) -> anyhow::Error {
        let work = self.work.display();
        anyhow::anyhow!("{WRONG_STORE}; if the old cluster is gone for good, delete {work}")
    }

    /// Fails if the data directory exists.
    pub(super) fn check_absent(&self) -> Result<()> {
        ensure!(
            self.data.symlink_metadata().is_err(),
            "{} exists: --data-dir must name a new directory",
            self.data.display()
        );
        Ok(())
    }

    /// The error for a data directory that may have writes of its own.
    pub(super) fn was_released(&self) -> anyhow::Error {
        anyhow::anyhow!(
            "{} is from an earlier move, and may have writes that the member at --endpoints lacks: \
             start the member on it; if you do not need its data, delete it and {}",
            self.data.display(),
            self.work.display()
        )
    }

    /// Deletes the snapshot, and a copy that is not the data directory.
    pub(super) fn clean(&self) -> Result<()> {
        unless_absent(fs::remove_file(self.snapshot()))
            .and_then(|()| unless_absent(fs::remove_dir_all(self.copy())))
            .with_context(|| format!("cannot clean {}", self.work.display()))
    }

    /// Makes the copy the data directory. If root does so, the files get the owner of the parent
    /// directory.
    pub(super) fn install(&self) -> Result<()> {
        let install = || {
            if geteuid().is_root() {
                give_to(&fs::metadata(&self.parent)?, &self.copy())?;
            }
            fs::rename(self.copy(), &self.data)?;
            SystemDisk.sync_dir(&self.parent)
        };
        install().with_context(|| format!("cannot create {}", self.data.display()))
    }

    /// Gives up the data directory. It is moved aside, and deleted only by the next move.
    pub(super) fn give_up(&self, plan: &Plan) -> Result<()> {
        self.save(plan, Phase::Cancelled)?;
        if self.data.exists() {
            self.clean()?;
            fs::rename(&self.data, self.copy())
                .and_then(|()| SystemDisk.sync_dir(&self.parent))
                .with_context(|| format!("cannot move {}", self.data.display()))?;
        }
        Ok(())
    }

    /// Forgets the move.
    pub(super) fn forget(&self) -> Result<()> {
        unless_absent(fs::remove_file(self.work.join(PROGRESS)))
            .and_then(|()| unless_absent(fs::remove_file(self.snapshot())))
            .with_context(|| format!("cannot clean {}", self.work.display()))
    }
}

impl Drop for Directory {
    /// Ends the reservation unless a move has begun. Removes the directory beside the data directory,
    /// if it has only the lock.
    fn drop(&mut self) {
        if matches!(self.progress(), Ok(None)) {
            reservation::release(&self.data);
        }
        if fs::read_dir(&self.work).is_ok_and(|entries| entries.count() == 1) {
            let _left_behind = fs::remove_dir_all(&self.work);
        }
    }
}

fn unless_absent(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

fn give_to(owner: &fs::Metadata, path: &Path) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        for entry in fs::read_dir(path)? {
            give_to(owner, &entry?.path())?;
        }
    }
    lchown(path, Some(owner.uid()), Some(owner.gid()))
}
