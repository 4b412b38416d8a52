//! The settings of members and services that machines and pods have in common.
//!
//! The caller says where a process runs. A machine gets the result as `catena.toml`, and a pod as flags.

use catena_app::module::{Module, Placement, QUEUE_URL};

/// Dotted names, such as `gateway.listen`, with their values. A pod gets them in this order.
pub(crate) type SettingList = Vec<(String, String)>;

/// Where a process listens, and where others reach it.
pub(crate) struct Address {
    pub(crate) listen: String,
    pub(crate) advertise: String,
}

/// A member of the store.
pub(crate) struct Member<'a> {
    pub(crate) name: &'a str,
    /// `None` for the default.
    pub(crate) data_dir: Option<&'a str>,
    pub(crate) audit_log_dir: &'a str,
    pub(crate) scheme: &'a str,
    pub(crate) client: Address,
    pub(crate) peer: Address,
}

impl Member<'_> {
    pub(crate) fn settings(&self) -> SettingList {
        let mut settings = SettingList::new();
        let mut set = |key, value: &str| settings.push((format!("member.{key}"), value.to_owned()));

        set("name", self.name);
        if let Some(dir) = self.data_dir {
            set("data-dir", dir);
        }
        set("audit-log-dir", self.audit_log_dir);

        let url = |address| format!("{}://{address}", self.scheme);
        set("listen-client-urls", &url(&self.client.listen));
        set("listen-peer-urls", &url(&self.peer.listen));
        set("advertise-client-urls", &url(&self.client.advertise));
        set("initial-advertise-peer-urls", &url(&self.peer.advertise));
        settings
    }
}

/// An instance of a built-in service. A field that is `None` leaves the service its default.
pub(crate) struct Instance<'a> {
    pub(crate) module: &'a dyn Module,
    pub(crate) address: Option<Address>,
    /// Its id in the registry.
    pub(crate) id: Option<&'a str>,
    /// The directory for a database file that belongs to this instance alone.
    pub(crate) volume: Option<&'a str>,
}

impl Instance<'_> {
    pub(crate) fn settings(&self) -> SettingList {
        let name = self.module.name();
        let is_registered = !self.module.is_entry_point();
        let mut settings = SettingList::new();
        let mut set = |key, value: &str| settings.push((format!("{name}.{key}"), value.to_owned()));

        if let Some(Address { listen, advertise }) = &self.address {
            set("listen", listen);
            if is_registered && advertise != listen {
                set("advertise", advertise);
            }
        }
        if is_registered && let Some(id) = self.id {
            set("id", id);
        }
        if let Some(url) = self.database_url() {
            set("database", &url);
        }
        settings
    }

    fn database_url(&self) -> Option<String> {
        let file = self.module.database()?;
        match file.in_cluster {
            Placement::Store => Some("store:".to_owned()),
            Placement::Volume => Some(format!("sqlite:{}/{}", self.volume?, file.name)),
            Placement::Server => None,
        }
    }
}

pub(crate) fn placement(module: &dyn Module) -> Option<Placement> {
    Some(module.database()?.in_cluster)
}

/// The names of the service's settings that take the URL of a database server, which is a secret.
pub(crate) fn server_settings(module: &dyn Module) -> Vec<String> {
    let mut names = Vec::new();
    if placement(module) == Some(Placement::Server) {
        names.push(format!("{}.database", module.name()));
    }
    if module.queue().is_some() {
        names.push(QUEUE_URL.to_owned());
    }
    names
}
