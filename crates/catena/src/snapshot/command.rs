//! The commands `catena restore` and `etcdutl`.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

use anyhow::{Context, Result};
use catena_runtime::{Disk, File, OpenMode, Runtime};
use catena_telemetry::log::{self, Format, LogConfig};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand, error::ErrorKind};

use super::{
    restore::{self, RestoreOptions},
    status,
};
use crate::{
    etcdctl::{with_command_first, with_go_syntax},
    version,
};

/// etcdutl's exit code for invalid arguments.
const EXIT_BAD_ARGUMENTS: u8 = 128;

/// etcdutl's exit code for an unsupported feature.
const EXIT_UNSUPPORTED: u8 = 4;

/// An administrative command line utility for snapshot files.
#[derive(Debug, Parser)]
#[command(name = "etcdutl", version = version::catena_version())]
struct Etcdutl {
    /// Output format (fields, json, simple, table)
    #[arg(short, long, global = true, default_value = "simple")]
    write_out: String,

    /// Time to wait for a lock on the file; has no effect, because snapshot files are not locked
    #[arg(long, global = true, hide = true)]
    timeout: Option<String>,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Manages snapshot files
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Prints the version
    Version,
}

#[derive(Debug, Subcommand)]
enum SnapshotCommand {
    /// Gets the status of a snapshot file
    Status {
        /// The snapshot file
        file: PathBuf,
    },
    /// Restores a snapshot file to a member's data directory
    Restore(Box<RestoreOptions>),
}

/// Runs as `etcdutl`.
pub(crate) fn etcdutl(arguments: &[String]) -> ExitCode {
    let definition = with_go_syntax(Etcdutl::command());
    let arguments: Vec<OsString> = arguments.iter().map(OsString::from).collect();
    let arguments = with_command_first(&definition, &arguments);
    let parsed = definition
        .try_get_matches_from(arguments)
        .and_then(|matches| Etcdutl::from_arg_matches(&matches));
    let etcdutl = match parsed {
        Ok(etcdutl) => etcdutl,
        Err(error) => {
            // As in etcdutl, a missing subcommand is not an error.
            if error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
                crate::print(error.render().to_string().trim_end());
                return ExitCode::SUCCESS;
            }
            // A closed terminal does not change the exit code.
            let _closed = error.print();
            return match error.exit_code() {
                0 => ExitCode::SUCCESS,
                _ if error.kind() == ErrorKind::MissingRequiredArgument => {
                    ExitCode::from(EXIT_BAD_ARGUMENTS)
                }
                _ => ExitCode::FAILURE,
            };
        }
    };
    let result = match etcdutl.command {
        Command::Snapshot(SnapshotCommand::Status { file }) => {
            match status::Format::from_name(&etcdutl.write_out) {
                Some(format) => status::print(&file, format),
                None => {
                    crate::print_to_stderr(format_args!(
                        "Error: {} not supported as output format",
                        etcdutl.write_out
                    ));
                    return ExitCode::from(EXIT_UNSUPPORTED);
                }
            }
        }
        Command::Snapshot(SnapshotCommand::Restore(options)) => restore_file(&options),
        Command::Version => {
            crate::print(&version::etcdutl_version());
            Ok(())
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            crate::print_to_stderr(format_args!("Error: {error:#}"));
            let bad_arguments = error.is::<restore::BadArguments>();
            ExitCode::from(if bad_arguments { EXIT_BAD_ARGUMENTS } else { 1 })
        }
    }
}

/// Runs `catena restore`.
pub(crate) fn main(options: &RestoreOptions) -> Result<ExitCode> {
    restore_file(options)?;
    Ok(ExitCode::SUCCESS)
}

fn restore_file(options: &RestoreOptions) -> Result<()> {
    log::init(&LogConfig {
        format: Format::Console,
        ..LogConfig::default()
    })?;
    restore::run(options)
}

pub(super) fn open_file(path: &Path) -> Result<Arc<dyn File>> {
    let disk = Runtime::system().disk;
    let file = Disk::open(disk.as_ref(), path, OpenMode::Read);
    file.with_context(|| format!("cannot open {}", path.display()))
}
