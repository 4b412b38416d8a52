//! The settings of a built-in service.

use std::collections::BTreeMap;

use catena_registry::ServiceName;

use super::{Key, Module, SettingValue, TypedKey, Values};
use crate::{
    Settings,
    app::unprotected,
    settings::keys::{ADVERTISE, ID, LAYOUTS, LISTEN, TTL},
};

/// The values of one service's settings, by their names without the table. They are valid.
#[derive(Clone, Debug, Default)]
pub struct ModuleSettings(pub(super) BTreeMap<&'static str, String>);

impl ModuleSettings {
    /// The settings of a service among those of its process.
    pub fn of(module: &dyn Module, values: &Values) -> Self {
        let value = |key: Key| {
            let text = values.text(&format!("{}.{}", module.name(), key.name));
            (key.name, text.to_owned())
        };
        Self(keys(module).into_iter().map(value).collect())
    }

    /// The value of a setting.
    pub fn get<T: SettingValue>(&self, key: &TypedKey<T>) -> T {
        key.read(self.text(key.key.name))
    }

    /// A value as text. Prefer [`get`](Self::get), whose key the compiler checks.
    pub fn text(&self, name: &str) -> &str {
        debug_assert!(self.0.contains_key(name), "{name} is not declared");
        self.0.get(name).map_or("", String::as_str)
    }
}

/// Whether a service follows configuration documents.
pub(super) fn has_documents(module: &dyn Module) -> bool {
    !module.tables().is_empty() || module.settings().iter().any(|key| key.is_live)
}

/// All settings of a service.
pub(super) fn keys(module: &dyn Module) -> Vec<Key> {
    let mut keys = vec![LISTEN.default("127.0.0.1:0")];
    if !module.is_entry_point() {
        let ttl = match has_documents(module) {
            true => TTL.key.live(),
            false => TTL.key,
        };
        keys.extend([ADVERTISE.key, ID.key.parse(instance_id), LAYOUTS, ttl]);
    }

    for key in &mut keys {
        let mut defaults = module.defaults().iter();
        if let Some((_, default)) = defaults.find(|(name, _)| *name == key.name) {
            key.default = default;
        }
    }
    keys.extend(module.settings());
    keys
}

/// Declares the settings of a service.
pub fn declare(module: &dyn Module, values: &mut Values) {
    for key in keys(module) {
        values.declare(module.name(), module.title(), key);
    }
}

/// Checks that a service can run with these settings.
pub fn check(module: &dyn Module, values: &Values, process: &Settings) -> Result<(), String> {
    let settings = ModuleSettings::of(module, values);
    // Whether a service is in the mesh is known only when it starts, and is checked again then.
    let may_be_in_mesh = !process.tls.mesh_token.is_empty()
        || module.registered_name() == catena_mesh::CONTROL_PLANE;
    if !may_be_in_mesh {
        let flag = format!("--{}-listen", module.name());
        check_address(settings.text(LISTEN.name), &flag, process)?;
    }
    module.check_process(values, process)?;
    module.check(&settings)
}

/// Fails if other machines could reach an address without authentication. `flag` sets the address.
pub fn check_address(listen: &str, flag: &str, process: &Settings) -> Result<(), String> {
    let address = listen.parse::<std::net::SocketAddr>();
    if address.is_ok_and(|address| !address.ip().is_loopback()) && !process.allows_other_machines()
    {
        return Err(unprotected(listen, flag));
    }
    Ok(())
}

/// Ids follow the same rules as the names of services.
fn instance_id(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        ServiceName::new(text).map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}
