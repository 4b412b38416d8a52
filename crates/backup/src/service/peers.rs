//! Fetches the SQLite databases that only other instances of the backup service can read.

use std::{fs, path::Path};

use anyhow::Result;

use super::{Client, full_store, module::Saver, routes::OWN_EXPORTS};
use crate::{
    archive::{self, Manifest},
    databases::Databases,
    directory::work_folder,
    records::Instance,
};

/// Creates the copies in `work`, and returns their names. A failure only leaves the backup incomplete.
pub(super) async fn fetch_lacking(
    saver: &Saver,
    databases: &Databases,
    work: &Path,
    may_delete: bool,
) -> Result<Vec<String>> {
    let mut fetched = Vec::new();
    let mut lacking = databases.required.clone();
    lacking.retain(|service, _| databases.find(service, &saver.configured).is_none());
    if lacking.is_empty() {
        return Ok(fetched);
    }

    for peer in full_store::instances(&saver.app).await? {
        let mut offered = peer.databases.iter();
        if !offered.any(|service| lacking.contains_key(service)) {
            continue;
        }

        let dir = work_folder(work)?;
        let manifest = match export(saver, &peer, dir.path(), may_delete).await {
            Ok(manifest) => manifest,
            Err(error) => {
                tracing::warn!(
                    machine = peer.machine,
                    "cannot fetch the databases of a machine: {error:#}"
                );
                continue;
            }
        };

        for (service, name) in lacking.clone() {
            if let Some(file) = manifest.file_of(&name) {
                fs::hard_link(dir.path().join(file), work.join(&name))?;
                lacking.remove(&service);
                fetched.push(name);
            }
        }
    }
    Ok(fetched)
}

/// Unpacks a new backup of another instance in `dir`.
async fn export(saver: &Saver, peer: &Instance, dir: &Path, may_delete: bool) -> Result<Manifest> {
    let client = Client::new(&saver.app, &peer.url).await?;
    let (name, bytes) = client.export(OWN_EXPORTS, drop).await??;

    saver.directory.make_room(bytes, may_delete)?;
    let path = dir.join("download");
    client.download((&name, bytes), &path, drop).await?;
    let manifest = archive::unpack(&path, None).await?;
    saver.directory.make_room(manifest.bytes(), may_delete)?;
    archive::unpack(&path, Some(dir)).await
}
