//! Reads and saves the description, and the token of a new cluster.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::{
    directory::Directory,
    files::{read_if_exists, replace_file, replace_private_file},
    generated, variables,
};
use crate::{
    decide::{adopt, edits::checksum},
    model::{
        description::{Description, from_toml},
        host::Host,
        layout::{DESCRIPTION_FILE, ENV_FILE, SETTINGS_FILE, UNIT_FILE},
        settings::Settings,
    },
};

/// The file with the token of a new cluster. It is deleted when the machines change: from then on,
/// a machine without data can join the cluster, but not found another one.
const TOKEN_FILE: &str = "initial-cluster-token";

/// A copy of the description, with which `admin` alone can bring the cluster back.
const DESCRIPTION_COPY: &str = "cluster.toml.copy";

/// The checksum of the unit that release 0.3.0 wrote.
const OLD_UNIT: &str = "41727b89dac61b74c1ab91842ee9b444dc51e4793e1da2724db0f228bf3f51b0";

/// Reads the description. A missing one is first restored from its copy, or derived from the
/// folders of release 0.3.0.
pub(crate) fn read(directory: &Directory) -> Result<Description> {
    let path = directory.path.join(DESCRIPTION_FILE);
    if path.symlink_metadata().is_err() {
        match directory.read(DESCRIPTION_COPY) {
            Ok(copy) => replace_private_file(&directory.path, DESCRIPTION_FILE, &copy)?,
            Err(_) => derive(directory)?,
        }
    }

    let context = || format!("cannot use {}", path.display());
    let text = catena_text::read_file(&path).with_context(context)?;
    let description = Description::parse(text, directory.binary.catalog).with_context(context)?;
    check_secrets_id(directory, &description).with_context(context)?;
    Ok(description)
}

/// Refuses a description from before `replace-keys`. It would bring back the old key for backups, and let
/// a restore bring back the old sessions.
fn check_secrets_id(directory: &Directory, description: &Description) -> Result<()> {
    let copy = directory.read(DESCRIPTION_COPY).ok();
    let last = copy.and_then(|text| Description::parse(text, description.catalog).ok());
    let last_id = last.and_then(|last| last.secrets_id);
    ensure!(
        last_id.is_none() || last_id == description.secrets_id,
        "it lacks the secrets-id of the last `catena cluster replace-keys`, so it may be an old \
         version: copy secrets-id, and encrypt-to if there is one, from admin/{DESCRIPTION_COPY}"
    );
    Ok(())
}

/// The token of a cluster that still has its first machines.
pub(crate) fn read_token(directory: &Directory) -> Result<Option<String>> {
    let text = read_if_exists(&directory.admin().join(TOKEN_FILE))?;
    Ok(text.map(|text| catena_text::trim(&text).to_owned()))
}

pub(super) fn save(
    directory: &Directory,
    description: &Description,
    token: Option<&str>,
) -> Result<()> {
    let admin = directory.admin();
    let had_token = read_token(directory)?.is_some();
    if let Some(token) = token {
        replace_file(&admin, TOKEN_FILE, token)?;
    } else if had_token {
        fs::remove_file(admin.join(TOKEN_FILE))?;
    }

    let old = catena_text::read_file(directory.path.join(DESCRIPTION_FILE));
    if !old.is_ok_and(|old| old == description.text) {
        replace_private_file(&directory.path, DESCRIPTION_FILE, &description.text)?;
    }
    replace_private_file(&admin, DESCRIPTION_COPY, &description.text)?;

    variables::write(directory, description)
}

fn derive(directory: &Directory) -> Result<()> {
    let path = directory.path.join(DESCRIPTION_FILE);
    let shown = path.display();
    let context = || format!("cannot derive the missing {shown}");
    let machines = adopt_machines(directory).with_context(context)?;
    let description =
        adopt::description(&machines, directory.binary.catalog).with_context(context)?;

    let variables = directory.read(ENV_FILE).unwrap_or_default();
    replace_private_file(&directory.admin(), "env.old", &variables)?;
    save(directory, &description, adopt::token(&machines))?;

    catena_terminal::print(&format!(
        "created {shown} from the settings of the machines\n"
    ));
    Ok(())
}

/// Reads the settings of all machines, and marks their files as generated.
fn adopt_machines(directory: &Directory) -> Result<Vec<(Host, Settings)>> {
    let mut machines = Vec::new();
    for host in directory.hosts_with_folders()? {
        let folder = directory.machine_folder(&host);
        let path = folder.join(SETTINGS_FILE);
        let context = || format!("cannot read {}", path.display());
        let text = catena_text::read_file(&path).with_context(context)?;
        machines.push((host, from_toml(&text).with_context(context)?));

        // The checksum also covers a byte order mark, which `text` lacks.
        let exact_text = read_if_exists(&path)?.unwrap_or_default();
        let checksums = [
            (UNIT_FILE, OLD_UNIT.to_owned()),
            (SETTINGS_FILE, checksum(&exact_text)),
        ];
        generated::record(&folder, &checksums)?;
    }

    ensure!(!machines.is_empty(), "it has no machine");
    Ok(machines)
}
