//! The task that copies the revocations from the store into memory, and into a cache file.

use std::{
    collections::HashMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use catena_client::{
    Backoff, Kv, Result, Watcher,
    follow::{Follower, async_trait, follow},
    pb::{Event, EventType, RangeRequest, RangeResponse, WatchCreateRequest},
    request,
};
use catena_runtime::{SystemDisk, replace_file};
use catena_util::task::spawn_blocking;
use serde::{Deserialize, Serialize};
use tokio::{sync::Notify, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use super::{Revocation, RevocationId, RevokedIds, write_back};

/// Pauses before the revocations are read again after a failure.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// The pause until a member has answered. It is short, because requests may wait for the next attempt.
const FIRST_READ_PAUSE: Duration = Duration::from_millis(250);

/// The shortest time between two writes of the cache file.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The pause before a failed write is repeated.
const FAILED_WRITE_PAUSE: Duration = Duration::from_secs(10);

/// The content of the cache file, as JSON.
#[derive(Deserialize, Serialize)]
struct CacheContent {
    generations: Vec<(RevocationId, u64)>,
}

pub(super) struct RevocationWatcher {
    pub(super) kv: Arc<dyn Kv>,
    pub(super) prefix: String,
    pub(super) revoked: Arc<RevokedIds>,
    /// Cancelled after the first linearizable read.
    pub(super) first_read: CancellationToken,
    /// Whether no linearizable read has succeeded or failed yet.
    pub(super) is_first_read: bool,
    /// Notified when the cache file is out of date.
    pub(super) changed: Arc<Notify>,
}

impl RevocationWatcher {
    pub(super) async fn run(mut self, cache_file: Option<PathBuf>) {
        if let Some(path) = &cache_file
            && let Err(error) = self.load(path).await
            && error.kind() != io::ErrorKind::NotFound
        {
            warn!(path = %path.display(), %error, "cannot read the cache file of revoked tokens");
        }
        self.read_without_quorum().await;
        self.changed.notify_one();
        let saving = keep_saved(cache_file, self.revoked.clone(), self.changed.clone());
        let writing_back =
            write_back::run(self.kv.clone(), self.prefix.clone(), self.revoked.clone());
        tokio::join!(saving, writing_back, follow(&mut self, BACKOFF));
    }

    async fn load(&self, path: &Path) -> io::Result<()> {
        let path = path.to_owned();
        let bytes = spawn_blocking(move || std::fs::read(path)).await??;
        let content: CacheContent = serde_json::from_slice(&bytes)?;
        self.revoked
            .load_cached(content.generations.into_iter().collect());
        Ok(())
    }

    /// Adds the revocations of any member to those of the cache file, since either can be newer.
    /// Retries until a member answers.
    async fn read_without_quorum(&self) {
        let request = RangeRequest {
            serializable: true,
            ..request::get_prefix(self.prefix.clone())
        };

        let mut reported = None;
        loop {
            let error = match self.kv.range(request.clone()).await {
                Ok(response) => return self.revoked.merge(self.revocations(&response)),
                Err(error) => error,
            };
            let kind = Some(std::mem::discriminant(&error));
            if reported != kind {
                let consequence = match self.revoked.is_loaded() {
                    true => "using an older copy",
                    false => "meanwhile, requests with a token get 503",
                };
                warn!(%error, prefix = self.prefix, "cannot read the revoked tokens from the store; {consequence}");
                reported = kind;
            }
            sleep(FIRST_READ_PAUSE).await;
        }
    }

    /// Updates the copy in memory, and returns the revision of the store.
    async fn read(&self) -> Result<i64> {
        let response = self
            .kv
            .range(request::get_prefix(self.prefix.clone()))
            .await?;
        self.revoked.synchronize(self.revocations(&response));
        self.changed.notify_one();
        Ok(response.header.unwrap_or_default().revision)
    }

    fn revocations(&self, response: &RangeResponse) -> HashMap<RevocationId, Revocation> {
        let entries = response.kvs.iter().map(|kv| kv.view());
        entries
            .filter_map(|kv| Some((self.parse(&kv.key)?, Revocation::parse(&kv.value))))
            .collect()
    }

    fn parse(&self, key: &[u8]) -> Option<RevocationId> {
        RevocationId::from_key(key.strip_prefix(self.prefix.as_bytes())?)
    }
}

#[async_trait]
impl Follower for RevocationWatcher {
    async fn start(&mut self) -> Result<Watcher> {
        let revision = self.read().await?;
        self.first_read.cancel();
        self.is_first_read = false;
        let request = WatchCreateRequest {
            start_revision: revision + 1,
            ..request::watch_prefix(self.prefix.clone())
        };
        self.kv.watch(request).await
    }

    async fn apply(&mut self, events: Vec<Event>) -> Result<()> {
        for event in events {
            let Some(kv) = event.kv().map(|kv| kv.view()) else {
                continue;
            };
            let Some(id) = self.parse(&kv.key) else {
                continue;
            };
            match event.kind() {
                EventType::Put => self.revoked.insert(id, Revocation::parse(&kv.value)),
                EventType::Delete => self.revoked.deleted(id),
            }
        }
        self.changed.notify_one();
        Ok(())
    }

    fn report(&mut self, error: &catena_client::Error) {
        match std::mem::take(&mut self.is_first_read) {
            true => {
                warn!(%error, "cannot read the revoked tokens from the store; using an older copy")
            }
            false => debug!(%error, "cannot read the revoked tokens from the store"),
        }
    }
}

/// Writes the cache file, if there is one, after each change.
async fn keep_saved(path: Option<PathBuf>, revoked: Arc<RevokedIds>, changed: Arc<Notify>) {
    let Some(path) = path else { return };
    loop {
        changed.notified().await;
        if let Err(error) = save(path.clone(), &revoked).await {
            warn!(path = %path.display(), %error, "cannot write the cache file of revoked tokens");
            changed.notify_one();
            sleep(FAILED_WRITE_PAUSE).await;
        }
        sleep(WRITE_INTERVAL).await;
    }
}

async fn save(path: PathBuf, revoked: &RevokedIds) -> io::Result<()> {
    let content = CacheContent {
        generations: revoked.snapshot().into_iter().collect(),
    };
    spawn_blocking(move || replace_file(&SystemDisk, &path, &serde_json::to_vec(&content)?)).await?
}
