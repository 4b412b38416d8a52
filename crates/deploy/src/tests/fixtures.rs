//! A program with one service of each kind, and helpers for tables of cases.

use catena_app::{
    RunningService, StartError,
    module::{Context, DatabaseFile, Module, Placement},
};

use crate::{
    Binary, Catalog, VariableNames,
    model::{
        description::{Description, DescriptionError},
        host::Host,
    },
};

pub(crate) const BINARY: Binary = Binary {
    catalog: Catalog {
        modules: &[
            &Service("gateway", None),
            &Service("notes", Some(Placement::Store)),
            &Service("ledger", Some(Placement::Server)),
            &Service("collector", Some(Placement::Volume)),
            &Service("console", None),
            &Service("backup", None),
            &Service("scaler", None),
        ],
        ports: &[("gateway", 80), ("notes", 81), ("ledger", 82)],
        standard: &["notes", "console", "gateway"],
        order_service: "ledger",
        order_data: "Entries",
    },
    variables: VariableNames {
        auth: "AUTH",
        bucket: "BUCKET",
        identity: "IDENTITY",
    },
    generate_backup_key: || unreachable!(),
    grant: |_, _, _| unreachable!(),
};

struct Service(&'static str, Option<Placement>);

#[async_trait::async_trait]
impl Module for Service {
    fn name(&self) -> &'static str {
        self.0
    }

    fn registered_name(&self) -> &'static str {
        match self.0 {
            "collector" => "catena-collector",
            name => name,
        }
    }

    fn title(&self) -> &'static str {
        self.0
    }

    fn serves(&self) -> &'static str {
        self.0
    }

    fn is_entry_point(&self) -> bool {
        self.0 == "gateway"
    }

    fn has_routes(&self) -> bool {
        ["notes", "ledger"].contains(&self.0)
    }

    fn database(&self) -> Option<DatabaseFile> {
        Some(DatabaseFile {
            name: "data.db",
            in_cluster: self.1?,
        })
    }

    fn queue(&self) -> Option<&'static str> {
        (self.0 == "ledger").then_some(self.0)
    }

    async fn start(&self, _: &Context<'_>) -> Result<RunningService, StartError> {
        unreachable!()
    }
}

pub(crate) fn host(text: &str) -> Host {
    text.parse().unwrap()
}

pub(crate) fn host_list(text: &str) -> Vec<Host> {
    text.split(',').map(host).collect()
}

/// A description with these hosts, separated by commas, and with further lines.
pub(crate) fn describe(hosts: &str, lines: &str) -> Result<Description, DescriptionError> {
    let hosts: Vec<&str> = hosts.split_terminator(',').collect();
    Description::parse(format!("hosts = {hosts:?}\n{lines}"), BINARY.catalog)
}

/// The lines of a program in a description.
pub(crate) fn program(name: &str, url: &str) -> String {
    format!("[[programs]]\nname = '{name}'\nurl = '{url}'\ncommand = ['run']\n")
}

/// What [`message`] returns for a success.
pub(crate) const ACCEPTED: &str = "(accepted)";

/// The error as the user reads it.
pub(crate) fn message<T>(result: Result<T, impl Into<anyhow::Error>>) -> String {
    match result {
        Ok(_) => ACCEPTED.to_owned(),
        Err(error) => format!("{:#}", error.into()),
    }
}

#[track_caller]
pub(crate) fn assert_outcome<T>(result: Result<T, impl Into<anyhow::Error>>, expected: &str) {
    let message = message(result);
    assert!(message.contains(expected), "{message:?} lacks {expected:?}");
}
