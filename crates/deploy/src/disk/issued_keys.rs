//! Which key was in which folder. With this list, `admin` alone can lock out a key whose folder is lost.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};

use super::{
    authority::read_certificate,
    directory::Directory,
    files::{read_if_exists, replace_private_file},
};
use crate::model::holder::Keyholder;

/// It has lines `KEY-ID FOLDER`, and only grows.
const FILE: &str = "issued-keys";

const KEY_ID_DIGITS: usize = 32;

fn read(directory: &Directory) -> Result<BTreeSet<(PathBuf, String)>> {
    let path = directory.admin().join(FILE);
    let text = read_if_exists(&path)?.unwrap_or_default();
    let lines = text.lines().map(catena_text::trim);

    let mut keys = BTreeSet::new();
    for line in lines.filter(|line| !line.is_empty()) {
        let (key_id, folder) = line
            .split_once(' ')
            .filter(|(key_id, _)| key_id.len() == KEY_ID_DIGITS)
            .with_context(|| format!("{} has the damaged line {line:?}", path.display()))?;
        keys.insert((folder.into(), key_id.to_owned()));
    }
    Ok(keys)
}

/// Adds the keys that these holders have now. A folder whose files were moved away adds nothing.
pub(crate) fn record(directory: &Directory, keyholders: &[Keyholder]) -> Result<()> {
    let mut keys = read(directory)?;
    for keyholder in keyholders {
        if keyholder.certificate_path().exists() {
            let folder = keyholder.folder.strip_prefix(&directory.path)?;
            keys.insert((folder.to_owned(), read_certificate(keyholder)?.key_id));
        }
    }

    let mut text = String::new();
    for (folder, key_id) in keys {
        text += &format!("{key_id} {}\n", folder.display());
    }
    replace_private_file(&directory.admin(), FILE, &text)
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
