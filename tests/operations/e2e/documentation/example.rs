//! The example `basics` of `catena-app`. This test program runs as that service too, so that no
//! second program is compiled.

#[path = "../../../../crates/app/examples/basics.rs"]
mod service;

use std::{env, process::ExitCode};

use anyhow::Result;

/// The command in the manual.
pub(super) const COMMAND: &str = "cargo run --example basics";

const REQUEST: &str = "RUN_BASICS_EXAMPLE";

/// The command that the test runs instead.
pub(super) fn command(port: u16) -> Result<String> {
    let program = env::current_exe()?;
    Ok(format!(
        "env {REQUEST}=1 '{}' --listen 127.0.0.1:{port}",
        program.display()
    ))
}

pub(crate) fn run_if_requested() -> Option<ExitCode> {
    env::var_os(REQUEST)?;
    let result = service::main().inspect_err(|error| eprintln!("{error}"));
    Some(result.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS))
}
