//! `catena ctl NAME`: the commands that built-in services declare.

use std::sync::Arc;

use anyhow::{Context, Result};
use catena_app::{App, Settings};
use catena_client::Kv;
use clap::{ArgMatches, Command, error::ErrorKind};

use crate::modules;

/// The command of a service.
#[derive(Clone, Debug)]
pub(super) struct ServiceCommand {
    service: String,
    flags: ArgMatches,
}

impl ServiceCommand {
    /// Runs the command, and prints its result.
    pub(super) async fn run(&self, kv: Arc<dyn Kv>, namespace: &str) -> Result<()> {
        let mut modules = modules::all().iter();
        let module = modules.find(|module| module.name() == self.service);
        let module = module.context("there is no such service")?;
        let app = App::with_store(kv, Settings::new("catena").namespace(namespace))?;
        let text = module.run_command(&app, &self.flags).await;
        app.shut_down().await;
        for line in text?.lines() {
            crate::print(&catena_text::printable(line));
        }
        Ok(())
    }
}

fn commands() -> impl Iterator<Item = Command> {
    let modules = modules::all().iter();
    modules.filter_map(|module| module.command(Command::new(module.name())))
}

impl clap::FromArgMatches for ServiceCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let missing = || clap::Error::new(ErrorKind::MissingSubcommand);
        let (service, flags) = matches.subcommand().ok_or_else(missing)?;
        Ok(Self {
            service: service.to_owned(),
            flags: flags.clone(),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl clap::Subcommand for ServiceCommand {
    fn augment_subcommands(command: Command) -> Command {
        command.subcommands(commands())
    }

    fn augment_subcommands_for_update(command: Command) -> Command {
        Self::augment_subcommands(command)
    }

    fn has_subcommand(name: &str) -> bool {
        commands().any(|command| command.get_name() == name)
    }
}
