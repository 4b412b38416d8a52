//! Internal: `etcdctl`, the command line client of etcd's API v3. Only Catena's programs use it.
//!
//! Commands, flags, output and exit codes are those of etcdctl 3.7.1, so that scripts work with
//! either program. `tests/operations/e2e/etcdctl/same_output.rs` runs both and compares them.
//!
//! | module | contents |
//! |---|---|
//! | `command_line`, `command_path`, `flag_values` | the definition of the command line, and how it is parsed |
//! | `globals`, `session` | the global flags, and the connection that they describe |
//! | `kv`, `cluster`, `concurrency`, `auth`, `check`, `utility` | the commands, grouped as in etcdctl's help |
//! | `output`, `go_text` | the formats of `--write-out`; text as Go prints and reads it |
//! | `failure` | error texts and exit codes |
//! | [`go_values`], [`srv`], [`TlsFiles`] | shared with the other commands of the binary |
//!
//! Deliberate differences: unverified TLS is not supported, so its flag is
//! refused. The client does not log, so stderr has only errors and warnings. A request to a store
//! that cannot be reached always ends after `--command-timeout`. A missing or unknown subcommand is
//! an error.

mod auth;
mod check;
mod cluster;
mod command_line;
mod command_path;
mod concurrency;
mod failure;
mod flag_values;
mod globals;
mod go_text;
pub mod go_values;
mod kv;
mod output;
mod password;
mod program;
mod session;
pub mod srv;
mod tls_files;
mod utility;

use std::{ffi::OsString, process::ExitCode};

use catena_terminal::{print, print_to_stderr};
use command_line::Command;
pub use command_line::{Etcdctl, with_go_syntax};
pub use command_path::with_command_first;
use failure::Failure;
use output::print_bytes;
pub use tls_files::TlsFiles;

/// etcd's error for a user without permission. The store answered, so it is healthy.
pub const PERMISSION_DENIED: &str = "etcdserver: permission denied";

/// Runs as `etcdctl`. The first argument is the name of the program. `version` is the output of
/// `etcdctl version`.
pub fn main(arguments: &[OsString], version: &str) -> ExitCode {
    let etcdctl = match command_line::parse(arguments) {
        Ok(etcdctl) => etcdctl,
        Err(code) => return code,
    };
    match run(etcdctl, version) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn run(mut etcdctl: Etcdctl, version: &str) -> Result<(), Failure> {
    if !matches!(
        etcdctl.command,
        Command::Completion(_) | Command::Options | Command::Version
    ) {
        etcdctl.globals.discover_endpoints()?;
    }

    let globals = &etcdctl.globals;
    match etcdctl.command {
        Command::Compaction(command) => command.run(globals).await,
        Command::Del(command) => command.run(globals).await,
        Command::Get(command) => command.run(globals).await,
        Command::Lease(command) => command.run(globals).await,
        Command::Put(command) => command.run(globals).await,
        Command::Txn(command) => command.run(globals).await,
        Command::Watch(command) => command.run(globals).await,
        Command::Alarm(command) => command.run(globals).await,
        Command::Defrag(command) => command.run(globals).await,
        Command::Downgrade(command) => command.run(globals).await,
        Command::Endpoint(command) => command.run(globals).await,
        Command::Member(command) => command.run(globals).await,
        Command::MoveLeader(command) => command.run(globals).await,
        Command::Snapshot(command) => command.run(globals).await,
        Command::Elect(command) => command.run(globals).await,
        Command::Lock(command) => command.run(globals).await,
        Command::Auth(command) => command.run(globals).await,
        Command::Role(command) => command.run(globals).await,
        Command::User(command) => command.run(globals).await,
        Command::Check(command) => command.run(globals).await,
        Command::Completion(command) => command.run(),
        Command::MakeMirror(command) => command.run(globals).await,
        Command::Options => print_bytes(command_line::options_text().as_bytes()),
        Command::Version => print_bytes(format!("{version}\n").as_bytes()),
    }
}
