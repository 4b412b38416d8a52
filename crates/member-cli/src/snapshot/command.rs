//! The commands `catena restore` and `etcdutl`.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use catena_etcdctl::{go_values, with_command_first, with_go_syntax};
use catena_runtime::{Disk, File, OpenMode, Runtime};
use catena_telemetry::log::{self, LogConfig};
use catena_terminal::PROGRAM;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand, error::ErrorKind};
use clap_complete::Shell;

use super::{
    data_dir, hashkv,
    output::{Format, UnsupportedFormat},
    restore::{self, RestoreOptions},
    status,
};
use crate::{program::print_completions, version};

/// etcdutl's exit code for invalid arguments.
const EXIT_BAD_ARGUMENTS: u8 = 128;

/// etcdutl's exit code for an unsupported feature.
const EXIT_UNSUPPORTED: u8 = 4;

/// An administrative command line utility for snapshot files and data directories.
#[derive(Debug, Parser)]
#[command(name = "etcdutl", version = version::catena_version())]
pub(crate) struct Etcdutl {
    /// Output format (fields, json, simple, table)
    #[arg(short, long, global = true, default_value = "simple")]
    write_out: String,

    /// Time to wait while another process uses the data directory; 0 means no limit
    #[arg(long, global = true, default_value = "10s", value_parser = parse_timeout)]
    timeout: Duration,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Prints a completion script for a shell
    Completion {
        /// The shell
        shell: Shell,
    },
    /// Frees unused space in the data directory of a member that is not running
    Defrag {
        /// The data directory
        #[arg(long)]
        data_dir: PathBuf,
    },
    /// Prints the hash of the history of the keys
    Hashkv {
        /// A snapshot file, or the data directory of a member that is not running
        path: PathBuf,
        /// The last revision to hash; 0 means the latest
        #[arg(long, default_value_t = 0)]
        rev: i64,
    },
    /// Not supported: changes a data directory for an older etcd
    Migrate {
        #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<OsString>,
    },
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
pub fn etcdutl(arguments: &[String]) -> ExitCode {
    let definition = with_go_syntax(Etcdutl::command());
    let arguments: Vec<OsString> = arguments.iter().map(OsString::from).collect();
    let arguments = with_command_first(&definition, &arguments);
    let parsed = definition
        .clone()
        .try_get_matches_from(&arguments)
        .map_err(|error| catena_terminal::with_right_suggestion(error, definition, &arguments))
        .and_then(|matches| Etcdutl::from_arg_matches(&matches));
    let etcdutl = match parsed {
        Ok(etcdutl) => etcdutl,
        Err(error) => {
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

    let Err(error) = run(etcdutl) else {
        return ExitCode::SUCCESS;
    };

    crate::print_to_stderr(format_args!("Error: {error:#}"));
    if error.is::<restore::BadArguments>() {
        ExitCode::from(EXIT_BAD_ARGUMENTS)
    } else if error.is::<UnsupportedFormat>() {
        ExitCode::from(EXIT_UNSUPPORTED)
    } else {
        ExitCode::FAILURE
    }
}

fn run(etcdutl: Etcdutl) -> Result<()> {
    let format = Format::from_name(&etcdutl.write_out);
    match etcdutl.command {
        Command::Completion { shell } => print_completions(shell, Etcdutl::command()),
        Command::Defrag { data_dir } => {
            log_to_console()?;
            data_dir::defragment(&data_dir, etcdutl.timeout)?;
        }
        Command::Hashkv { path, rev } => hashkv::print(&path, rev, etcdutl.timeout, format?)?,
        Command::Migrate { .. } => bail!(
            "migrate is not supported: a newer Catena opens the data directory of an older one as it is; to move to etcd, run `{PROGRAM} migrate --etcdutl`"
        ),
        Command::Snapshot(SnapshotCommand::Status { file }) => status::print(&file, format?)?,
        Command::Snapshot(SnapshotCommand::Restore(options)) => restore_file(&options)?,
        Command::Version => crate::print(&version::etcdutl_version()),
    }
    Ok(())
}

fn parse_timeout(text: &str) -> Result<Duration, &'static str> {
    go_values::parse_duration(text).ok_or("expected a duration with its unit, such as 5s")
}

/// Runs `catena restore`.
pub fn main(options: &RestoreOptions) -> Result<ExitCode> {
    restore_file(options)?;
    Ok(ExitCode::SUCCESS)
}

fn restore_file(options: &RestoreOptions) -> Result<()> {
    log_to_console()?;
    restore::run(options)
}

fn log_to_console() -> Result<()> {
    log::init(&LogConfig {
        format: log::Format::Console,
        ..LogConfig::default()
    })?;
    Ok(())
}

pub(crate) fn open_file(path: &Path) -> Result<Arc<dyn File>> {
    let disk = Runtime::system().disk;
    let file = Disk::open(disk.as_ref(), path, OpenMode::Read);
    file.with_context(|| format!("cannot open {}", path.display()))
}
