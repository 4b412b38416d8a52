//! [`Bucket`]: lists and downloads backups. [`Destination`]: uploads them, and applies the retention.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use anyhow::{Context, Result, anyhow, bail};
use catena_app::App;
use catena_client::request;
use catena_key_roots::backup_secret;
use catena_util::hex;
use ring::digest::{SHA256, digest};

use super::{Address, Recipients, encryption, s3::Client};
use crate::{
    blocking,
    names::{is_backup, is_complete, time_ms},
    retention::{Policy, retained},
    service,
};

/// Stands for the name of the last complete backup.
pub(crate) const LATEST: &str = "latest";

const ENCRYPTED: &str = ".age";

/// With more, the cause is not a single object, and further attempts would only delay the next backup.
const FAILED_DELETIONS_MAX: usize = 20;

const STORE_ID_BYTES: usize = 4;

/// A backup in a bucket.
pub(crate) struct Object {
    /// `STORE/FILE`, with `.age` if it is encrypted.
    pub(crate) name: String,
    pub(crate) bytes: u64,
    store: String,
    file: String,
}

impl Object {
    fn parse((name, bytes): (String, u64)) -> Option<Self> {
        let plain_name = name.strip_suffix(ENCRYPTED).unwrap_or(&name);
        let (store, file) = plain_name.split_once('/')?;
        let is_store =
            store.len() == 2 * STORE_ID_BYTES && store.bytes().all(|byte| byte.is_ascii_hexdigit());

        (is_store && is_backup(file)).then_some(Self {
            store: store.to_owned(),
            file: file.to_owned(),
            name,
            bytes,
        })
    }
}

/// Why a name selects no backup. The message follows the address of the bucket.
#[derive(Debug, PartialEq, thiserror::Error)]
enum SelectError {
    #[error("has backups of {0} stores, as after a restore: choose a name from `catena backup ls`")]
    SeveralStores(usize),
    #[error("has no such backup: see `catena backup ls`")]
    NotFound,
}

/// The backup with this name, which can be [`LATEST`].
fn select<'a>(objects: &'a [Object], name: &str) -> Result<&'a Object, SelectError> {
    let found = if name == LATEST {
        let complete = objects.iter().filter(|object| is_complete(&object.file));
        let stores = BTreeSet::from_iter(complete.map(|object| &object.store));
        if stores.len() > 1 {
            return Err(SelectError::SeveralStores(stores.len()));
        }
        objects.iter().rfind(|object| is_complete(&object.file))
    } else {
        objects.iter().find(|object| object.name == name)
    };
    found.ok_or(SelectError::NotFound)
}

/// The names of the objects of `store` that the retention does not keep.
fn expired<'a>(objects: &'a [Object], store: &str, policy: Policy) -> Vec<&'a str> {
    let own = objects.iter().filter(|object| object.store == store);
    let kept = retained(own.clone().map(|object| &object.file), policy);
    own.filter(|object| !kept.contains(&object.file))
        .map(|object| object.name.as_str())
        .collect()
}

pub(crate) struct Bucket {
    pub(crate) address: Address,
    client: Client,
}

impl Bucket {
    pub(crate) fn open(url: &str) -> Result<Self> {
        let address = url.parse().context("invalid bucket")?;
        Ok(Self {
            client: Client::new(&address)?,
            address,
        })
    }

    /// The backups of each store, the oldest first. The store with the newest backup comes last. Other objects
    /// are left out.
    pub(crate) async fn list(&self) -> Result<Vec<Object>> {
        let objects = self
            .client
            .list()
            .await
            .with_context(|| format!("cannot list {}", self.address))?;
        let mut objects = Vec::from_iter(objects.into_iter().filter_map(Object::parse));

        let mut last_times = BTreeMap::new();
        for object in &objects {
            last_times.insert(object.store.clone(), time_ms(&object.file));
        }
        objects.sort_by_key(|object| last_times[&object.store]);
        Ok(objects)
    }

    /// Copies a backup to a new file. `name` can be [`LATEST`].
    pub(crate) async fn download(&self, name: &str, to: &Path) -> Result<()> {
        let address = &self.address;
        let objects = self.list().await?;
        let object = select(&objects, name).map_err(|error| anyhow!("{address} {error}"))?;

        let downloaded = self.client.download(&object.name, object.bytes, to).await;
        downloaded.with_context(|| format!("cannot download {address}{}", object.name))
    }
}

/// Where and how backups are uploaded.
pub(crate) struct Destination {
    pub(crate) bucket: Bucket,
    pub(crate) recipients: Recipients,
    pub(crate) policy: Policy,
}

impl Destination {
    /// The last file in the folder of this store; empty if it has none.
    pub(crate) async fn newest_file(&self, app: &App) -> Result<String> {
        let store = store_id(app).await?;
        let mut objects = self.bucket.list().await?.into_iter();
        let last = objects.rfind(|object| object.store == store);
        Ok(last.map(|object| object.file).unwrap_or_default())
    }

