//! [`Plan`]: the folders of machines and programs that a description yields.
//!
//! A command checks its plan before it changes the running cluster or any file.

use std::path::{Path, PathBuf};

use super::{machine, program};
use crate::model::{
    description::{Description, from_toml},
    holder::{Holder, Keyholder},
    host::Host,
    layout::{Files, MEMBER_UNIT, SETTINGS_FILE, UNIT_FILE, machine_folder},
    settings::Settings,
};

pub(crate) struct Plan {
    pub(crate) description: Description,
    /// With a token, the machines found a new cluster.
    pub(crate) token: Option<String>,
    pub(crate) folders: Vec<Folder>,
}

/// The folder of a machine or of a program.
#[derive(Clone, Debug)]
pub(crate) struct Folder {
    pub(crate) path: PathBuf,
    pub(crate) host: Host,
    /// The name of its unit, and of its directory below `/etc`.
    pub(crate) unit: String,
    pub(crate) holders: Vec<Holder>,
    /// All files apart from keys and certificates.
    pub(crate) files: Files,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum PlanError {
    #[error("{first} and {second} both use the port {port} on {host}")]
    PortInUse {
        first: String,
        second: String,
        port: u16,
        host: Host,
    },
    #[error(
        "{host} cannot listen on the address of {other}: set {setting} for one machine, or to :PORT"
    )]
    ForeignAddress {
        host: Host,
        other: Host,
        setting: String,
    },
    #[error(
        "Catena itself uses the name {0}: choose another one for the program, \
         or remove it from `services` and set hide-unused-services"
    )]
    NameInUse(String),
    #[error(
        "the orders are in SQLite files on {0}, and would stay there. To move them to another \
         machine, stop {0}, and copy its *.db and *.db-wal files, apart from traces.db. Then, or \
         to begin without orders, run `catena cluster update --force`"
    )]
    OrdersLeftBehind(Host),
}

impl Folder {
    pub(crate) fn keyholders(&self) -> impl Iterator<Item = Keyholder> {
        let holders = self.holders.iter().cloned();
        holders.map(|holder| holder.in_folder(self.path.clone()))
    }

    pub(crate) fn is_machine(&self) -> bool {
        self.files.contains_key(SETTINGS_FILE)
    }

    pub(crate) fn is_machine_at(&self, host: &Host) -> bool {
        self.is_machine() && self.host == *host
    }
}

impl Plan {
    /// Plans the folders below `root`. Each machine also gets the `shared` files.
    pub(crate) fn new(
        root: &Path,
        shared: &Files,
        description: Description,
        token: Option<String>,
    ) -> Result<Self, PlanError> {
        let mut folders = Vec::new();

        for host in &description.hosts {
            let overrides = description.overrides(host);
            let settings = machine::settings(&description, host, &overrides, token.as_deref());
            check_ports(&description, host, &settings)?;
            check_addresses(&description, host, &settings)?;

            let mut files = shared.clone();
            let text = machine::settings_file(host, &settings);
            files.insert(SETTINGS_FILE.to_owned(), text);
            files.insert(UNIT_FILE.to_owned(), machine::unit_file(&settings));
            folders.push(Folder {
                path: machine_folder(root, host),
                host: host.clone(),
                unit: MEMBER_UNIT.to_owned(),
                holders: vec![Holder::Member(host.to_string())],
                files,
            });
        }

        let offered = machine::offered(&description);
        for program in &description.programs {
            let name = program.name();
            if offered
                .iter()
                .any(|module| module.registered_name() == name)
            {
                return Err(PlanError::NameInUse(name.to_owned()));
            }

            folders.push(Folder {
                path: program.folder(root),
                host: program.host.clone(),
                unit: program.system_name(),
                holders: program.holders(description.namespace()).to_vec(),
                files: program::files(program, &description),
            });
        }

        Ok(Self {
            description,
            token,
            folders,
        })
    }

    pub(crate) fn select(&self, is_wanted: impl Fn(&Folder) -> bool) -> Vec<&Folder> {
        let folders = self.folders.iter();
        folders.filter(|folder| is_wanted(folder)).collect()
    }

    pub(crate) fn machines(&self) -> Vec<&Folder> {
        self.select(Folder::is_machine)
    }

    pub(crate) fn programs(&self) -> Vec<&Folder> {
        self.select(|folder| !folder.is_machine())
    }

    /// The settings of a machine that another computer can check. Files with absolute paths need to
    /// exist only on the machine, so their settings are left out.
    pub(crate) fn portable_settings(&self, host: &Host) -> Settings {
        let mut overrides = self.description.overrides(host);
        overrides.retain(|_, value| !value.as_str().is_some_and(|text| text.starts_with('/')));
        machine::settings(&self.description, host, &overrides, self.token.as_deref())
    }

    /// Fails if a machine would stop using its SQLite files with orders. `old` is the text of its
    /// present settings.
    pub(crate) fn check_orders_stay(&self, machine: &Folder, old: &str) -> Result<(), PlanError> {
        let service = self.description.catalog.order_service;
        let uses_files = |text: &str| {
            let settings: Settings = from_toml(text).unwrap_or_default();
            let has = |key| settings.get(&format!("{service}.{key}")).is_some();
            has("listen") && !has("database")
        };

        if uses_files(old) && !uses_files(&machine.files[SETTINGS_FILE]) {
            return Err(PlanError::OrdersLeftBehind(machine.host.clone()));
        }
        Ok(())
    }
}

fn check_ports(
    description: &Description,
    host: &Host,
    settings: &Settings,
) -> Result<(), PlanError> {
    let mut users: Vec<(String, u16)> = settings.listen_ports().collect();
    for program in &description.programs {
        if program.host == *host
            && let Some(endpoint) = &program.endpoint
        {
            let name = format!("the program {}", program.name());
            users.push((name, endpoint.port));
        }
    }
    // Port 0 selects any free port.
    users.retain(|(_, port)| *port != 0);

    for (index, (second, port)) in users.iter().enumerate() {
        if let Some((first, _)) = users[..index].iter().find(|(_, used)| used == port) {
            return Err(PlanError::PortInUse {
                first: first.clone(),
                second: second.clone(),
                port: *port,
                host: host.clone(),
            });
        }
    }
    Ok(())
}

fn check_addresses(
    description: &Description,
    host: &Host,
    settings: &Settings,
) -> Result<(), PlanError> {
    for other in description.hosts_without(host) {
        if let Some(setting) = settings.listens_on(&other) {
            return Err(PlanError::ForeignAddress {
                host: host.clone(),
                other,
                setting,
            });
        }
    }
    Ok(())
}
