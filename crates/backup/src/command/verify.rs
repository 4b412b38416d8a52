//! `catena backup verify`.

use std::{path::Path, process::ExitCode};

use anyhow::Result;
use catena_app::module::Module;

use super::{report::report, until_interrupted};
use crate::{directory::work_folder, source::Source};

/// Checks a backup. The exit code is 1 if it is damaged or incomplete.
#[tokio::main(flavor = "current_thread")]
pub async fn verify(
    backup: &Path,
    source: &Source,
    modules: &[&'static dyn Module],
) -> Result<ExitCode> {
    let work = work_folder(&std::env::temp_dir())?;
    until_interrupted(async {
        let (manifest, _) = source.unpack(backup, work.path(), modules).await?;
        Ok(report(backup, &manifest))
    })
    .await
}
