//! Derives the description of a directory of release 0.3.0, which has only the folders.
//!
//! Users of that release edited each `catena.toml`. The description gets these changes, so the
//! generated files have the same settings.

use anyhow::{Context, Result};

use crate::{
    decide::machine::{self, SERVICES, SETTINGS_FILE, UNIT_FILE},
    disk::directory::Directory,
    disk::generated::{self, Files, checksum},
    model::description::{Description, Orders, from_toml},
    model::host::Host,
    model::settings::Settings,
};

/// The checksum of the unit that release 0.3.0 wrote.
const OLD_UNIT: &str = "41727b89dac61b74c1ab91842ee9b444dc51e4793e1da2724db0f228bf3f51b0";

const TOKEN: &str = "member.initial-cluster-token";

/// Returns the description, and the token of the cluster if it still has its first machines.
pub(crate) fn adopt(directory: &Directory) -> Result<(Description, Option<String>)> {
    let hosts = directory.hosts_with_folders()?;
    let (mut machines, mut tokens) = (Vec::new(), Vec::new());
    for host in &hosts {
        let folder = directory.machine_folder(host);
        let path = folder.join(SETTINGS_FILE);
        let context = || format!("cannot read {}", path.display());
        let text = catena_text::read_file(&path).with_context(context)?;
        let settings: Settings = from_toml(&text).with_context(context)?;
        tokens.push(settings.text(TOKEN).map(str::to_owned));
        machines.push((host.clone(), changes(&hosts, host, settings)?));
        let written = checksum(&generated::read(&path)?.unwrap_or_default());
        let checksums = [(SETTINGS_FILE, written), (UNIT_FILE, OLD_UNIT.to_owned())];
        let checksums = checksums.map(|(name, sum)| (name.to_owned(), sum));
        generated::record(&folder, &Files::from(checksums))?;
    }
    let (first, mut common) = machines.first().cloned().context("it has no machine")?;
    common.retain(|name, value| {
        let is_own = value
            .as_str()
            .is_some_and(|it| it.contains(&first.to_string()));
        !is_own && machines.iter().all(|(_, own)| own.get(name) == Some(value))
    });
    for (_, own) in &mut machines {
        own.retain(|name, _| common.get(name).is_none());
    }
    let token = tokens.into_iter().collect::<Option<Vec<_>>>();
    let description = Description::new(&hosts, &Orders::None, &common, &machines)?;
    Ok((description, token.and_then(|mut all| all.pop())))
}

/// The overrides with which a machine gets these settings.
fn changes(hosts: &[Host], host: &Host, settings: Settings) -> Result<Settings> {
    let mut services = settings.clone();
    services.retain(|name, _| name == SERVICES);
    let plain = Description::new(hosts, &Orders::None, &Settings::default(), &[])?;
    let mut changes = settings.changes_from(&machine::settings(&plain, host, &services, None)?);
    changes.retain(|name, value| {
        let listen = name
            .strip_suffix(".advertise")
            .map(|it| format!("{it}.listen"));
        let is_needless = listen.is_some_and(|listen| settings.get(&listen) == Some(value));
        !is_needless && !name.starts_with("member.initial-cluster")
    });
    Ok(changes.with(&services))
}
