//! Writes files and folders that appear complete or not at all.

use std::{
    fs::{self, File, Permissions},
    io::ErrorKind,
    os::unix::fs::PermissionsExt,
    path::Path,
};

use anyhow::{Context, Result, ensure};
use catena_member_cli::{files::write_file, server::shell_quoted};
use tempfile::Builder;

use crate::disk::authority::{CA, Holder, ROOT};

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
    let create = || -> Result<()> {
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
    };
    create().with_context(|| format!("cannot create {}", path.display()))
}

/// Creates or replaces a file without secrets.
pub fn replace_file(folder: &Path, name: &str, text: &str) -> Result<()> {
    write_file(folder, name, text, PUBLIC)
}

/// Shell commands that make etcdctl and `catena ctl` use the certificate of `root` in `folder`.
pub fn client_variables(folder: &Path) -> Result<String> {
    let folder = std::path::absolute(folder)?;
    let root = Holder::Client(ROOT.to_owned());
    let files = [
        ("CACERT", CA),
        ("CERT", root.certificate_file()),
        ("KEY", root.key_file()),
    ];
    let lines = files.map(|(name, file)| {
        let path = shell_quoted(folder.join(file));
        format!("export ETCDCTL_{name}={path} CATENA_{name}={path}\n")
    });
    Ok(lines.concat())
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
