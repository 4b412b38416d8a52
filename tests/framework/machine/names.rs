//! Names and directories of the resources that test processes create.

use std::{
    path::PathBuf,
    process,
    sync::atomic::{AtomicU32, Ordering},
};

use anyhow::{Context, Result};
use tempfile::TempDir;

/// Prefix of the names of directories and control groups that test processes create.
pub(super) const NAME_PREFIX: &str = "catena-test-";

/// Creates the directory of a run, which is removed when the value is dropped.
pub fn work_dir() -> Result<TempDir> {
    let prefix = format!("{NAME_PREFIX}{}-", process::id());
    let dir = tempfile::Builder::new().prefix(&prefix).tempdir();
    dir.context("cannot create the directory of the run")
}

/// Returns a number that is unique in this process.
pub(super) fn next_number() -> u32 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// The path of a script.
pub(super) fn tool(name: &str) -> PathBuf {
    crate::root()
        .join("tests/store/robustness/tools")
        .join(name)
}
