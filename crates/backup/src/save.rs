//! Creates a backup on this machine.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow};
use catena_api::etcd::etcdserverpb::{
    SnapshotRequest, SnapshotResponse, maintenance_client::MaintenanceClient,
};
use catena_client::{Remote, Retry};
use catena_util::{now_ms, private};
use futures_util::{StreamExt, future::BoxFuture, stream::BoxStream};
use tokio::{io::AsyncWriteExt, time::timeout};
use tonic::Status;

use crate::{
    archive::{self, FORMAT, Manifest, STORE_FILE},
    blocking,
    databases::{Databases, SqliteFile},
    sqlite,
};

/// The longest wait for the next part of a snapshot. A member reads all its data before the first.
const PART_TIMEOUT: Duration = Duration::from_secs(300);

/// The archive, in the folder in which it is prepared.
const ARCHIVE: &str = "archive";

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
    pub(crate) files: &'a [SqliteFile],
    /// Fails unless the disk has room for so many more bytes.
    pub(crate) make_room: &'a (dyn Fn(u64) -> Result<()> + Sync),
}

impl Sources<'_> {
    /// Creates and verifies a backup in the empty folder `work`, and returns its path.
    pub(crate) async fn save(&self, work: &Path) -> Result<(Manifest, PathBuf)> {
        let files = self.files_in_use().await?;
        let lacks = |service: &&String| files.iter().all(|it| it.service != **service);
        let mut manifest = Manifest {
            format: FORMAT,
            created_ms: now_ms(),
            missing: self
                .databases
                .required
                .keys()
                .filter(lacks)
                .cloned()
                .collect(),
            not_covered: self.databases.not_covered.clone(),
            ..Manifest::default()
        };
        (self.make_room)(files.iter().map(|it| size_with_log(&it.path)).sum())?;
        let pairs = Vec::from_iter(
            files
                .iter()
                .map(|it| (it.path.clone(), work.join(&it.name))),
        );
        sqlite::copy_together(&pairs).await?;
        // After the databases, so that the store has every account that they name.
        let saved = self.save_store(&work.join(STORE_FILE)).await;
        saved.context("cannot save a snapshot of the store")?;
        for name in [STORE_FILE.to_owned()]
            .into_iter()
            .chain(files.into_iter().map(|it| it.name))
        {
            let dir = work.to_owned();
            manifest
                .files
                .push(blocking(move || archive::describe(&dir, &name)).await?);
        }
        (manifest.revision, manifest.keys) = archive::check_contents(&manifest.files, work).await?;
        (self.make_room)(manifest.bytes())?;
        let (dir, path) = (work.to_owned(), work.join(ARCHIVE));
        let packed = blocking(move || archive::pack(&manifest, &dir, &dir.join(ARCHIVE))).await;
        packed.context("cannot write the backup")?;
        Ok((archive::unpack(&path, None).await?, path))
    }

    /// The files that the store knows as the databases of their services, with their shards.
    async fn files_in_use(&self) -> Result<Vec<SqliteFile>> {
        let mut found: Vec<SqliteFile> = Vec::new();
        for file in self.files {
            let is_used = match self.databases.token_of(file) {
                Some(token) => sqlite::token(&file.path).await? == token,
                None if self.databases.required.contains_key(&file.service) => {
                    file.is_shard && found.iter().any(|it| it.service == file.service)
                }
                // The first database is on a server.
                None => file.is_shard && file.path.exists(),
            };
            if is_used {
                found.push(file.clone());
            }
        }
        Ok(found)
    }

    async fn save_store(&self, path: &Path) -> Result<()> {
        let mut file = tokio::fs::File::from_std(private::create_file(path)?);
        let mut parts = timeout(PART_TIMEOUT, self.store.open()).await??;
        let mut has_room = false;
        while let Some(part) = timeout(PART_TIMEOUT, parts.next()).await? {
            let part = part.map_err(cause)?;
            if !std::mem::replace(&mut has_room, true) {
                (self.make_room)(part.remaining_bytes.saturating_add(part.blob.len() as u64))?;
            }
            file.write_all(&part.blob).await?;
        }
        Ok(file.flush().await?)
    }
}

/// The most bytes that the copy of a database has.
fn size_with_log(path: &Path) -> u64 {
    let mut log = path.as_os_str().to_owned();
    log.push("-wal");
    let size = |path: &Path| fs::metadata(path).map_or(0, |it| it.len());
    size(path) + size(Path::new(&log))
}
