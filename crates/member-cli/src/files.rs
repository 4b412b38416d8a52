//! Writes files that appear complete or not at all.

use std::{fs::Permissions, io::Write, os::unix::fs::PermissionsExt, path::Path};

use anyhow::{Context, Result};
use tempfile::NamedTempFile;

/// The mode of files with secrets.
pub const PRIVATE: u32 = 0o600;

/// Creates or replaces a file, and gives it this mode.
pub fn write_file(folder: &Path, name: &str, text: &str, mode: u32) -> Result<()> {
    let path = folder.join(name);
    let write = || -> Result<()> {
        // Temporary files are private from the start.
        let mut file = NamedTempFile::new_in(folder)?;
        file.write_all(text.as_bytes())?;
        let permissions = Permissions::from_mode(mode);
        file.as_file().set_permissions(permissions)?;
        file.as_file().sync_all()?;
        file.persist(&path)?;
        Ok(())
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}
