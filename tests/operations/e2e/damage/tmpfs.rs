//! A small file system for tests of a full disk.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
use framework::{programs::MissingProgram, skip};

/// A mounted tmpfs; dropping it unmounts it.
pub(crate) struct Tmpfs {
    at: PathBuf,
}

impl Tmpfs {
    /// Creates the directory `at` and mounts a tmpfs of `mib` MiB on it. Without the permission to
    /// mount, reports the skipped test and returns `None`.
    pub(crate) fn mount(at: &Path, mib: u32) -> Result<Option<Self>> {
        fs::create_dir_all(at)?;
        let size = format!("size={mib}m");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &size, "tmpfs"])
            .arg(at)
            .output()
            .context("mount")?;
        if !mounted.status.success() {
            let why = String::from_utf8_lossy(&mounted.stderr).trim().to_owned();
            let missing = MissingProgram::new("a file system of limited size", why);
            skip("the full disk", &missing)?;
            return Ok(None);
        }
        Ok(Some(Self { at: at.to_owned() }))
    }

    /// Fills the file system until `left` bytes are free; returns the file that takes the space.
    pub(crate) fn fill(&self, left: u64) -> Result<PathBuf> {
        let path = self.at.join("ballast");
        File::create(&path)?;

        let free = Command::new("stat")
            .args(["-f", "-c", "%a %S"])
            .arg(&self.at)
            .output()?;
        let text = String::from_utf8(free.stdout)?;
        let (blocks, size) = text.trim().split_once(' ').context("two numbers")?;
        let free: u64 = blocks.parse::<u64>()? * size.parse::<u64>()?;
        ensure!(free > left, "only {free} bytes are free");

        let done = Command::new("fallocate")
            .args(["-l", &(free - left).to_string()])
            .arg(&path)
            .status()?;
        ensure!(done.success(), "fallocate failed");
        Ok(path)
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        // Lazily, in case a process still has a file open there. A mount that cannot be removed
        // ends with the next reboot.
        let _unmounted = Command::new("umount").arg("--lazy").arg(&self.at).status();
    }
}
