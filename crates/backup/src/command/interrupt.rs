//! Ends a command at a signal.

use std::process::ExitCode;

use anyhow::{Result, anyhow};
use tokio::signal::unix::{SignalKind, signal};

/// Lets a command delete its temporary files after Ctrl-C or SIGTERM.
pub(crate) async fn until_interrupted(
    command: impl Future<Output = Result<ExitCode>>,
) -> Result<ExitCode> {
    let mut termination = signal(SignalKind::terminate())?;
    tokio::select! {
        result = Box::pin(command) => result,
        _ = termination.recv() => Err(anyhow!("terminated")),
        Ok(()) = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
    }
}
