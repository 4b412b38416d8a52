//! Copies of data directories.

use std::{fs, io, path::Path};

/// Copies a directory recursively. No process may change it meanwhile.
pub fn copy_dir(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_dir(&entry.path(), &to)?;
        } else {
            fs::copy(entry.path(), to)?;
        }
    }
    Ok(())
}

/// Replaces a directory by an earlier copy.
pub fn put_back(copy: &Path, dir: &Path) -> io::Result<()> {
    fs::remove_dir_all(dir)?;
    copy_dir(copy, dir)
}
