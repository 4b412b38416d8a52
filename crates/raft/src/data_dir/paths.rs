//! The paths in a data directory.

use std::path::{Path, PathBuf};

/// Returns the path of each file and directory of a member; see [`crate::data_dir`].
#[derive(Clone, Debug)]
pub(crate) struct DataDirPaths {
    member: PathBuf,
    wal: PathBuf,
}

impl DataDirPaths {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self {
            member: data_dir.join("member"),
            wal: data_dir.join("member/wal"),
        }
    }

    /// Moves the log to `wal_dir`, if that is set and is not the default directory.
    pub(crate) fn with_wal_dir(mut self, wal_dir: Option<&Path>) -> Self {
        let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        if let Some(dir) = wal_dir
            .map(absolute)
            .filter(|dir| *dir != absolute(&self.wal))
        {
            self.wal = dir;
        }
        self
    }

    pub(crate) fn member(&self) -> &Path {
        &self.member
    }

    pub(crate) fn identity(&self) -> PathBuf {
        self.member.join("identity")
    }

    pub(crate) fn incarnation(&self) -> PathBuf {
        self.member.join("incarnation")
    }

    pub(crate) fn wal(&self) -> PathBuf {
        self.wal.clone()
    }

    pub(crate) fn wal_dir_record(&self) -> PathBuf {
        self.member.join("wal-dir")
    }

    pub(crate) fn forced(&self) -> PathBuf {
        self.member.join("forced")
    }

    pub(crate) fn restored(&self) -> PathBuf {
        self.member.join("restored")
    }

    pub(crate) fn terms(&self) -> PathBuf {
        self.member.join("terms")
    }

    pub(crate) fn rollback(&self) -> PathBuf {
        self.member.join("rollback")
    }

    pub(crate) fn diverged(&self) -> PathBuf {
        self.member.join("diverged")
    }

    pub(crate) fn snap(&self) -> PathBuf {
        self.member.join("snap")
    }

    /// The database file of etcd, whose data directory has the same subdirectories.
    pub(crate) fn etcd_database(&self) -> PathBuf {
        self.snap().join("db")
    }

    pub(crate) fn peers(&self) -> PathBuf {
        self.member.join("peers")
    }
}
