//! [`Description`]: the file `cluster.toml`, from which all settings and units are generated.
//!
//! Commands change only parts of its text, so that the comments of users stay.

use std::{collections::BTreeMap, ops::Range};

use anyhow::{Context, Result, anyhow, ensure};
use catena_app::module::read_toml;
use catena_util::de::Words;
use serde::Deserialize;
use toml::Spanned;

use crate::{
    model::host::{self, Host},
    model::program::Program,
    model::settings::{Settings, quoted, quoted_list},
};

pub(crate) const DESCRIPTION_FILE: &str = "cluster.toml";

const DAY_SECS: i64 = 24 * 60 * 60;

const FORCE_NEW_CLUSTER: &str = "member.force-new-cluster";

/// Where the order chain keeps its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Orders {
    /// The chain does not run.
    None,
    /// It runs on all machines, with the database at this URL.
    Database(String),
    /// It runs on this machine, with SQLite files.
    On(Host),
}

/// The valid contents of the file.
#[derive(Clone, Debug)]
pub(crate) struct Description {
    pub(crate) text: String,
    pub(crate) hosts: Vec<Host>,
    pub(crate) orders: Orders,
    pub(crate) hides_unused_services: bool,
    pub(crate) heals: bool,
    /// The lifetime of renewed certificates, in seconds; `None` without `auto-renew`.
    pub(crate) renewal_lifetime: Option<i64>,
    pub(crate) programs: Vec<Program>,
    settings: Settings,
    machines: Vec<(Host, Settings)>,
    /// The places of the values of `hosts` and `orders-on` in the text.
    spans: (Range<usize>, Option<Range<usize>>),
}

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
    #[serde(default)]
    settings: Settings,
    #[serde(default)]
    machines: BTreeMap<String, Settings>,
    #[serde(default)]
    programs: Vec<Program>,
}

impl Description {
    /// A new description. `machines` has the settings that apply to single machines.
    pub(crate) fn new(
        hosts: &[Host],
        orders: &Orders,
        settings: &Settings,
        machines: &[(Host, Settings)],
    ) -> Result<Self> {
        let orders = match orders {
            Orders::None => "# database = \"postgres://USER:PASSWORD@HOST/DATABASE\"".to_owned(),
            Orders::Database(url) => format!("database = {}", quoted(url)),
            Orders::On(host) => format!("orders-on = {}", quoted(&host.to_string())),
        };
        let machines = machines.iter();
        let machines = machines.map(|(host, settings)| settings.to_toml(&machine_table(host)));
        Self::parse(format!(
            "# The description of the cluster. After a change, run `catena cluster update`.

# `catena cluster add`, `remove`, `replace` and `move` change this list.
hosts = {}

# The order chain runs on all machines with `database`, or on one machine with `orders-on = \"HOST\"`.
{orders}

# The gateways have no routes to the built-in services that no machine of this file runs.
hide-unused-services = true

# The keys of catena.toml go below `settings` for all machines, and below `machines.\"HOST\"` for one. For example:
# [settings.gateway]
# request-timeout = \"5s\"
{}{}",
            quoted_list(hosts),
            settings.to_toml("settings"),
            machines.collect::<String>(),
        ))
    }

    /// A new description whose members heal, and whose certificates are renewed with this lifetime.
    pub(crate) fn unattended(&self, lifetime: &str) -> Result<Self> {
        let next = "# The keys of catena.toml";
        let keys = format!(
            "# A member that has lost its data gets it from the others.\nauto-heal = true\n\n\
             # Machines and programs get a new certificate after half of this lifetime.\nauto-renew = true\ncertificate-lifetime = {}\n\n{next}",
            quoted(lifetime)
        );
        Self::parse(self.text.replacen(next, &keys, 1))
    }

