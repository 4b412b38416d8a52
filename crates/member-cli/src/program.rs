//! The command line that the programs `catena` and `catena-store` share.

use std::{
    env,
    ffi::{OsStr, OsString},
    path::Path,
    process::ExitCode,
};

use anyhow::{Result, anyhow};
use catena_terminal::{PROGRAM, lost_output, print, print_to_stderr};
use clap::{Command, Subcommand};
use clap_complete::Shell;

use crate::{migrate, rebuild, sandbox, server, short_help, snapshot, version};

/// The commands that create the data directory of a member.
#[derive(Debug, Subcommand)]
pub enum DataCommand {
    /// Create a member's data directory from a snapshot file
    Restore(snapshot::RestoreOptions),
    /// Replace a corrupt or wiped member by an empty one that receives the data from the other members
    ///
    /// Run it on the machine of the member, which may be running. It removes the member from the
    /// cluster, adds it again, clears its alarm CORRUPT, and moves its files aside. Then start the
    /// member with the same flags as before. After a failure, the same command continues the work.
    Rebuild(rebuild::RebuildOptions),
    /// Move a running cluster from etcd to Catena, or back, without losing a write
    ///
    /// Run it on the machine of each member. When it runs on all machines, it stops the writes,
    /// copies the data, compares the hashes, and has you replace the member by a new one on the same
    /// addresses. After a failure, the same command continues the move, or cancels it with --cancel.
    Migrate(migrate::MigrateOptions),
}

impl DataCommand {
    /// Runs the command.
    pub fn run(&self) -> Result<ExitCode> {
        match self {
            Self::Restore(options) => snapshot::main(options),
            Self::Rebuild(options) => rebuild::run(options),
            Self::Migrate(options) => migrate::run(options),
        }
    }
}

/// Runs as `etcd`, `etcdctl` or `etcdutl` if the name of the program or its first argument says so.
/// These parse their flags themselves, in Go's syntax. `run_other` gets all other command lines,
/// which begin with the name of the program.
pub fn dispatch(
    definition: fn() -> Command,
    run_other: fn(&[String]) -> Result<ExitCode>,
) -> ExitCode {
    let raw: Vec<OsString> = env::args_os().collect();
    let arguments: Vec<String> = raw
        .iter()
        .map(|argument| argument.to_string_lossy().into_owned())
        .collect();

    let name = raw.first().and_then(|path| Path::new(path).file_name());
    let command = arguments.get(1).map(String::as_str);
    let code = match (name.and_then(OsStr::to_str), command) {
        (Some("etcd"), _) => server::main(&arguments[1..]),
        (Some("etcdctl"), _) => catena_etcdctl::main(&raw, &version::etcdctl_version()),
        (Some("etcdutl"), _) => snapshot::etcdutl(&arguments),
        _ if let Some(help) = short_help::for_arguments(definition, &arguments) => {
            print(&help);
            ExitCode::SUCCESS
        }
        (_, Some("server")) => server::main(&arguments[2..]),
        (_, Some("etcdctl")) => catena_etcdctl::main(&raw[1..], &version::etcdctl_version()),
        (_, Some("etcdutl")) => snapshot::etcdutl(&arguments[1..]),
        _ => run_other(&arguments).unwrap_or_else(report),
    };

    match lost_output() {
        Some(error) if code == ExitCode::SUCCESS => {
            report(anyhow!("cannot write the output: {error}"))
        }
        _ => code,
    }
}

fn report(error: anyhow::Error) -> ExitCode {
    print_to_stderr(format_args!("{PROGRAM}: {}", sandbox::explain(error)));
    ExitCode::FAILURE
}

/// Prints the completion script of a program.
pub fn print_completions(shell: Shell, mut program: Command) {
    let name = program.get_name().to_owned();
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut program, name.clone(), &mut script);
    // For bash, clap_complete spells a hyphen in the name in two ways, so no subcommand would match.
    let (label, state) = (name.replace('-', "__subcmd__"), name.replace('-', "__"));
    let script = String::from_utf8_lossy(&script).replace(&label, &state);
    print(script.trim_end());
}
