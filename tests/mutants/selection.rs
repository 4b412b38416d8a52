//! Selects the mutants that are tested by default. The selection changes with every commit. Only
//! mutants whose tests belong to the log or the store are selected, because the others take minutes
//! to build.

use std::{path::Path, process::Command};

use anyhow::Result;
use ring::digest::{Context, SHA256, digest};

use crate::{mutant::Mutant, tree};

/// Number of selected mutants.
const SELECTED: usize = 4;

/// Selects mutants by the commit id, or by the sources if there is no git repository.
pub(crate) fn selected<'a>(root: &Path, mutants: &'a [Mutant]) -> Result<Vec<&'a Mutant>> {
    let seed = match commit(root) {
        Some(id) => id,
        None => sources(root)?,
    };
    let rank = |mutant: &&Mutant| {
        let text = [&seed[..], &mutant.number.to_be_bytes()].concat();
        digest(&SHA256, &text).as_ref().to_vec()
    };
    let mut selected: Vec<&Mutant> = mutants.iter().collect();
    selected.sort_by_cached_key(rank);
    selected.retain(|mutant| mutant.command.is_quick());
    selected.truncate(SELECTED);
    Ok(selected)
}

fn commit(root: &Path) -> Option<Vec<u8>> {
    let mut git = Command::new("git");
    git.args(["rev-parse", "HEAD"]).current_dir(root);
    let output = git.output().ok()?;
    output.status.success().then_some(output.stdout)
}

fn sources(root: &Path) -> Result<Vec<u8>> {
    let mut hash = Context::new(&SHA256);
    for file in tree::files(root)? {
        hash.update(file.to_string_lossy().as_bytes());
        hash.update(&std::fs::read(root.join(&file))?);
    }
    Ok(hash.finish().as_ref().to_vec())
}
