//! `catena ctl NAME`: the commands that built-in services declare.

use std::sync::Arc;

use anyhow::{Context, Result};
use catena_app::{App, Settings};
use catena_client::Kv;
use clap::{Arg, ArgMatches, Command, error::ErrorKind};

use crate::modules;

const SERVICES_CA: &str = "services-ca";
const MESH_TOKEN: &str = "mesh-token";

/// The command of a service.
#[derive(Clone, Debug)]
pub(super) struct ServiceCommand {
    name: String,
    flags: ArgMatches,
}

impl ServiceCommand {
    /// Runs the command, and prints its result.
    pub(super) async fn run(&self, kv: Arc<dyn Kv>, namespace: &str) -> Result<()> {
        let mut modules = modules::all().iter();
        let module = modules.find(|module| {
            module
                .commands()
                .iter()
                .any(|command| command.get_name() == self.name)
        });
        let module = module.context("there is no such service")?;
        let file = |flag| {
            self.flags
                .get_one::<String>(flag)
                .map_or("", |it| it.trim())
        };
        let app = App::with_store(
            kv,
            Settings::new("catena")
                .namespace(namespace)
                .services_ca(file(SERVICES_CA))
                .mesh_token(file(MESH_TOKEN)),
        )?;
        let text = module.run_command(&app, &self.name, &self.flags).await;
        app.shut_down().await;
        for line in text?.lines() {
            crate::print(&catena_text::printable(line));
        }
        Ok(())
    }
}

fn commands() -> impl Iterator<Item = Command> {
    let modules = modules::all().iter();
    let authority = Arg::new(SERVICES_CA)
        .long(SERVICES_CA)
        .env("CATENA_SERVICES_CA")
        .global(true)
        .value_name("FILE")
        .help("Certificate authority of a service with TLS, in PEM format [default: those of the system]");
    let token = Arg::new(MESH_TOKEN)
        .long(MESH_TOKEN)
        .env("CATENA_MESH_TOKEN")
        .global(true)
        .value_name("FILE")
        .help("File with a token of the mesh, to call a service that is in the mesh");
    modules
        .flat_map(|module| module.commands())
        .map(move |command| command.arg(&authority).arg(&token))
}

impl clap::FromArgMatches for ServiceCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let missing = || clap::Error::new(ErrorKind::MissingSubcommand);
        let (name, flags) = matches.subcommand().ok_or_else(missing)?;
        Ok(Self {
            name: name.to_owned(),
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
