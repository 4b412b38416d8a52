//! The program `catena-store`: the store and its tools, without services.

use std::process::ExitCode;

use anyhow::Result;
use catena_etcdctl::Etcdctl;
use catena_terminal::{
    PROGRAM,
    arguments::{exit_with_usage_error, normalize_arguments},
    print, print_to_stderr, with_right_suggestion,
};
use clap::{CommandFactory, Parser, Subcommand, error::ErrorKind};

use crate::{
    program::{DataCommand, dispatch, print_completions},
    snapshot::Etcdutl,
    version::catena_version,
};

const NAME: &str = "catena-store";

const OTHER_COMMANDS: &str =
    "Commands such as `up`, `doctor` and `config` are in the program `catena`.";

/// A replicated key-value store with etcd's API
#[derive(Debug, Parser)]
#[command(name = NAME, version = catena_version(), after_help = OTHER_COMMANDS)]
struct CatenaStore {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one member of a cluster, with etcd's flags (see `catena-store server --help`)
    Server,
    /// Read and write keys, and manage members, with etcdctl's commands and flags
    Etcdctl(Box<Etcdctl>),
    /// Work on snapshot files and data directories, with etcdutl's commands and flags
    Etcdutl(Box<Etcdutl>),
    #[command(flatten)]
    Data(Box<DataCommand>),
    /// Print shell completions; for bash: `source <(catena-store completions bash)`
    Completions {
        /// The shell to print completions for
        shell: clap_complete::Shell,
    },
    /// Print the version
    Version,
}

/// Runs the command that the command line names.
pub fn main() -> ExitCode {
    // Must come first, before any task or thread starts: see the release profile in `Cargo.toml`.
    catena_telemetry::panic::install_hook();
    PROGRAM.set(NAME);
    dispatch(CatenaStore::command, run_command)
}

fn run_command(arguments: &[String]) -> Result<ExitCode> {
    let definition = CatenaStore::command();
    let words = normalize_arguments(&definition, arguments);
    let line = CatenaStore::try_parse_from(&words).unwrap_or_else(|error| {
        if error.kind() == ErrorKind::InvalidSubcommand {
            print_to_stderr(OTHER_COMMANDS);
        }
        exit_with_usage_error(&with_right_suggestion(error, definition.clone(), &words))
    });

    match line.command {
        Command::Server | Command::Etcdctl(_) | Command::Etcdutl(_) => {
            unreachable!("`dispatch` handles this command")
        }
        Command::Data(command) => return command.run(),
        Command::Completions { shell } => print_completions(shell, definition),
        Command::Version => print(&format!("{NAME} {}", catena_version())),
    }
    Ok(ExitCode::SUCCESS)
}
