//! `catena ctl NAME`: the commands that built-in services declare.

use std::sync::Arc;

use anyhow::{Context, Result};
use catena_app::{App, Settings, module::Module};
use catena_audit::Record;
use catena_client::Kv;
use clap::{Arg, ArgMatches, Command, parser::ValueSource};

use crate::{StoreOptions, audit::reported};

const SERVICES_CA: &str = "services-ca";
const MESH_TOKEN: &str = "mesh-token";

/// The command of a service.
#[derive(Clone, Debug)]
pub struct ServiceCommand {
    /// The name of one of the [`service_commands`].
    pub name: String,
    /// Its arguments.
    pub flags: ArgMatches,
}

impl ServiceCommand {
    /// Runs the command, and reports its change to the audit log.
    pub async fn run(&self, options: &StoreOptions, modules: &[&dyn Module]) -> Result<()> {
        let namespace = options.service_namespace()?;
        let store = options.connect().await?;

        let work = self.execute(Arc::new(store.clone()), namespace, modules);
        reported(&store, self.change(modules), work).await
    }

    /// The record for the audit log; `None` if the command only reads.
    fn change(&self, modules: &[&dyn Module]) -> Option<Record<'static>> {
        let top = service_commands(modules).find(|command| command.get_name() == self.name)?;
        let (mut command, mut flags) = (&top, &self.flags);
        let mut path = vec![self.name.as_str()];
        while let Some((name, inner)) = flags.subcommand() {
            (command, flags) = (command.find_subcommand(name)?, inner);
            path.push(name);
        }

        let switch = |name| flags.try_get_one::<bool>(name).ok().flatten().copied();
        let is_preview = switch("dry-run") == Some(true) || switch("yes") == Some(false);
        if is_preview || is_read_only(&path.join(" "), modules) {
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
            action: format!("ctl-{}", path.join("-")).into(),
            target: words.next().unwrap_or_default().into(),
            detail: Vec::from_iter(words.chain(options)).join(" ").into(),
            ..Record::default()
        })
    }

    /// Lets the service execute the command, and prints the result.
    async fn execute(
        &self,
        kv: Arc<dyn Kv>,
        namespace: &str,
        modules: &[&dyn Module],
    ) -> Result<()> {
        let mut modules = modules.iter();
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

fn is_read_only(command: &str, modules: &[&dyn Module]) -> bool {
    modules
        .iter()
        .flat_map(|module| module.read_only_commands())
        .any(|listed| listed == command)
}

/// The commands that these services declare, with the flags that all of them have.
pub fn service_commands(modules: &[&dyn Module]) -> impl Iterator<Item = Command> {
    let modules = modules.iter();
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
