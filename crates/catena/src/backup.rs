//! The command line of `catena backup`. The commands are in [`catena_backup`].

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Result, ensure};
use catena_backup::{Connection, Machine, RestoreOptions};

use crate::{
    cluster::{INSTALLED_AT, STATE_DIR},
    modules,
    run::{self, RunOptions, settings::StoreSettings},
};

/// Arguments of `catena backup`.
#[derive(clap::Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Options {
    #[command(subcommand)]
    command: Option<Command>,

    /// The new file, or its directory [default: catena-TIME.tar.gz]
    file: Option<PathBuf>,

    #[command(flatten)]
    connection: Connection,
}

#[derive(clap::Subcommand, Debug)]
enum Command {
    /// List the scheduled backups, and the machines that have each
    #[command(alias = "list")]
    Ls(Connection),
    /// Check a backup, and show its contents; exits with code 1 if it is damaged or incomplete
    Verify {
        /// The backup
        file: PathBuf,
    },
    /// Replace the data of this machine by that of a backup
    ///
    /// Run it on each stopped machine. Give it the same arguments as `catena run` there, such as
    /// catena.toml and --state-dir. The old data is moved aside. After a failure, run the same command
    /// again.
    Restore {
        #[command(flatten)]
        options: RestoreOptions,
        #[command(flatten)]
        run: RunOptions,
    },
}

pub(crate) fn main(options: &Options) -> Result<ExitCode> {
    match &options.command {
        None => {
            catena_backup::save_to(options.file.as_deref(), &options.connection, modules::all())
        }
        Some(Command::Ls(connection)) => catena_backup::list(connection),
        Some(Command::Verify { file }) => catena_backup::verify(file, modules::all()),
        Some(Command::Restore { options, run }) => {
            let settings = run::read_values(run)?.settings()?;
            let is_installed = std::env::current_dir()?.ends_with(&INSTALLED_AT[1..]);
            ensure!(
                !is_installed || settings.values.given("state-dir").is_some(),
                "the unit of this folder keeps its data elsewhere: add --state-dir {STATE_DIR}"
            );
            let machine = Machine {
                member: match &settings.store {
                    StoreSettings::Embedded(member) => Some(member),
                    StoreSettings::Remote(_) => None,
                },
                services: &settings.services,
                values: &settings.values,
            };
            catena_backup::restore(options, &machine)
        }
    }
}
