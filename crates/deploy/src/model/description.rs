//! [`Description`]: the file `cluster.toml`, from which all settings and units are generated.
//!
//! A new file is written in one pass, from a [`Draft`]. Later commands replace only values, or add
//! a program. All other bytes stay as the user has written them, including comments and line ends.

use std::{collections::BTreeMap, ops::Range};

use catena_app::module::read_toml;
use catena_util::de::Words;
use serde::{Deserialize, de::DeserializeOwned};
use toml::Spanned;

use super::{
    binary::Catalog,
    host::{Host, HostError, parse_hosts},
    layout::DESCRIPTION_FILE,
    program::{Program, ProgramEntry, ProgramError},
    settings::{Settings, quoted, quoted_list},
};

const DAY_SECS: i64 = 24 * 60 * 60;

const FORCE_NEW_CLUSTER: &str = "member.force-new-cluster";

/// Where the order chain keeps its data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Orders {
    /// The chain does not run.
    #[default]
    None,
    /// It runs on all machines, with the database at this URL.
    Database(String),
    /// It runs on this machine, with SQLite files.
    On(Host),
}

/// The valid contents of the file.
#[derive(Clone)]
pub(crate) struct Description {
    /// The services that the names in the file refer to.
    pub(crate) catalog: Catalog,
    pub(crate) text: String,
    pub(crate) hosts: Vec<Host>,
    pub(crate) orders: Orders,
    pub(crate) hides_unused_services: bool,
    pub(crate) heals: bool,
    /// The lifetime of renewed certificates, in seconds; `None` without `auto-renew`.
    pub(crate) renewal_lifetime: Option<i64>,
    pub(crate) programs: Vec<Program>,
    /// The setting `secrets-id` of all machines.
    pub(crate) secrets_id: Option<Spanned<String>>,
    settings: Settings,
    machines: Vec<(Host, Settings)>,
    /// Where the value of `hosts` is in the text.
    hosts_span: Range<usize>,
    orders_on_span: Option<Range<usize>>,
}

/// The contents of a new file.
#[derive(Default)]
pub(crate) struct Draft {
    pub(crate) hosts: Vec<Host>,
    pub(crate) orders: Orders,
    /// With a lifetime, certificates are renewed and members heal.
    pub(crate) certificate_lifetime: Option<String>,
    pub(crate) settings: Settings,
    /// The settings that apply to single machines.
    pub(crate) machines: Vec<(Host, Settings)>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DescriptionError {
    /// The message does not quote the line, which can contain a password.
    #[error("line {line}: {message}")]
    Syntax { line: usize, message: String },
    #[error(transparent)]
    Host(#[from] HostError),
    #[error("a cluster needs at least one host")]
    NoHosts,
    #[error("the host {0} is listed twice")]
    DuplicateHost(Host),
    #[error("{remote} cannot reach the loopback host {local}: use the address in the network")]
    Unreachable { local: Host, remote: Host },
    #[error("{place}")]
    InvalidHostIn {
        place: &'static str,
        source: HostError,
    },
    #[error("{place} names {host}, which is not one of the hosts: change or delete it")]
    UnlistedHost { place: &'static str, host: Host },
    #[error("set database or orders-on, not both")]
    DatabaseAndOrdersOn,
    #[error(
        "the database must be postgres://…, mysql://… or mariadb://…; \
         without a server, name a machine in orders-on"
    )]
    DatabaseUrl,
    #[error(
        "force-new-cluster would make each machine a cluster of its own: set it for one machine"
    )]
    ForcesAllMachines,
    #[error(
        "first delete force-new-cluster from {DESCRIPTION_FILE}, run `catena cluster update`, \
         and restart that machine"
    )]
    StillForcesMachine,
    #[error(transparent)]
    Program(#[from] ProgramError),
    #[error("the program {0} is listed twice for one machine")]
    DuplicateProgram(String),
    #[error("certificate-lifetime needs auto-renew = true")]
    LifetimeWithoutRenewal,
    #[error("certificate-lifetime must be from 1m to 3650d, such as 90d")]
    Lifetime,
    #[error("{DESCRIPTION_FILE} would become invalid")]
    InvalidChange(#[source] Box<Self>),
}

type Result<T> = std::result::Result<T, DescriptionError>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    hosts: Spanned<Words>,
    database: Option<String>,
    orders_on: Option<Spanned<String>>,
    #[serde(default)]
    hide_unused_services: bool,
    #[serde(default)]
    auto_heal: bool,
    #[serde(default)]
    auto_renew: bool,
    certificate_lifetime: Option<String>,
    secrets_id: Option<Spanned<String>>,
    #[serde(default)]
    settings: Settings,
    #[serde(default)]
    machines: BTreeMap<String, Settings>,
    #[serde(default)]
    programs: Vec<ProgramEntry>,
}

impl Draft {
    pub(crate) fn finish(&self, catalog: Catalog) -> Result<Description> {
        Description::parse(self.to_toml(), catalog)
    }

