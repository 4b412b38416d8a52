//! A disk for one member, which can lose power, block or be full.

use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use super::{
    command::{run, run_blocking},
    names::{next_number, tool},
};

/// Size of the disk; its image is a sparse file.
const MIB: &str = "512";
/// Space that is left on a full disk: less than the increment by which a log or an engine grows.
const LEFT_BYTES: u64 = 64 << 10;

/// The error of the system if the space is not available.
const NO_SPACE: &str = "No space left on device";

/// Prefix of the files that only use space.
const BALLAST: &str = "ballast";

/// An XFS file system on a loop device, created by `tools/powercut.sh`. Dropping it unmounts and
/// removes it.
#[derive(Debug)]
pub struct Disk {
    dir: PathBuf,
}

impl Disk {
    /// Creates and mounts a disk. The directory must not exist.
    pub async fn make(dir: &Path) -> Result<Self> {
        let disk = Self {
            dir: dir.to_owned(),
        };
        disk.tool("make", &[MIB]).await?;
        Ok(disk)
    }

    /// The mount point.
    pub fn mounted(&self) -> PathBuf {
        self.dir.join("mnt")
    }

    /// Cuts the power, then kills the process. Nothing is written in between.
    pub async fn cut(&self, pid: u32) -> Result<()> {
        self.tool("cut", &[&pid.to_string()]).await?;
        Ok(())
    }

    /// Restores the power. Everything that was not synced is lost.
    pub async fn remount(&self) -> Result<()> {
        self.tool("remount", &[]).await?;
        Ok(())
    }

    /// Blocks all writes for some seconds, and returns after that.
    pub async fn stall(&self, seconds: u32) -> Result<()> {
        self.tool("stall", &[&seconds.to_string()]).await?;
        Ok(())
    }

    /// The state that the script reports, such as `mounted` or `cut`.
    pub async fn status(&self) -> Result<String> {
        Ok(self.tool("status", &[]).await?.trim().to_owned())
    }

    /// Fills the disk except for a small rest. A full file system releases reserved space, so this
    /// must be repeated while the disk is to stay full.
    pub async fn fill(&self) -> Result<()> {
        let bytes = self.free_bytes().await?.saturating_sub(LEFT_BYTES);
        if bytes > 0 {
            let ballast = self.mounted().join(format!("{BALLAST}{}", next_number()));
            let args = ["fallocate", "-l", &bytes.to_string()].map(OsString::from);
            let taken = run(&[&args, &[ballast.into_os_string()][..]].concat()).await;
            // The member may have used the space first. The next call takes what is left.
            if let Err(error) = taken
                && !error.to_string().contains(NO_SPACE)
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// Removes the files of [`Disk::fill`].
    pub fn empty(&self) -> Result<()> {
        for entry in fs::read_dir(self.mounted())? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(BALLAST) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Free space in bytes.
    pub async fn free_bytes(&self) -> Result<u64> {
        let mount = self.mounted();
        let args = ["stat", "-f", "-c", "%a %S"].map(AsRef::as_ref);
        let printed = run(&[&args, &[mount.as_os_str()][..]].concat()).await?;
        let (blocks, size) = printed.trim().split_once(' ').context("two numbers")?;
        Ok(blocks.parse::<u64>()? * size.parse::<u64>()?)
    }

    async fn tool(&self, verb: &str, rest: &[&str]) -> Result<String> {
        let script = tool("powercut.sh");
        let mut args = vec![script.as_os_str(), verb.as_ref(), self.dir.as_os_str()];
        args.extend(rest.iter().map(AsRef::<std::ffi::OsStr>::as_ref));
        run(&args).await
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let script = tool("powercut.sh");
        run_blocking(&[script.as_os_str(), "remove".as_ref(), self.dir.as_os_str()]);
    }
}
