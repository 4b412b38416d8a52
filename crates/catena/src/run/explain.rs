//! `catena config explain`: prints every setting, its value, and its source.

use std::process::ExitCode;

use anyhow::{Result, anyhow};
use catena_server::ServerConfig;

use super::{
    documents, read_values,
    report::table,
    settings::{RunOptions, RunSettings, StoreSettings},
};
use crate::{
    config::{self, Action, flags},
    server::check_initial_cluster,
};

/// Subcommands of `catena config`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum ConfigCommand {
    /// Print every setting of `catena run`, its value, and where the value comes from
    ///
    /// Takes the same arguments as `catena run`. For the flags of `catena server`, run `catena
    /// config explain server`.
    Explain {
        #[command(flatten)]
        options: RunOptions,
        /// Also read the configuration documents in the store, and show the settings that they
        /// change
        #[arg(long)]
        live: bool,
    },
}

/// Prints the table. If the settings are invalid, returns the error after it.
pub(crate) fn main(config: &ConfigCommand) -> Result<ExitCode> {
    let ConfigCommand::Explain { options, live } = config;
    let mut values = read_values(options)?;
    let (mut rows, mut notes) = (values.explain(), Vec::new());

    // Without a service, only the table was requested, and the settings of all services are
    // checked.
    if *live || options.services_or_file.is_empty() {
        values.default_to_local_services();
    }
    if *live {
        notes = apply_documents(&values.settings()?, &mut rows)?;
    }
    crate::print(table(&with_titles(rows)).trim_end());

    for note in notes {
        crate::print(&note);
    }

    let settings = values.settings()?;
    for warning in settings.values.warnings() {
        crate::print_to_stderr(format_args!("warning: {warning}"));
    }
    if let StoreSettings::Embedded(member) = &settings.store {
        check_member(&member.server)?;
    }
    check_auth_file(&settings)?;
    Ok(ExitCode::SUCCESS)
}

#[tokio::main(flavor = "current_thread")]
async fn check_auth_file(settings: &RunSettings) -> Result<()> {
    Ok(settings.app.check_auth_file().await?)
}

/// Checks the initial cluster, unless the member has data, which says to what cluster it belongs.
fn check_member(member: &ServerConfig) -> Result<()> {
    match member.data_dir.join("member").exists() {
        true => Ok(()),
        false => check_initial_cluster(member).map_err(anyhow::Error::msg),
    }
}

/// Replaces the rows of the settings that documents set. Returns one line for each rejected
/// document, and for each service that follows no documents.
#[tokio::main(flavor = "current_thread")]
async fn apply_documents(settings: &RunSettings, rows: &mut [[String; 3]]) -> Result<Vec<String>> {
    let mut notes = Vec::new();
    // The services share the log of their process, so the most verbose level applies.
    let mut log_level = None;
    for module in settings.services.iter().copied() {
        let name = module.name();
        let read = documents::read(module, settings, "--live", move |reader| {
            module.check_tables(reader)
        });
        let Some(stored) = read.await? else {
            notes.push(format!(
                "configuration documents do not change the settings of the {name} service"
            ));
            continue;
        };

        notes.extend(stored.rejected);
        let is_most_verbose = log_level < Some(stored.documents.log_level);
        log_level = log_level.max(Some(stored.documents.log_level));

        let listed = settings
            .values
            .iter()
            .filter(|setting| !setting.key.is_refused);
        for (setting, row) in listed.zip(&mut *rows) {
            let applies = match setting.name.split_once('.') {
                Some((table, _)) => table == name,
                None => is_most_verbose,
            };
            if setting.key.is_live && applies {
                let effective = stored.config.explain(&setting.name).pop();
                [row[1], row[2]] = match effective.filter(|value| value.layer.is_stored()) {
                    Some(found) => [
                        found
                            .value
                            .as_str()
                            .map_or_else(|| found.value.to_string(), str::to_owned),
                        format!("{} version {}", found.document, found.version),
                    ],
                    None => [setting.shown(), setting.origin.clone()],
                };
            }
        }
    }
    Ok(notes)
}

/// `catena config explain server`: the same for `catena server`, with etcd's flags.
pub(crate) fn server(arguments: &[String]) -> Result<ExitCode> {
    let values = match config::read_values(arguments).map_err(|error| anyhow!("{error}"))? {
        Action::Run(values) => values,
        Action::Help | Action::Version => {
            crate::print(
                "usage: catena config explain server [flags of `catena server`]\n\nPrints every flag, its value, and where the value comes from.",
            );
            return Ok(ExitCode::SUCCESS);
        }
    };

    let rows = flags::all().filter(|flag| flag.is_current()).map(|flag| {
        let origin = values.origin(flag.name).unwrap_or("default");
        [flag.name, values.text(flag.name), origin].map(str::to_owned)
    });
    crate::print(table(&with_titles(rows.collect())).trim_end());

    let settings = config::settings_from_values(values).map_err(|error| anyhow!("{error}"))?;
    check_member(&settings.server)?;
    Ok(ExitCode::SUCCESS)
}

/// Adds the column titles, and shows empty values as "".
fn with_titles(mut rows: Vec<[String; 3]>) -> Vec<[String; 3]> {
    for [_, value, _] in &mut rows {
        if value.is_empty() {
            "\"\"".clone_into(value);
        }
    }
    rows.insert(0, ["SETTING", "VALUE", "FROM"].map(str::to_owned));
    rows
}
