//! [`Program`]: a service in any language, which runs under `catena register`.

use std::path::{Path, PathBuf};

use catena_registry::{Endpoint, ServiceName};

use super::{
    binary::Catalog,
    holder::Holder,
    host::{Host, HostError},
    layout::PROGRAMS,
    settings::{quoted, quoted_list},
};

/// The limit of `useradd`, less the prefix `catena-`.
const NAME_BYTES_MAX: usize = 25;

// A program as the user has entered it. A doc comment would replace the help text of the subcommand.
#[derive(clap::Args, serde::Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(deny_unknown_fields, expecting = "struct Program")]
pub struct ProgramEntry {
    /// Name of the service
    pub(crate) name: String,
    /// Where callers reach the program: https://, grpcs://, or without TLS http:// or grpc://, and HOST:PORT
    #[arg(long)]
    url: String,
    /// Health check, as for `catena register`: a path for HTTP GET, tcp or grpc
    #[arg(long, value_name = "CHECK")]
    pub(crate) health: Option<String>,
    /// Time for the program to finish its requests and streams when it is stopped [default: 30s]
    #[arg(long, value_name = "TIME")]
    #[serde(rename = "stop-timeout")]
    pub(crate) stop_timeout: Option<String>,
    /// The program on its machine, with its arguments
    #[arg(last = true, required = true)]
    #[serde(deserialize_with = "catena_util::de::words")]
    pub(crate) command: Vec<String>,
}

/// A valid entry.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    pub(crate) entry: ProgramEntry,
    pub(crate) endpoint: Endpoint,
    pub(crate) host: Host,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ProgramError {
    #[error(transparent)]
    InvalidName(Box<catena_registry::Error>),
    #[error(
        "the name {0} is too long for a user of the system: it may have {NAME_BYTES_MAX} characters"
    )]
    LongName(String),
    #[error("Catena itself uses the name {0}: choose another one for the program")]
    ReservedName(String),
    #[error("the program {0} has no command")]
    NoCommand(String),
    #[error(
        "invalid health check of the program {0}: expected a path such as /healthz, tcp or grpc"
    )]
    HealthCheck(String),
    #[error("invalid stop-timeout of the program {0}: {1}")]
    StopTimeout(String, String),
    #[error(
        "invalid URL of the program {0}: expected https://, grpcs://, http:// or grpc://, and HOST:PORT"
    )]
    Url(String),
    #[error(transparent)]
    Host(#[from] HostError),
}

impl ProgramEntry {
    pub(crate) fn to_toml(&self) -> String {
        let mut text = "[[programs]]\n".to_owned();
        text += &format!("name = {}\n", quoted(&self.name));
        text += &format!("url = {}\n", quoted(&self.url));
        if let Some(check) = &self.health {
            text += &format!("health = {}\n", quoted(check));
        }
        if let Some(time) = &self.stop_timeout {
            text += &format!("stop-timeout = {}\n", quoted(time));
        }
        text += &format!("command = {}\n", quoted_list(&self.command));
        text
    }
}

impl Program {
    pub(crate) fn new(entry: ProgramEntry, catalog: &Catalog) -> Result<Self, ProgramError> {
        check_name(&entry.name, catalog)?;
        if entry.command.first().is_none_or(String::is_empty) {
            return Err(ProgramError::NoCommand(entry.name));
        }
        if !entry.health.as_deref().is_none_or(is_health_check) {
            return Err(ProgramError::HealthCheck(entry.name));
        }
        if let Some(time) = &entry.stop_timeout
            && let Err(cause) = catena_app::module::parse::duration_between(time, "0s", "24h")
        {
            return Err(ProgramError::StopTimeout(entry.name, cause));
        }

        let url = catena_text::trim(&entry.url).to_ascii_lowercase();
        let Ok(endpoint) = url.trim_end_matches('/').parse::<Endpoint>() else {
            return Err(ProgramError::Url(entry.name));
        };
        let host = endpoint.host.parse()?;

        Ok(Self {
            entry,
            endpoint,
            host,
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.entry.name
    }

    pub(crate) fn uses_tls(&self) -> bool {
        let scheme = catena_text::trim(&self.entry.url).split(':').next();
        scheme.is_some_and(|scheme| scheme.ends_with(['s', 'S']))
    }

    pub(crate) fn folder(&self, root: &Path) -> PathBuf {
        root.join(PROGRAMS)
            .join(self.name())
            .join(self.host.member_name())
    }

    /// The name of its unit, of its user on the machine, and of its directories there.
    pub(crate) fn system_name(&self) -> String {
        format!("catena-{}", self.name())
    }

    /// The owners of its certificates: its user in the store, and its server.
    pub(crate) fn holders(&self, namespace: &str) -> [Holder; 2] {
        let user = Holder::Client(format!("{}~{namespace}", self.name()));
        [user, Holder::Server(self.host.to_string())]
    }
}

fn check_name(name: &str, catalog: &Catalog) -> Result<(), ProgramError> {
    ServiceName::new(name).map_err(|error| ProgramError::InvalidName(error.into()))?;
    if name.len() > NAME_BYTES_MAX {
        return Err(ProgramError::LongName(name.to_owned()));
    }

    // Built-in services have more rights in the store. The name of a service with routes is free if
    // the cluster does not run that service, which the plan checks.
    let is_reserved = catalog.modules.iter().any(|module| {
        let can_be_free = module.has_routes() && module.name() == name;
        module.registered_name() == name && !can_be_free
    });
    if is_reserved || name == "member" {
        return Err(ProgramError::ReservedName(name.to_owned()));
    }
    Ok(())
}

fn is_health_check(text: &str) -> bool {
    text.starts_with('/') || ["tcp", "grpc"].contains(&text)
}
