//! [`Device`]: the disk that holds the data of the members.

use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use rustix::fs::{major, minor, syncfs};

const SECTOR_BYTES: u64 = 512;

/// The position of the written sectors among the statistics of a block device.
const WRITTEN_FIELD: usize = 6;

/// A process's own `write_bytes` would count the pages that it has changed in the page cache, which can be
/// far larger than what is written, and would leave out the file system's metadata.
pub(super) struct Device {
    directory: File,
    statistics: PathBuf,
}

impl Device {
    /// The device of a directory.
    pub(super) fn of(path: &Path) -> Result<Self> {
        let directory = File::open(path)?;
        let id = directory.metadata()?.dev();
        let statistics = format!("/sys/dev/block/{}:{}/stat", major(id), minor(id));
        Ok(Self {
            directory,
            statistics: statistics.into(),
        })
    }

    /// Writes all changes of the file system, and returns the bytes that all programs have written so far.
    pub(super) fn written_bytes(&self) -> Result<u64> {
        syncfs(&self.directory)?;
        let text =
            fs::read_to_string(&self.statistics).context("the data must be on a block device")?;
        let sectors = text
            .split_whitespace()
            .nth(WRITTEN_FIELD)
            .context("no written sectors")?;
        Ok(sectors.parse::<u64>()? * SECTOR_BYTES)
    }
}
