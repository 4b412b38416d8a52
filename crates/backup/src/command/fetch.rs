//! `catena backup fetch`.

use std::{path::Path, process::ExitCode};

use anyhow::{Result, ensure};
use catena_app::module::Module;

use super::{report::report, until_interrupted};
use crate::{
    directory::{self, work_folder},
    source::Source,
};

/// Writes a backup to a new, unencrypted file, and checks it.
#[tokio::main(flavor = "current_thread")]
pub async fn fetch(
    backup: &Path,
    file: &Path,
    source: &Source,
    modules: &[&'static dyn Module],
) -> Result<ExitCode> {
    ensure!(
        !file.exists(),
        "{} exists: name another file",
        file.display()
    );

    let work = work_folder(&Path::new(".").join(file.with_file_name("")))?;
    until_interrupted(async {
        let (manifest, plain) = source.unpack(backup, work.path(), modules).await?;
        ensure!(
            plain != backup,
            "{} is an unencrypted file already",
            backup.display()
        );
        std::fs::File::open(&plain)?.sync_all()?;
        directory::publish(&plain, file)?;
        Ok(report(file, &manifest))
    })
    .await
}
