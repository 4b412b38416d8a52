//! Earlier releases of Catena, built from the history of the repository.

use std::{
    path::PathBuf,
    process::{Command, Stdio},
    sync::Mutex,
};

use anyhow::{Result, ensure};

use super::root;

const PREVIOUS: &str = "710f4322";

/// Builds the release before this one, and returns its program.
pub fn previous_release() -> Result<PathBuf> {
    earlier_release(PREVIOUS)
}

/// Builds only `catena-store` of that release, which takes much less time.
pub fn previous_store() -> Result<PathBuf> {
    build(PREVIOUS, "catena-store")
}

/// Builds a commit, and returns its program.
pub fn earlier_release(commit: &str) -> Result<PathBuf> {
    build(commit, "catena")
}

fn build(commit: &str, program: &str) -> Result<PathBuf> {
    // Concurrent tests would build in the same directory.
    static BUILDING: Mutex<()> = Mutex::new(());
    let _building = BUILDING.lock();

    let built = Command::new(root().join("tests/upgrade/build-release"))
        .args([commit, program])
        .stderr(Stdio::inherit())
        .output()?;
    ensure!(built.status.success(), "cannot build {commit}");
    Ok(String::from_utf8(built.stdout)?.trim_end().into())
}
