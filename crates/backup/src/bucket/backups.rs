//! [`Bucket`]: lists and downloads backups. [`Destination`]: uploads them, and applies the retention.

use std::{collections::BTreeSet, path::Path};

use anyhow::{Context, Result, anyhow, ensure};
use catena_app::App;
use catena_util::hex;
use ring::digest::{SHA256, digest};

use super::{Address, encryption, s3::Client};
use crate::{
    blocking,
    directory::{is_backup, is_complete, retained},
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
        let (store, file) = name
            .strip_suffix(ENCRYPTED)
            .unwrap_or(&name)
            .split_once('/')?;
        let is_store =
            store.len() == 2 * STORE_ID_BYTES && store.bytes().all(|byte| byte.is_ascii_hexdigit());
        let (store, file) = (store.to_owned(), file.to_owned());
        (is_store && is_backup(&file)).then_some(Self {
            name,
            bytes,
            store,
            file,
        })
    }
}

pub(crate) struct Bucket {
    pub(crate) address: Address,
    client: Client,
}

impl Bucket {
    pub(crate) fn open(url: &str) -> Result<Self> {
        let address = url
            .parse()
            .map_err(|error| anyhow!("invalid bucket: {error}"))?;
        Ok(Self {
            client: Client::new(&address)?,
            address,
        })
    }

    /// The backups of each store, the oldest first. Other objects are left out.
    pub(crate) async fn list(&self) -> Result<Vec<Object>> {
        let objects = self
            .client
            .list()
            .await
            .with_context(|| format!("cannot list {}", self.address))?;
        Ok(objects.into_iter().filter_map(Object::parse).collect())
    }

    /// Copies a backup to a new file. `name` can be [`LATEST`].
    pub(crate) async fn download(&self, name: &str, to: &Path) -> Result<()> {
        let (all, address) = (self.list().await?, &self.address);
        let stores = BTreeSet::from_iter(all.iter().map(|object| &object.store)).len();
        ensure!(
            name != LATEST || stores <= 1,
            "{address} has backups of {stores} stores, as after a restore: choose a name from `catena backup ls`"
        );
        let found = all
            .iter()
            .rfind(|object| object.name == name || (name == LATEST && is_complete(&object.file)));
        let object = found
            .with_context(|| format!("{address} has no such backup: see `catena backup ls`"))?;
        let downloaded = self.client.download(&object.name, object.bytes, to).await;
        downloaded.with_context(|| format!("cannot download {address}{}", object.name))
    }
}

/// Where and how backups are uploaded.
pub(crate) struct Destination {
    pub(crate) bucket: Bucket,
    /// Public keys of age, separated by commas; empty for no encryption.
    pub(crate) recipients: String,
    pub(crate) keep: usize,
}

impl Destination {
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
        let name = format!(
            "{store}/{file}{}",
            if self.recipients.is_empty() {
                ""
            } else {
                ENCRYPTED
            }
        );
        let address = &self.bucket.address;
        let mut objects = self.bucket.list().await?;
        if objects.iter().all(|object| object.name != name) {
            let uploaded = self.upload(&name, path, work).await;
            // Only the answer to the last request may have been lost.
            let listed = self.bucket.list().await;
            if !listed.iter().flatten().any(|object| object.name == name) {
                uploaded.with_context(|| format!("cannot upload {file} to {address}"))?;
                return listed.and(Err(anyhow!(
                    "{address} does not list {name} after its upload"
                )));
            }
            objects = listed?;
            tracing::info!(bucket = %address, name, "uploaded a backup");
        }
        objects.retain(|object| object.store == store);
        let kept = retained(objects.iter().map(|object| &object.file), self.keep);
        // An object that cannot be deleted must not keep the others.
        let mut failures = Vec::new();
        for old in &objects {
            if !kept.contains(&old.file)
                && old.name != name
                && failures.len() < FAILED_DELETIONS_MAX
            {
                let deleted = self.bucket.client.delete(&old.name).await;
                failures.extend(
                    deleted
                        .with_context(|| {
                            format!(
                                "{name} is uploaded, but cannot delete {address}{}",
                                old.name
                            )
                        })
                        .err(),
                );
            }
        }
        failures.pop().map_or(Ok(name), Err)
    }

    async fn upload(&self, name: &str, path: &Path, work: &Path) -> Result<()> {
        let mut path = path.to_owned();
        if !self.recipients.is_empty() {
            let (recipients, encrypted) = (self.recipients.clone(), work.join("encrypted"));
            path = blocking(move || {
                encryption::encrypt(&recipients, &path, &encrypted).map(|()| encrypted)
            })
            .await?;
        }
        self.bucket.client.upload(name, &path).await
    }
}

async fn store_id(app: &App) -> Result<String> {
    let secret = service::key(app).value().await?;
    let header = app
        .kv()
        .range(catena_client::request::get("\0"))
        .await?
        .header;
    let cluster_id = header.unwrap_or_default().cluster_id.to_be_bytes();
    Ok(hex(
        &digest(&SHA256, &[&secret[..], &cluster_id].concat()).as_ref()[..STORE_ID_BYTES]
    ))
}
