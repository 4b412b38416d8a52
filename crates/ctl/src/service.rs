//! `catena ctl NAME`: the commands that built-in services declare.

use std::sync::Arc;

use anyhow::{Context, Result};
use catena_app::{App, Settings};
use catena_audit::Record;
use catena_client::Kv;
use clap::{Arg, ArgMatches, Command, error::ErrorKind, parser::ValueSource};

use crate::modules;

const SERVICES_CA: &str = "services-ca";
const MESH_TOKEN: &str = "mesh-token";

/// The last words of the commands that only read. All others are reported to the audit log.
#[rustfmt::skip]
const READS: [&str; 13] = [
    "ls", "show", "shards", "topology", "trace", "key", "alerts", "objectives", "silences", "test", "check", "authority", "scale",
];

/// The command of a service.
#[derive(Clone, Debug)]
pub(crate) struct ServiceCommand {
    name: String,
    flags: ArgMatches,
}

impl ServiceCommand {
    /// The record for the audit log; `None` if the command only reads.
    pub(crate) fn change(&self) -> Option<Record<'static>> {
        let top = commands().find(|command| command.get_name() == self.name)?;
        let (mut command, mut flags) = (&top, &self.flags);
        let mut action = format!("ctl-{}", self.name);
        while let Some((name, inner)) = flags.subcommand() {
            (command, flags) = (command.find_subcommand(name)?, inner);
            action = format!("{action}-{name}");
        }
        let switch = |name| flags.try_get_one::<bool>(name).ok().flatten().copied();
        let is_preview = switch("dry-run") == Some(true) || switch("yes") == Some(false);
        if is_preview || READS.contains(&command.get_name()) {
            return None;
        }
        let (mut words, mut options) = (Vec::new(), Vec::new());
        for argument in command.get_arguments().filter(|it| !it.is_global_set()) {
            let id = argument.get_id().as_str();
            // A comment is free text, which can have a secret.
            if flags.value_source(id) != Some(ValueSource::CommandLine) || id == "comment" {
                continue;
            }
            for value in flags.get_raw(id).into_iter().flatten() {
                match argument.get_long() {
                    Some(flag) if flag != "service" => {
                        options.push(format!("--{flag}={}", value.display()))
                    }
                    _ => words.push(value.display().to_string()),
                }
            }
        }
        let mut words = words.into_iter();
        Some(Record {
            action: action.into(),
            target: words.next().unwrap_or_default().into(),
            detail: Vec::from_iter(words.chain(options)).join(" ").into(),
            ..Record::default()
        })
    }

    /// Runs the command, and prints its result.
    pub(crate) async fn run(&self, kv: Arc<dyn Kv>, namespace: &str) -> Result<()> {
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
        .help("CA certificate of a service with TLS, in PEM format [default: the system's CAs]");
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
