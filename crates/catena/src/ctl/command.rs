//! The command lines of `catena ctl`, `catena apply` and `catena export`.

use std::process::ExitCode;

use anyhow::Result;
use catena_ctl::{
    ApplyOptions, ExportOptions, Resource, ServiceCommand, StoreOptions, service_commands,
};
use clap::{ArgMatches, Command, error::ErrorKind};

use super::queue;
use crate::modules;

/// Arguments of `catena ctl`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct CtlOptions {
    #[command(flatten)]
    store: StoreOptions,

    #[command(subcommand)]
    command: CtlCommand,
}

#[derive(clap::Subcommand, Clone, Debug)]
enum CtlCommand {
    #[command(flatten)]
    Resource(Resource),
    /// Inspect the queue, replay dead letters, and add partitions
    Queue(queue::Command),
    #[command(flatten)]
    Service(BuiltInCommand),
}

/// Runs the subcommand.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(options: CtlOptions) -> Result<ExitCode> {
    let CtlOptions { store, command } = options;
    let modules = modules::all();

    match command {
        CtlCommand::Resource(resource) => catena_ctl::run(&store, resource, modules).await?,
        CtlCommand::Queue(command) => queue::run(&store, command).await?,
        CtlCommand::Service(BuiltInCommand(command)) => command.run(&store, modules).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs `catena apply`.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn apply(options: &ApplyOptions) -> Result<ExitCode> {
    catena_ctl::apply(options, modules::all()).await
}

/// Runs `catena export`.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn export(options: &ExportOptions) -> Result<ExitCode> {
    catena_ctl::export(options, modules::all()).await?;
    Ok(ExitCode::SUCCESS)
}

/// A command that one of this program's services declares.
#[derive(Clone, Debug)]
struct BuiltInCommand(ServiceCommand);

impl clap::FromArgMatches for BuiltInCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let missing = || clap::Error::new(ErrorKind::MissingSubcommand);
        let (name, flags) = matches.subcommand().ok_or_else(missing)?;
        Ok(Self(ServiceCommand {
            name: name.to_owned(),
            flags: flags.clone(),
        }))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl clap::Subcommand for BuiltInCommand {
    fn augment_subcommands(command: Command) -> Command {
        command.subcommands(service_commands(modules::all()))
    }

    fn augment_subcommands_for_update(command: Command) -> Command {
        Self::augment_subcommands(command)
    }

    fn has_subcommand(name: &str) -> bool {
        service_commands(modules::all()).any(|command| command.get_name() == name)
    }
}
