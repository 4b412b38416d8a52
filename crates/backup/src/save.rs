//! Creates a backup on this machine.

use std::{
    collections::HashMap,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow};
use catena_api::etcd::etcdserverpb::{
    SnapshotRequest, SnapshotResponse, maintenance_client::MaintenanceClient,
};
use catena_app::module::Module;
use catena_client::{Remote, Retry};
use catena_util::{now_ms, private};
use futures_util::{StreamExt, future::BoxFuture, stream::BoxStream};
use tokio::{io::AsyncWriteExt, time::timeout};
use tonic::Status;

use crate::{
    archive::{self, FORMAT, Manifest, STORE_FILE},
    blocking, contents,
    databases::{Configured, Databases},
    sqlite,
};

/// The longest wait for the next part of a snapshot. A member reads all its data before the first.
const PART_TIMEOUT: Duration = Duration::from_secs(300);

/// The archive, in the folder in which it is prepared.
const ARCHIVE: &str = "archive";

/// SQLite files, each after its name in the backup.
type Files = Vec<(String, PathBuf)>;
type Parts = BoxStream<'static, Result<SnapshotResponse, Status>>;
type MemberReader = dyn Fn() -> BoxFuture<'static, Result<Parts, Status>> + Send + Sync;

/// Where snapshots of the store come from.
#[derive(Clone)]
pub enum Snapshots {
    /// A member in this process.
    Embedded(Arc<MemberReader>),
    /// Members in other processes. With authentication, the user needs the role `root`.
    Remote(Box<Remote>),
}

impl Snapshots {
    async fn open(&self) -> Result<Parts> {
        match self {
            Self::Embedded(read) => read().await.map_err(cause),
            Self::Remote(store) => {
                let call = store.call(
                    Retry::Always,
                    SnapshotRequest {},
                    |channel, request| async move {
                        MaintenanceClient::new(channel).snapshot(request).await
                    },
                );
                Ok(call.await?.boxed())
            }
        }
    }
}

fn cause(status: Status) -> anyhow::Error {
    anyhow!("{}", status.message())
}

/// What a backup is made of.
pub(crate) struct Sources<'a> {
    pub(crate) store: &'a Snapshots,
    pub(crate) databases: &'a Databases,
    pub(crate) modules: &'a [&'static dyn Module],
    pub(crate) configured: &'a [Configured],
    /// The names of the databases that other machines have copied into the folder.
    pub(crate) fetched: &'a [String],
    /// As in the [`Manifest`].
    pub(crate) keys_deleted_at: Option<i64>,
    /// Fails unless the disk has room for so many more bytes.
    pub(crate) make_room: &'a (dyn Fn(u64) -> Result<()> + Sync),
}

impl Sources<'_> {
    /// Creates and verifies a backup in the folder `work`, and returns its path.
    pub(crate) async fn save(&self, work: &Path) -> Result<(Manifest, PathBuf)> {
        let mut manifest = Manifest {
            format: FORMAT,
            created_ms: now_ms(),
            keys_deleted_at: self.keys_deleted_at,
            not_covered: self.databases.not_covered.clone(),
            ..Manifest::default()
        };

        let copied = self.copy_databases(&mut manifest, work).await?;
        // After the databases, so that the store has every account that they name.
        let saved = self.save_store(&work.join(STORE_FILE)).await;
        saved.context("cannot save a snapshot of the store")?;

        let mut names = vec![STORE_FILE.to_owned()];
        names.extend(copied);
        names.extend_from_slice(self.fetched);
        for name in names {
            let dir = work.to_owned();
            let entry = blocking(move || archive::describe(&dir, &name)).await?;
            manifest.files.push(entry);
        }

        (manifest.revision, manifest.keys) = archive::check_contents(&manifest.files, work).await?;
        contents::check_buckets(&mut manifest, work, self.modules).await?;

        (self.make_room)(manifest.bytes())?;
        let dir = work.to_owned();
        let packed = blocking(move || archive::pack(&manifest, &dir, &dir.join(ARCHIVE))).await;
        packed.context("cannot write the backup")?;

        let path = work.join(ARCHIVE);
        let verified = archive::unpack(&path, None).await?;
        Ok((verified, path))
    }

    /// Copies the SQLite files of this machine into `work`, and returns the names of the copies.
    async fn copy_databases(&self, manifest: &mut Manifest, work: &Path) -> Result<Vec<String>> {
        let mut files = self.files_in_use(manifest).await?;

        // The order of the settings is that of the locks.
        files.sort_by_key(|(name, _)| {
            self.configured
                .iter()
                .position(|database| database.name == *name)
        });
        let files = without_shared(files, manifest)?;
        (self.make_room)(files.iter().map(|(_, path)| size_with_log(path)).sum())?;

        let mut pairs = Vec::new();
        let mut names = Vec::new();
        for (name, path) in files {
            pairs.push((path, work.join(&name)));
            names.push(name);
        }
        sqlite::copy_together(&pairs).await?;
        Ok(names)
    }

    /// The required files that this machine has. The others are noted in the manifest.
    async fn files_in_use(&self, manifest: &mut Manifest) -> Result<Files> {
        let mut files = Vec::new();
        for (service, name) in &self.databases.required {
            if self.fetched.contains(name) {
                manifest.not_covered.push(format!(
                    "the last moments of {name}, which another backup service has saved first"
                ));
            } else if let Some(path) = self.databases.find(service, self.configured)
                && sqlite::token(path).await?.as_deref() == self.databases.token(service)
                && !self.databases.is_old(service, path).await?
            {
                files.push((name.clone(), path.clone()));
            } else {
                manifest.missing.push(service.clone());
            }
        }
        Ok(files)
    }

    async fn save_store(&self, path: &Path) -> Result<()> {
        let mut file = tokio::fs::File::from_std(private::create_file(path)?);
        let mut parts = timeout(PART_TIMEOUT, self.store.open()).await??;
        let mut has_room = false;
        while let Some(part) = timeout(PART_TIMEOUT, parts.next()).await? {
            let part = part.map_err(cause)?;
            if !has_room {
                (self.make_room)(part.remaining_bytes.saturating_add(part.blob.len() as u64))?;
                has_room = true;
            }
            file.write_all(&part.blob).await?;
        }
        Ok(file.flush().await?)
    }
}

/// Keeps each file once, under its first name. The manifest gets its other names.
fn without_shared(files: Files, manifest: &mut Manifest) -> Result<Files> {
    let mut names = HashMap::new();
    let mut distinct = Vec::new();

    for (name, path) in files {
        let file =
            fs::metadata(&path).with_context(|| format!("cannot open {}", path.display()))?;
        let first = names
            .entry((file.dev(), file.ino()))
            .or_insert_with(|| name.clone());
        if *first == name {
            distinct.push((name, path));
        } else {
            manifest.shared.insert(name, first.clone());
        }
    }
    Ok(distinct)
}

/// The most bytes that the copy of a database has.
fn size_with_log(path: &Path) -> u64 {
    let mut log = path.as_os_str().to_owned();
    log.push("-wal");
    let size = |path: &Path| fs::metadata(path).map_or(0, |file| file.len());
    size(path) + size(Path::new(&log))
}
