//! Generated files, with checksums that reveal changes by hand.

use std::{
    collections::BTreeMap,
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use catena_member_cli::files::{PRIVATE, write_file};
use ring::digest::{SHA256, digest};

/// The hidden file in each folder with the checksums of the files as they were generated.
const CHECKSUMS: &str = ".checksums";

/// The contents of files, by their names.
pub(crate) type Files = BTreeMap<String, String>;

pub(crate) fn checksum(text: &str) -> String {
    catena_util::hex(digest(&SHA256, text.as_bytes()).as_ref())
}

/// The files in the folder that have neither their earlier generated contents nor these.
pub(crate) fn edited(folder: &Path, files: &Files) -> Result<Vec<PathBuf>> {
    let (checksums, mut edited) = (checksums(folder)?, Vec::new());
    for (name, new) in files {
        let path = folder.join(name);
        let is_edited = |old: String| old != *new && checksums.get(name) != Some(&checksum(&old));
        edited.extend(read(&path)?.is_some_and(is_edited).then_some(path));
    }
    Ok(edited)
}

/// Writes the files that differ, and returns whether a running machine needs them. Settings can have
/// passwords, so all files are private.
pub(crate) fn write(folder: &Path, files: &Files) -> Result<bool> {
    let mut has_changed = false;
    for (name, new) in files {
        let old = read(&folder.join(name))?;
        if old.as_ref() != Some(new) {
            write_file(folder, name, new, PRIVATE)?;
            has_changed |= old.is_none_or(|old| lasting_lines(&old).ne(lasting_lines(new)));
        }
    }
    let checksums = files
        .iter()
        .map(|(name, text)| (name.clone(), checksum(text)));
    record(folder, &checksums.collect())?;
    Ok(has_changed)
}

/// A member ignores the settings of the initial cluster once it has data.
fn lasting_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|it| !it.starts_with("initial-cluster"))
}

/// Stores checksums, by the names of the files.
pub(crate) fn record(folder: &Path, checksums: &Files) -> Result<()> {
    let lines = checksums
        .iter()
        .map(|(name, sum)| format!("{sum}  {name}\n"));
    write_file(folder, CHECKSUMS, &lines.collect::<String>(), PRIVATE)
}

fn checksums(folder: &Path) -> Result<Files> {
    let text = read(&folder.join(CHECKSUMS))?.unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split_once("  "));
    Ok(Files::from_iter(
        lines.map(|(sum, name)| (name.to_owned(), sum.to_owned())),
    ))
}

/// The text of a file; `None` if it does not exist.
pub(crate) fn read(path: &Path) -> Result<Option<String>> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => (text.map(Some)).with_context(|| format!("cannot read {}", path.display())),
    }
}