    /// Uploads the backup at `path` under the name `file`, unless the bucket has it. Old backups are deleted
    /// only when the bucket lists the new one. `work` is a folder for the encrypted copy.
    pub(crate) async fn store(
        &self,
        app: &App,
        path: &Path,
        file: &str,
        work: &Path,
    ) -> Result<String> {
        let store = store_id(app).await?;
        let suffix = match self.recipients {
            Recipients::Keys(_) => ENCRYPTED,
            Recipients::Unencrypted => "",
        };
        let name = format!("{store}/{file}{suffix}");
        let address = &self.bucket.address;
        let has_backup = |objects: &[Object]| objects.iter().any(|object| object.name == name);

        let mut objects = self.bucket.list().await?;
        if !has_backup(&objects) {
            let uploaded = self.upload(&name, path, work).await;

            // Only the answer to the last request may have been lost, so the list decides.
            let listed = self.bucket.list().await;
            if !listed.as_deref().is_ok_and(has_backup) {
                uploaded.with_context(|| format!("cannot upload {file} to {address}"))?;
                listed?;
                bail!("{address} does not list {name} after its upload");
            }
            objects = listed?;
            tracing::info!(bucket = %address, name, "uploaded a backup");
        }

        self.prune(&objects, &store, &name).await?;
        Ok(name)
    }

    /// An object that cannot be deleted does not keep the others.
    async fn prune(&self, objects: &[Object], store: &str, uploaded: &str) -> Result<()> {
        let Bucket { address, client } = &self.bucket;
        let mut names = expired(objects, store, self.policy);
        names.retain(|name| *name != uploaded);

        let mut failures = Vec::new();
        for name in names {
            if let Err(error) = client.delete(name).await {
                let context = format!("{uploaded} is uploaded, but cannot delete {address}{name}");
                failures.push(error.context(context));
            }
            if failures.len() == FAILED_DELETIONS_MAX {
                break;
            }
        }
        failures.pop().map_or(Ok(()), Err)
    }

    async fn upload(&self, name: &str, path: &Path, work: &Path) -> Result<()> {
        let keys = match &self.recipients {
            Recipients::Keys(keys) => keys.clone(),
            Recipients::Unencrypted => return self.bucket.client.upload(name, path).await,
        };

        let encrypted = work.join("encrypted");
        let from = path.to_owned();
        let to = encrypted.clone();
        blocking(move || encryption::encrypt(&keys, &from, &to)).await?;

        self.bucket.client.upload(name, &encrypted).await
    }
}

/// An empty store can have the same cluster id, but not the same secret. Its first value counts, so
/// that a replacement keeps the folder.
async fn store_id(app: &App) -> Result<String> {
    let present_secret = service::key(app).value().await?;
    let [_, first_value] = backup_secret(app.namespace());
    let response = app.kv().range(request::get(first_value)).await?;
    let secret = response
        .kvs
        .first()
        .map_or(present_secret, |pair| pair.value());
    let cluster_id = response.header.unwrap_or_default().cluster_id;

    let hash = digest(&SHA256, &[&secret[..], &cluster_id.to_be_bytes()].concat());
    Ok(hex(&hash.as_ref()[..STORE_ID_BYTES]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "0000000a/catena-19700101T000001Z.tar.gz";
    const NEW: &str = "0000000a/catena-19700101T000002Z.tar.gz.age";
    const INCOMPLETE: &str = "0000000a/catena-19700101T000003Z-incomplete.tar.gz";
    const FOREIGN: &str = "0000000b/catena-19700101T000000Z.tar.gz";

    fn objects(names: &[&str]) -> Vec<Object> {
        names
            .iter()
            .filter_map(|&name| Object::parse((name.to_owned(), 1)))
            .collect()
    }

    #[test]
    fn latest_is_the_last_complete_backup_of_the_only_store() {
        for (names, name, expected) in [
            (&[OLD, NEW, INCOMPLETE][..], LATEST, Ok(NEW)),
            (&[INCOMPLETE], LATEST, Err(SelectError::NotFound)),
            (&[NEW, FOREIGN], LATEST, Err(SelectError::SeveralStores(2))),
            (&[NEW, FOREIGN], FOREIGN, Ok(FOREIGN)),
            (&[NEW], OLD, Err(SelectError::NotFound)),
        ] {
            let objects = objects(names);
            let found = select(&objects, name).map(|object| object.name.as_str());
            assert_eq!(found, expected, "{names:?}");
        }
    }

    #[test]
    fn store_deletes_only_its_own_backups() {
        let objects = objects(&["0000000a/README", OLD, NEW, INCOMPLETE, FOREIGN]);
        let policy = Policy {
            interval: Default::default(),
            keep: 1,
        };
        assert_eq!(expired(&objects, "0000000a", policy), [OLD]);
    }
}
