//! Generated files, with checksums that reveal changes by hand.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::Result;

use super::files::{read_if_exists, replace_private_file};
use crate::{
    decide::edits::{checksum, is_edited, must_be_copied},
    model::layout::Files,
};

/// The hidden file in each folder with the checksums of the files as they were generated.
const CHECKSUMS: &str = ".checksums";

/// The files in the folder that have neither their earlier generated contents nor these.
pub(super) fn edited(folder: &Path, files: &Files) -> Result<Vec<PathBuf>> {
    let text = read_if_exists(&folder.join(CHECKSUMS))?.unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split_once("  "));
    let checksums: BTreeMap<&str, &str> = lines.map(|(sum, name)| (name, sum)).collect();

    let mut edited = Vec::new();
    for (name, new) in files {
        let path = folder.join(name);
        let recorded = checksums.get(name.as_str()).copied();
        if let Some(old) = read_if_exists(&path)?
            && is_edited(&old, new, recorded)
        {
            edited.push(path);
        }
    }
    Ok(edited)
}

/// Writes the files that differ, and returns whether a running machine needs them. Settings can have
/// passwords, so all files are private.
pub(super) fn write(folder: &Path, files: &Files) -> Result<bool> {
    let mut has_changed = false;
    let mut checksums = Vec::new();
    for (name, new) in files {
        let old = read_if_exists(&folder.join(name))?;
        if old.as_ref() != Some(new) {
            replace_private_file(folder, name, new)?;
            has_changed |= must_be_copied(old.as_deref(), new);
        }
        checksums.push((name.as_str(), checksum(new)));
    }

    record(folder, &checksums)?;
    Ok(has_changed)
}

/// Stores the names of files with their checksums.
pub(super) fn record(folder: &Path, checksums: &[(&str, String)]) -> Result<()> {
    let mut text = String::new();
    for (name, sum) in checksums {
        text += &format!("{sum}  {name}\n");
    }
    replace_private_file(folder, CHECKSUMS, &text)
}
