//! Writes files and folders that appear complete or not at all.

use std::{
    fs::{self, File, Permissions},
    io::ErrorKind,
    os::unix::fs::PermissionsExt,
    path::Path,
};

use anyhow::{Context, Result, ensure};
use catena_member_cli::files::{PRIVATE, write_file};
use tempfile::Builder;

/// The mode of files without secrets.
const PUBLIC: u32 = 0o644;

/// Fails if anything has this path, even a broken link.
fn ensure_is_new(path: &Path) -> Result<()> {
    ensure!(
        path.symlink_metadata().is_err(),
        "{} exists already, and is not overwritten",
        path.display()
    );
    Ok(())
}

/// Creates a folder that only its owner can open. `fill` gets a temporary folder, which is renamed
/// at the end.
pub fn create_folder(path: &Path, fill: &dyn Fn(&Path) -> Result<()>) -> Result<()> {
    ensure_is_new(path)?;
    fill_and_rename(path, fill).with_context(|| format!("cannot create {}", path.display()))
}

fn fill_and_rename(path: &Path, fill: &dyn Fn(&Path) -> Result<()>) -> Result<()> {
    let path = std::path::absolute(path)?;
    let parent = path.parent().context("it has no parent")?;
    fs::create_dir_all(parent)?;

    let private = Permissions::from_mode(0o700);
    let mut folder = Builder::new().permissions(private).tempdir_in(parent)?;
    fill(folder.path())?;
    File::open(folder.path())?.sync_all()?;

    fs::rename(folder.path(), &path)?;
    folder.disable_cleanup(true);
    Ok(File::open(parent)?.sync_all()?)
}

/// Creates or replaces a file without secrets.
pub fn replace_file(folder: &Path, name: &str, text: &str) -> Result<()> {
    write_file(folder, name, text, PUBLIC)
}

/// Creates or replaces a file that only its owner can read.
pub(crate) fn replace_private_file(folder: &Path, name: &str, text: &str) -> Result<()> {
    write_file(folder, name, text, PRIVATE)
}

pub(crate) fn read_if_exists(path: &Path) -> Result<Option<String>> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
    }
}

/// The sorted names of the entries of a directory that `keeps` accepts, without hidden ones. A
/// missing directory has none.
pub(crate) fn entries(path: &Path, keeps: fn(&Path) -> bool) -> Result<Vec<String>> {
    let context = || format!("cannot read {}", path.display());
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.with_context(context)?,
    };

    let mut names = Vec::new();
    for entry in entries {
        let entry = entry.with_context(context)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') && keeps(&entry.path()) {
            names.push(name);
        }
    }
    names.sort_unstable();
    Ok(names)
}
