//! [`Program`]: a service in any language, which runs under `catena register`.

use std::path::{Path, PathBuf};

use catena_app::module::program::{Description, Fault, Project};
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
#[serde(
    deny_unknown_fields,
    rename_all = "kebab-case",
    expecting = "struct Program"
)]
pub struct ProgramEntry {
    /// Name of the service
    pub(crate) name: String,
    /// Where callers reach the program: https://, grpcs://, or without TLS http:// or grpc://, and HOST:PORT
    #[arg(long, required_unless_present = "worker")]
    url: Option<String>,
    /// In place of --url: the machine of a program without a port
    #[arg(long, value_name = "HOST", conflicts_with = "url")]
    worker: Option<String>,
    /// Health check, as for `catena register`: a path for HTTP GET, tcp or grpc
    #[arg(long, value_name = "CHECK")]
    health: Option<String>,
    /// Services that the program calls, as for `catena register`
    #[arg(long, value_name = "SERVICES", value_delimiter = ',')]
    #[serde(default)]
    calls: Vec<String>,
    /// Give the program its configuration documents in a file: json or yaml
    #[arg(long, value_name = "FORMAT")]
    settings: Option<String>,
    /// Time for the program to finish its requests and streams when it is stopped [default: 30s]
    #[arg(long, value_name = "TIME")]
    stop_timeout: Option<String>,
    /// Version of the program, for canary releases
    #[arg(long, value_name = "VERSION")]
    pub(crate) service_version: Option<String>,
    /// Take the health check, calls, settings and stop timeout from this catena.yaml
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    project: Option<PathBuf>,
    /// The program on its machine, with its arguments
    #[arg(last = true, required = true)]
    #[serde(deserialize_with = "catena_util::de::words")]
    command: Vec<String>,
}

/// A valid entry.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    pub(crate) entry: ProgramEntry,
    pub(crate) description: Description,
    /// `None` for a worker.
    pub(crate) endpoint: Option<Endpoint>,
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
    #[error("the program {0} has an invalid {1}")]
    Description(String, Fault),
    #[error("the program {0} needs either url or worker")]
    NoPlace(String),
    #[error("{0}")]
    Project(String),
    #[error(
        "invalid URL of the program {0}: expected https://, grpcs://, http:// or grpc://, and HOST:PORT"
    )]
    Url(String),
    #[error(transparent)]
    Host(#[from] HostError),
}

impl ProgramEntry {
    /// This entry, with the values of its project's file for the flags that are not given.
    pub(crate) fn with_project(mut self) -> Result<Self, ProgramError> {
        let Some(path) = self.project.take() else {
            return Ok(self);
        };
        let described = Project::read_program(&path, &self.name).map_err(ProgramError::Project)?;
        // As under `catena dev`. For grpcs://, the default check would only connect.
        let is_grpc = described.scheme().to_ascii_lowercase().starts_with("grpc");
        let health = described.health.or(is_grpc.then(|| "grpc".to_owned()));
        if self.calls.is_empty() {
            self.calls = described.calls;
        }
        Ok(Self {
            health: self.health.or(health),
            settings: self.settings.or(described.settings),
            stop_timeout: self.stop_timeout.or(described.stop_timeout),
            ..self
        })
    }

    pub(crate) fn to_toml(&self) -> String {
        let mut text = "[[programs]]\n".to_owned();
        text += &format!("name = {}\n", quoted(&self.name));
        for (key, value) in [
            ("url", &self.url),
            ("worker", &self.worker),
            ("health", &self.health),
            ("settings", &self.settings),
            ("stop-timeout", &self.stop_timeout),
            ("service-version", &self.service_version),
        ] {
            text.extend(value.iter().map(|it| format!("{key} = {}\n", quoted(it))));
        }
        if !self.calls.is_empty() {
            text += &format!("calls = {}\n", quoted_list(&self.calls));
        }
        text += &format!("command = {}\n", quoted_list(&self.command));
        text
    }
}

impl Program {
    pub(crate) fn new(entry: ProgramEntry, catalog: &Catalog) -> Result<Self, ProgramError> {
        check_name(&entry.name, catalog)?;
        let (endpoint, host) = match (&entry.url, &entry.worker) {
            (Some(url), None) => {
                let url = catena_text::trim(url).to_ascii_lowercase();
                let Ok(endpoint) = url.trim_end_matches('/').parse::<Endpoint>() else {
                    return Err(ProgramError::Url(entry.name));
                };
                let host = endpoint.host.parse()?;
                (Some(endpoint), host)
            }
            (None, Some(host)) => (None, host.parse()?),
            _ => return Err(ProgramError::NoPlace(entry.name)),
        };

        let description = Description {
            command: entry.command.clone(),
            scheme: endpoint.as_ref().map(|it| it.scheme.as_str().to_owned()),
            worker: endpoint.is_none(),
            health: entry.health.clone(),
            calls: entry.calls.clone(),
            settings: entry.settings.clone(),
            stop_timeout: entry.stop_timeout.clone(),
            ..Description::default()
        };
        if let Err(fault) = description.check() {
            return Err(ProgramError::Description(entry.name, fault));
        }

        Ok(Self {
            entry,
            description,
            endpoint,
            host,
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.entry.name
    }

    pub(crate) fn serves_without_tls(&self) -> bool {
        let endpoint = self.endpoint.as_ref();
        endpoint.is_some_and(|endpoint| !endpoint.scheme.is_secure())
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
