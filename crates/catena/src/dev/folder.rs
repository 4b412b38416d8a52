//! [`Folder`]: applies a project's documents, as its CI will.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_app::module::program::Program;
use tokio::{process::Command, sync::watch};

use super::{
    edits::Edits,
    environment::use_store,
    output::{FOLDER, Output},
};

/// `catena apply` changes all documents or none, so it needs no time to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Folder {
    pub(super) path: PathBuf,
    pub(super) endpoints: String,
    pub(super) namespace: String,
    pub(super) output: Output,
}

impl Folder {
    /// Runs `catena apply`, and prints its output.
    pub(super) async fn apply(&self) -> Result<()> {
        let catena = std::env::current_exe().context("cannot find the path of this program")?;
        let mut command = Command::new(catena);
        command.arg("apply").arg(&self.path).arg("--prune");
        command.args(["--namespace", &self.namespace]);
        use_store(&mut command, &self.endpoints);

        let captured = self.output.capture(FOLDER, &mut command)?;
        let mut program = Program::start(&mut command, STOP_TIMEOUT)?;
        drop(command);
        program.wait().await?;
        let status = program.stop().await?;
        captured.finish().await;
        ensure!(
            status.success(),
            "the folder {} has a fault",
            self.path.display()
        );
        Ok(())
    }

    /// Applies the folder after each edit, and then signals `applied`. Never returns.
    pub(super) async fn follow(&self, mut edits: Edits, applied: &watch::Sender<()>) {
        loop {
            let file = edits.next().await;
            self.output.note(FOLDER, &format!("{file} has changed"));
            match self.apply().await {
                Ok(()) => applied.send_replace(()),
                Err(error) => self.report(&error),
            }
        }
    }

    pub(super) fn report(&self, error: &anyhow::Error) {
        let text = format!("{error:#}; waiting for an edit");
        self.output.note(FOLDER, &text);
    }
}