    fn to_toml(&self) -> String {
        let hosts = quoted_list(&self.hosts);
        let orders = match &self.orders {
            Orders::None => "# database = \"postgres://USER:PASSWORD@HOST/DATABASE\"".to_owned(),
            Orders::Database(url) => format!("database = {}", quoted(url)),
            Orders::On(host) => format!("orders-on = {}", quoted(&host.to_string())),
        };
        let unattended = match self.certificate_lifetime.as_deref().map(quoted) {
            Some(lifetime) => format!(
                "
# A member that has lost its data gets it from the others.
auto-heal = true

# Machines and programs get a new certificate after half of this lifetime.
auto-renew = true
certificate-lifetime = {lifetime}
"
            ),
            None => String::new(),
        };

        let mut tables = self.settings.to_toml("settings");
        for (host, settings) in &self.machines {
            tables += &settings.to_toml(&machine_table(host));
        }

        format!(
            "# The description of the cluster. After a change, run `catena cluster update`.

# `catena cluster add`, `remove`, `replace` and `move` change this list.
hosts = {hosts}

# The order chain runs on all machines with `database`, or on one machine with `orders-on = \"HOST\"`.
{orders}

# The gateways have no routes to the built-in services that no machine of this file runs.
hide-unused-services = true
{unattended}
# The keys of catena.toml go below `settings` for all machines, and below `machines.\"HOST\"` for one. For example:
# [settings.gateway]
# request-timeout = \"5s\"
{tables}"
        )
    }
}

impl Description {
    pub(crate) fn parse(text: String, catalog: Catalog) -> Result<Self> {
        let file: File = from_toml(&text)?;
        let hosts = parse_hosts(&file.hosts.get_ref().0)?;
        check_cluster(&hosts)?;

        let orders = match (&file.database, &file.orders_on) {
            (None, None) => Orders::None,
            (Some(url), None) => Orders::Database(server_url(url)?),
            (None, Some(host)) => Orders::On(listed_host(&hosts, host.get_ref(), "orders-on")?),
            (Some(_), Some(_)) => return Err(DescriptionError::DatabaseAndOrdersOn),
        };
        if forces_new_cluster(&file.settings) {
            return Err(DescriptionError::ForcesAllMachines);
        }

        let programs = parse_programs(file.programs, &catalog)?;
        let mut machines = Vec::new();
        for (host, settings) in file.machines {
            machines.push((listed_host(&hosts, &host, "[machines]")?, settings));
        }

        let renewal_lifetime = match file.certificate_lifetime.as_deref() {
            lifetime if file.auto_renew => Some(lifetime_secs(lifetime.unwrap_or("365d"))?),
            Some(_) => return Err(DescriptionError::LifetimeWithoutRenewal),
            None => None,
        };

        Ok(Self {
            catalog,
            text,
            hosts,
            orders,
            hides_unused_services: file.hide_unused_services,
            heals: file.auto_heal,
            renewal_lifetime,
            programs,
            secrets_id: file.secrets_id,
            settings: file.settings,
            machines,
            hosts_span: file.hosts.span(),
            orders_on_span: file.orders_on.map(|host| host.span()),
        })
    }

    /// The description with other hosts. In each pair of `moves`, the second machine takes over the
    /// settings and the orders of the first.
    pub(crate) fn with_hosts(&self, hosts: &[Host], moves: &[(&Host, &Host)]) -> Result<Self> {
        if self.machines.iter().any(|(_, own)| forces_new_cluster(own)) {
            return Err(DescriptionError::StillForcesMachine);
        }

        let mut edits = vec![(self.hosts_span.clone(), quoted_list(hosts))];
        for (old, new) in moves {
            if let Some(span) = &self.orders_on_span
                && self.has_orders_on(old)
            {
                edits.push((span.clone(), quoted(&new.to_string())));
            }
            for (start, table) in self.text.match_indices(&machine_table(old)) {
                edits.push((start..start + table.len(), machine_table(new)));
            }
        }

        Self::parse(replace_spans(&self.text, edits), self.catalog)
            .map_err(|error| DescriptionError::InvalidChange(error.into()))
    }

    /// The description with another `secrets-id`.
    pub(crate) fn with_secrets_id(&self, id: &str) -> Result<Self> {
        let id = quoted(id);
        let text = match &self.secrets_id {
            Some(old) => replace_spans(&self.text, vec![(old.span(), id)]),
            // At the end of the file, the key would belong to the last table.
            None => format!(
                "# Set by `catena cluster replace-keys`. With a new value, the machines replace the secrets in the store.\n\
                 secrets-id = {id}\n\n{}",
                self.text
            ),
        };
        Self::parse(text, self.catalog)
    }

