//! Runs the programs that users give to `watch` and `lock`.

use std::{
    ffi::OsString,
    os::unix::process::ExitStatusExt,
    process::{ExitStatus, Stdio},
};

use super::go_text::quote;

/// Why a program did not succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ProgramFailure {
    /// The reason, without the name of the program.
    pub(super) reason: String,
    /// The exit code that `etcdctl` returns.
    pub(super) code: u8,
}

/// Runs a program with additional environment variables, and waits for its end. Its output is
/// passed through, and its standard input is empty.
pub(super) async fn run(
    command: &[OsString],
    environment: Vec<(&str, OsString)>,
) -> Result<(), ProgramFailure> {
    let Some((program, arguments)) = command.split_first() else {
        return Ok(());
    };

    let status = tokio::process::Command::new(program)
        .args(arguments)
        .envs(environment)
        .stdin(Stdio::null())
        .status()
        .await;

    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(from_status(status)),
        Err(error) => Err(ProgramFailure {
            reason: format!("cannot run {}: {error}", quote(program.as_encoded_bytes())),
            code: 1,
        }),
    }
}

fn from_status(status: ExitStatus) -> ProgramFailure {
    match status.code() {
        Some(code) => ProgramFailure {
            reason: format!("exit status {code}"),
            code: u8::try_from(code).unwrap_or(1),
        },
        None => ProgramFailure {
            reason: format!("signal: {}", status.signal().unwrap_or_default()),
            code: 255,
        },
    }
}
