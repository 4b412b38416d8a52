//! Queries the repository.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::root;

/// Runs git in this repository and returns its output.
pub fn git(args: &[&str]) -> Result<String> {
    let output = Command::new("git").args(args).current_dir(root()).output();
    let output = output.context("git cannot be run")?;
    ensure!(
        output.status.success(),
        "git {}: {}",
        args.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// The commit that a report names. It ends with `-dirty` if other files than docs and reports have changed.
pub fn commit() -> Result<String> {
    let changed = git(&[
        "diff",
        "--name-only",
        "HEAD",
        "--",
        ":!*.md",
        ":!benches/results",
    ])?;
    let suffix = if changed.is_empty() { "" } else { "-dirty" };
    Ok(git(&["rev-parse", "--short=8", "HEAD"])? + suffix)
}