    pub(crate) fn parse(text: String) -> Result<Self> {
        let file: File = from_toml(&text)?;
        let hosts = file.hosts.get_ref().0.iter().map(|host| host.parse());
        let hosts: Vec<Host> = hosts.collect::<Result<_>>()?;
        host::check_cluster(&hosts)?;
        let listed = |text: &str, place: &str| {
            let host: Host = text.parse().with_context(|| place.to_owned())?;
            let problem =
                format!("{place} names {host}, which is not one of the hosts: change or delete it");
            ensure!(hosts.contains(&host), problem);
            Ok(host)
        };
        let orders = match (file.database, &file.orders_on) {
            (None, None) => Orders::None,
            (Some(url), None) => Orders::Database(server_url(&url)?),
            (None, Some(host)) => Orders::On(listed(host.get_ref(), "orders-on")?),
            (Some(_), Some(_)) => return Err(anyhow!("set database or orders-on, not both")),
        };
        ensure!(
            file.settings.get(FORCE_NEW_CLUSTER).is_none(),
            "force-new-cluster would make each machine a cluster of its own: set it for one machine"
        );
        let machines = file.machines.into_iter();
        let machines = machines.map(|(host, own)| Ok((listed(&host, "[machines]")?, own)));
        for (index, program) in file.programs.iter().enumerate() {
            let folder = program.folder()?;
            let mut earlier = file.programs[..index].iter();
            ensure!(
                earlier.all(|it| it.folder().is_ok_and(|other| other != folder)),
                "the program {} is listed twice for one machine",
                program.name
            );
        }
        Ok(Self {
            machines: machines.collect::<Result<_>>()?,
            spans: (file.hosts.span(), file.orders_on.map(|host| host.span())),
            settings: file.settings,
            programs: file.programs,
            hides_unused_services: file.hide_unused_services,
            heals: file.auto_heal,
            renewal_lifetime: renewal_lifetime(
                file.auto_renew,
                file.certificate_lifetime.as_deref(),
            )?,
            orders,
            hosts,
            text,
        })
    }

    /// The description with other hosts. Each pair in `moves` names the machine that takes over
    /// the settings and the orders of another one.
    pub(crate) fn with_hosts(&self, hosts: &[Host], moves: &[(&Host, &Host)]) -> Result<Self> {
        ensure!(
            self.machines
                .iter()
                .all(|(_, own)| own.get(FORCE_NEW_CLUSTER).is_none()),
            "first delete force-new-cluster from {DESCRIPTION_FILE}, run `catena cluster update`, and restart that machine"
        );
        let mut edits = vec![(self.spans.0.clone(), quoted_list(hosts))];
        for (old, new) in moves {
            if let Some(span) = &self.spans.1
                && self.orders == Orders::On((*old).clone())
            {
                edits.push((span.clone(), quoted(&new.to_string())));
            }
            let (old, new) = (machine_table(old), machine_table(new));
            let headers = self.text.match_indices(&old);
            edits.extend(headers.map(|(at, _)| (at..at + old.len(), new.clone())));
        }
        edits.sort_by_key(|(span, _)| std::cmp::Reverse(span.start));
        let (mut text, mut end) = (self.text.clone(), self.text.len());
        for (span, new) in edits {
            // A comment within the list of hosts can contain the name of a table.
            if span.end <= end {
                end = span.start;
                text.replace_range(span, &new);
            }
        }
        Self::parse(text).with_context(|| format!("{DESCRIPTION_FILE} would become invalid"))
    }

    pub(crate) fn with_program(&self, program: &Program) -> Result<Self> {
        Self::parse(format!("{}\n{}", self.text, program.to_toml()))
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

fn renewal_lifetime(is_on: bool, text: Option<&str>) -> Result<Option<i64>> {
    ensure!(
        is_on || text.is_none(),
        "certificate-lifetime needs auto-renew = true"
    );
    let text = catena_text::trim(text.unwrap_or("365d"));
    let secs = match text.strip_suffix(['d', 'D']) {
        Some(days) => days
            .parse::<u32>()
            .ok()
            .map(|days| i64::from(days) * DAY_SECS),
        None => catena_text::duration(text)
            .ok()
            .map(|time| time.as_secs().cast_signed()),
    };
    let secs = secs.filter(|secs| (60..=3650 * DAY_SECS).contains(secs));
    let secs = secs.context("certificate-lifetime must be from 1m to 3650d, such as 90d")?;
    Ok(is_on.then_some(secs))
}

fn machine_table(host: &Host) -> String {
    format!("machines.{}", quoted(&host.to_string()))
}

fn server_url(text: &str) -> Result<String> {
    let text = catena_text::trim(text);
    let scheme = text.split_once("://").map(|(scheme, _)| scheme);
    ensure!(
        matches!(
            scheme,
            Some("postgres" | "postgresql" | "mysql" | "mariadb")
        ),
        "the database must be postgres://…, mysql://… or mariadb://…; without a server, name a machine in orders-on"
    );
    Ok(text.to_owned())
}

/// Parses a file. The error does not quote the line, which can contain a password.
pub(crate) fn from_toml<T: serde::de::DeserializeOwned>(text: &str) -> Result<T> {
    read_toml(text, None).map_err(|error| {
        let (line, _) = catena_text::position(text, error.span().map_or(0, |span| span.start));
        anyhow!("line {line}: {}", error.message())
    })
}