    /// The description with this program, which it may have already.
    pub(crate) fn with_program(self, entry: &ProgramEntry) -> Result<Self> {
        if self.programs.iter().any(|program| program.entry == *entry) {
            return Ok(self);
        }
        Self::parse(format!("{}\n{}", self.text, entry.to_toml()), self.catalog)
    }

    /// Whether this machine has the SQLite files of the order chain.
    pub(crate) fn has_orders_on(&self, host: &Host) -> bool {
        matches!(&self.orders, Orders::On(machine) if machine == host)
    }

    /// Whether certificates are renewed automatically.
    pub(crate) fn renews(&self) -> bool {
        self.renewal_lifetime.is_some()
    }

    pub(crate) fn hosts_without(&self, host: &Host) -> Vec<Host> {
        let others = self.hosts.iter().filter(|other| *other != host);
        others.cloned().collect()
    }

    /// The settings that override the generated ones of a machine.
    pub(crate) fn overrides(&self, host: &Host) -> Settings {
        let own = self.machines.iter().filter(|(known, _)| known == host);
        own.fold(self.settings.clone(), |all, (_, own)| all.with(own))
    }

    /// The URL of the bucket for backups.
    pub(crate) fn bucket(&self) -> Option<&str> {
        self.settings.text("backup.bucket")
    }

    /// The namespace of the services in the store.
    pub(crate) fn namespace(&self) -> &str {
        self.settings.text("namespace").unwrap_or("default")
    }
}

/// Checks that the hosts can form a cluster.
fn check_cluster(hosts: &[Host]) -> Result<()> {
    if hosts.is_empty() {
        return Err(DescriptionError::NoHosts);
    }
    for (index, host) in hosts.iter().enumerate() {
        if hosts[..index].contains(host) {
            return Err(DescriptionError::DuplicateHost(host.clone()));
        }
    }

    let local = hosts.iter().find(|host| host.is_loopback()).cloned();
    let remote = hosts.iter().find(|host| !host.is_loopback()).cloned();
    if let (Some(local), Some(remote)) = (local, remote) {
        return Err(DescriptionError::Unreachable { local, remote });
    }
    Ok(())
}

fn listed_host(hosts: &[Host], text: &str, place: &'static str) -> Result<Host> {
    match text.parse() {
        Ok(host) if hosts.contains(&host) => Ok(host),
        Ok(host) => Err(DescriptionError::UnlistedHost { place, host }),
        Err(source) => Err(DescriptionError::InvalidHostIn { place, source }),
    }
}

fn forces_new_cluster(settings: &Settings) -> bool {
    settings.get(FORCE_NEW_CLUSTER).is_some()
}

fn parse_programs(entries: Vec<ProgramEntry>, catalog: &Catalog) -> Result<Vec<Program>> {
    let mut programs = Vec::new();
    for entry in entries {
        let program = Program::new(entry, catalog)?;
        let is_same =
            |other: &Program| other.name() == program.name() && other.host == program.host;
        if programs.iter().any(is_same) {
            return Err(DescriptionError::DuplicateProgram(program.entry.name));
        }
        programs.push(program);
    }
    Ok(programs)
}

fn lifetime_secs(text: &str) -> Result<i64> {
    let text = catena_text::trim(text);
    let secs = match text.strip_suffix(['d', 'D']) {
        Some(days) => days
            .parse::<u32>()
            .ok()
            .map(|days| i64::from(days) * DAY_SECS),
        None => catena_text::duration(text)
            .ok()
            .map(|time| time.as_secs().cast_signed()),
    };

    secs.filter(|secs| (60..=3650 * DAY_SECS).contains(secs))
        .ok_or(DescriptionError::Lifetime)
}

fn machine_table(host: &Host) -> String {
    format!("machines.{}", quoted(&host.to_string()))
}

pub(crate) fn server_url(text: &str) -> Result<String> {
    let text = catena_text::trim(text);
    match text.split_once("://") {
        Some(("postgres" | "postgresql" | "mysql" | "mariadb", _)) => Ok(text.to_owned()),
        _ => Err(DescriptionError::DatabaseUrl),
    }
}

/// Applies the edits from the end of the text, so that the remaining spans stay valid.
fn replace_spans(text: &str, mut edits: Vec<(Range<usize>, String)>) -> String {
    edits.sort_by_key(|(span, _)| std::cmp::Reverse(span.start));

    let mut text = text.to_owned();
    let mut unchanged_end = text.len();
    for (span, new) in edits {
        // Spans overlap if a comment within the list of hosts contains the name of a table.
        if span.end <= unchanged_end {
            unchanged_end = span.start;
            text.replace_range(span, &new);
        }
    }
    text
}

pub(crate) fn from_toml<T: DeserializeOwned>(text: &str) -> Result<T> {
    read_toml(text, None).map_err(|error| {
        let offset = error.span().map_or(0, |span| span.start);
        let (line, _) = catena_text::position(text, offset);
        let message = error.message().to_owned();
        DescriptionError::Syntax { line, message }
    })
}
