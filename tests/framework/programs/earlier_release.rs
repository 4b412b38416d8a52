//! The previous release of Catena, built from the history of the repository.

use std::{path::PathBuf, process::Stdio};

use anyhow::{Result, ensure};

use super::{cargo::without_test_variables, root};

const PREVIOUS: &str = "710f4322";

/// Builds the release before this one, and returns its program.
pub fn previous_release() -> Result<PathBuf> {
    build(&["catena", "--features=catena/database-servers"])
}

/// Builds only `catena-store` of that release, which takes much less time.
pub fn previous_store() -> Result<PathBuf> {
    build(&["catena-store"])
}

/// `arguments` are the name of the program, and further arguments of cargo.
fn build(arguments: &[&str]) -> Result<PathBuf> {
    let built = without_test_variables(root().join("tests/upgrade/build-release"))
        .arg(PREVIOUS)
        .args(arguments)
        .stderr(Stdio::inherit())
        .output()?;
    ensure!(built.status.success(), "cannot build {PREVIOUS}");
    Ok(String::from_utf8(built.stdout)?.trim_end().into())
}
