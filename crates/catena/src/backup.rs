//! The command line of `catena backup`. The commands are in [`catena_backup`].

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Result, bail, ensure};
use catena_backup::{
    BucketOption, Connection, Machine, RecoverOptions, RestoreOptions, Source, UploadOptions,
};
use catena_deploy::{INSTALLED_AT, STATE_DIR};

use crate::{
    config::{self, Action},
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
    /// List the backups in the bucket; without a bucket, the scheduled backups and their machines
    #[command(alias = "list")]
    Ls {
        /// List the backups on the machines, even if there is a bucket
        #[arg(long)]
        machines: bool,
        #[command(flatten)]
        bucket: BucketOption,
        #[command(flatten)]
        connection: Connection,
    },
    /// Check a backup, and show its contents; exits with code 1 if it is damaged or incomplete
    Verify {
        /// The backup: a file, bucket:NAME or bucket:latest
        file: PathBuf,
        #[command(flatten)]
        source: Source,
    },
    /// Save a backup of a running system in a bucket
    Upload(UploadOptions),
    /// Download a backup from the bucket, decrypt it, and check it
    Fetch {
        /// The backup: bucket:NAME, bucket:latest or an encrypted file
        backup: PathBuf,
        /// The new file
        file: PathBuf,
        #[command(flatten)]
        source: Source,
    },
    /// Copy the keys with a prefix, or one document, from a backup into the running store
    ///
    /// Without --apply, it only shows what would change. All other keys stay as they are.
    Recover(RecoverOptions),
    /// In Kubernetes, restore this pod if the ConfigMap of its store asks for that; for init containers
    RestorePod {
        #[command(flatten)]
        source: Source,
        /// The flags of `catena server` in this pod
        #[arg(last = true, required = true)]
        flags: Vec<String>,
    },
    /// Replace this machine's data with a backup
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
        Some(Command::Ls {
            machines,
            bucket,
            connection,
        }) => catena_backup::list(connection, (!machines).then_some(bucket)),
        Some(Command::Verify { file, source }) => {
            catena_backup::verify(file, source, modules::all())
        }
        Some(Command::Upload(options)) => catena_backup::upload(options, modules::all()),
        Some(Command::Fetch {
            backup,
            file,
            source,
        }) => catena_backup::fetch(backup, file, source, modules::all()),
        Some(Command::Recover(options)) => catena_backup::recover(options, modules::all()),
        Some(Command::RestorePod { source, flags }) => match config::read_settings(flags)? {
            Action::Run(member) => catena_backup::restore_pod(source, *member),
            Action::Help | Action::Version => bail!("expected the flags of a member"),
        },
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
