//! Derives the description of a directory of release 0.3.0, which has only the folders.
//!
//! Users of that release edited each `catena.toml`. The description gets these changes, so the
//! generated files have the same settings.

use super::machine::{self, SERVICES, TOKEN};
use crate::model::{
    binary::Catalog,
    description::{Description, DescriptionError, Draft},
    host::Host,
    settings::Settings,
};

/// The description that gives each machine these settings.
pub(crate) fn description(
    machines: &[(Host, Settings)],
    catalog: Catalog,
) -> Result<Description, DescriptionError> {
    let mut draft = Draft {
        hosts: machines.iter().map(|(host, _)| host.clone()).collect(),
        ..Draft::default()
    };
    let plain = draft.finish(catalog)?;

    for (host, settings) in machines {
        let own = overrides(&plain, host, settings);
        draft.machines.push((host.clone(), own));
    }

    draft.settings = common(&draft.machines);
    for (_, own) in &mut draft.machines {
        own.retain(|name, _| draft.settings.get(name).is_none());
    }
    draft.finish(catalog)
}

/// The token of the cluster, if it still has its first machines. A later machine has no token.
pub(crate) fn token(machines: &[(Host, Settings)]) -> Option<&str> {
    let tokens = machines.iter().map(|(_, settings)| settings.text(TOKEN));
    tokens.collect::<Option<Vec<_>>>()?.pop()
}

/// The overrides with which a machine of the `plain` description gets these settings.
fn overrides(plain: &Description, host: &Host, settings: &Settings) -> Settings {
    let mut services = settings.clone();
    services.retain(|name, _| name == SERVICES);
    let generated = machine::settings(plain, host, &services, None);

    let mut changes = settings.changes_from(&generated);
    changes.retain(|name, _| !name.starts_with("member.initial-cluster"));
    // By default, a service advertises the address that it listens on.
    changes.retain(|name, value| match name.strip_suffix(".advertise") {
        Some(service) => settings.get(&format!("{service}.listen")) != Some(value),
        None => true,
    });
    changes.with(&services)
}

/// The overrides that all machines have, and that also suit a new machine.
fn common(machines: &[(Host, Settings)]) -> Settings {
    let Some((first, settings)) = machines.first() else {
        return Settings::default();
    };
    let first = first.to_string();

    let mut common = settings.clone();
    common.retain(|_, value| !value.as_str().is_some_and(|text| text.contains(&first)));
    common.retain(|name, value| machines.iter().all(|(_, own)| own.get(name) == Some(value)));
    common
}
