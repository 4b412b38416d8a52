//! Which key was in which folder. With this list, `admin` alone can lock out a key whose folder is lost.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use catena_member_cli::files::{PRIVATE, write_file};

use crate::{
    disk::directory::{ADMIN, Directory, Keyholder},
    disk::generated,
    disk::renewals::certificate,
};

/// It has lines `KEY-ID FOLDER`, and only grows.
const FILE: &str = "issued-keys";

fn read(directory: &Directory) -> Result<BTreeSet<(PathBuf, String)>> {
    let path = directory.path.join(ADMIN).join(FILE);
    let text = generated::read(&path)?.unwrap_or_default();
    let parse = |line: &str| {
        let fields = line
            .split_once(' ')
            .filter(|(key_id, _)| key_id.len() == 32);
        let (key_id, folder) =
            fields.with_context(|| format!("{} has the damaged line {line:?}", path.display()))?;
        Ok((folder.into(), key_id.to_owned()))
    };
    text.lines()
        .map(catena_text::trim)
        .filter(|line| !line.is_empty())
        .map(parse)
        .collect()
}

/// Adds the keys that these holders have now. A folder whose files were moved away adds nothing.
pub(crate) fn record(directory: &Directory, holders: &[Keyholder]) -> Result<()> {
    let mut keys = read(directory)?;
    for holder in holders
        .iter()
        .filter(|(holder, folder)| folder.join(holder.certificate_file()).exists())
    {
        keys.insert((
            holder.1.strip_prefix(&directory.path)?.to_owned(),
            certificate(holder)?.key_id,
        ));
    }
    let lines = keys
        .iter()
        .map(|(folder, key_id)| format!("{key_id} {}\n", folder.display()));
    write_file(
        &directory.path.join(ADMIN),
        FILE,
        &String::from_iter(lines),
        PRIVATE,
    )
}

/// The ids of all keys that were ever in these folders.
pub(crate) fn in_folders(
    directory: &Directory,
    is_wanted: impl Fn(&Path) -> bool,
) -> Result<Vec<String>> {
    let mut keys = read(directory)?;
    keys.retain(|(folder, _)| is_wanted(&directory.path.join(folder)));
    Ok(keys.into_iter().map(|(_, key_id)| key_id).collect())
}
