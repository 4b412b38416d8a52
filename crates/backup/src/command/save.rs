//! `catena backup [FILE]`.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Result, ensure};
use catena_app::module::Module;

use super::{Connection, create::save_in, report::report, until_interrupted};
use crate::{
    archive::Manifest,
    directory::{self, work_folder},
    names::file_name,
};

/// Saves a backup of a running system. The exit code is 1 if it is incomplete.
#[tokio::main(flavor = "current_thread")]
pub async fn save_to(
    file: Option<&Path>,
    connection: &Connection,
    modules: &[&'static dyn Module],
) -> Result<ExitCode> {
    until_interrupted(save(file, connection, modules)).await
}

async fn save(
    file: Option<&Path>,
    connection: &Connection,
    modules: &[&'static dyn Module],
) -> Result<ExitCode> {
    let (dir, name) = match file {
        Some(dir) if dir.is_dir() => (dir, None),
        Some(file) => {
            ensure!(
                !file.exists(),
                "{} exists: name another file",
                file.display()
            );
            ensure!(
                file.to_string_lossy().contains(['.', '/']),
                "{0} is no subcommand: to save a backup with this name, write ./{0}",
                file.display()
            );
            (file.parent().unwrap_or(file), file.file_name())
        }
        None => (Path::new(""), None),
    };

    let work = work_folder(&Path::new(".").join(dir))?;
    let (app, store) = connection.open()?;
    let (manifest, saved) = save_in(work.path(), &app, store, modules).await?;
    let path = match name {
        Some(name) => dir.join(name),
        None => unused_name(dir, &manifest),
    };
    ensure!(
        !path.exists(),
        "{} exists: name another file",
        path.display()
    );
    directory::publish(&saved, &path)?;
    Ok(report(&path, &manifest))
}

/// A path with the time of the backup, or with a later second if that one is taken.
fn unused_name(dir: &Path, manifest: &Manifest) -> PathBuf {
    let mut time_ms = manifest.created_ms;
    loop {
        let path = dir.join(file_name(time_ms, manifest.is_complete()));
        if !path.exists() {
            return path;
        }
        time_ms += 1000;
    }
}
