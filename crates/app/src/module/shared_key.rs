//! [`SharedKey`]: a secret that built-in services share through the store.

use std::{mem, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_client::{
    Kv,
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_middleware::{Error, Result, reasons};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::time::{Instant, timeout};
use tonic::{Request, metadata::MetadataMap};

use crate::App;

/// A secret that was replaced or deleted is still accepted for at most this long, unless the store is down.
const CACHE_TIME: Duration = Duration::from_secs(2);

/// If the store does not answer within this time, the last value still counts.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// After such a timeout, checks do not wait for the store again for this long.
const OUTAGE_CACHE_TIME: Duration = Duration::from_secs(10);

/// A random secret in the store, which authenticates calls that no user makes, such as those of
/// `catena ctl`. Services cannot sign tokens.
#[derive(Clone)]
pub struct SharedKey {
    kv: Arc<dyn Kv>,
    name: String,
    header: &'static str,
    owner: &'static str,
    /// The last value that was read.
    known: Arc<Mutex<Option<Bytes>>>,
    /// From this time on, every check reads the secret again, until one of these reads has ended.
    stale_at: Arc<Mutex<Instant>>,
    cache_time: Duration,
}

impl SharedKey {
    /// The secret is at `name` in the store, and in `header` of calls. `owner` completes "the key of".
    pub fn new(app: &App, name: String, header: &'static str, owner: &'static str) -> Self {
        Self {
            kv: app.kv(),
            name,
            header,
            owner,
            known: Arc::default(),
            stale_at: Arc::new(Mutex::new(Instant::now())),
            cache_time: CACHE_TIME,
        }
    }

    /// Makes every check read the store, so that a replaced secret stops working at once.
    pub fn without_cache(mut self) -> Self {
        self.cache_time = Duration::ZERO;
        self
    }

    /// The secret. Creates it if the store has none.
    pub fn value(&self) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async {
            match self.read().await? {
                Some(key) => Ok(key),
                None => self.create().await,
            }
        })
    }

    /// The secret when it was last read.
    pub(super) fn known(&self) -> Option<Bytes> {
        self.known.lock().clone()
    }

    /// The metadata for gRPC calls.
    pub async fn metadata(&self) -> Result<MetadataMap> {
        let mut metadata = MetadataMap::new();
        let key = self.value().await?;
        metadata.insert(self.header, key.try_into().map_err(Error::internal)?);
        Ok(metadata)
    }

    /// Fails unless a gRPC call has the key.
    pub async fn check(&self, request: &Request<()>) -> Result<()> {
        let given = request.metadata().get(self.header);
        self.check_value(given.map(|it| it.as_bytes())).await
    }

    /// Fails unless the value of a request's header is the key.
    pub fn check_value<'a>(&'a self, given: Option<&'a [u8]>) -> BoxFuture<'a, Result<()>> {
        // The time of this comparison reveals nothing about the key. An emptied key lets nobody in.
        let matches = move |key: Option<Bytes>| {
            let hash = |text: &[u8]| digest(&SHA256, text);
            key.filter(|key| !key.is_empty())
                .zip(given)
                .is_some_and(|(key, given)| hash(&key).as_ref() == hash(given).as_ref())
        };
        Box::pin(async move {
            if matches(self.known()) {
                self.refresh_if_stale().await;
            }
            if matches(self.known()) || (given.is_some() && matches(self.read().await?)) {
                return Ok(());
            }
            let (owner, header) = (self.owner, self.header);
            let message = format!("the call needs the key of {owner} in the header {header}");
            Err(Error::of(&reasons::PERMISSION_DENIED).with_message(message))
        })
    }

    async fn refresh_if_stale(&self) {
        let begun = Instant::now();
        if begun < *self.stale_at.lock() {
            return;
        }

        let stale_at = match timeout(REFRESH_TIMEOUT, self.read()).await {
            Ok(Ok(_)) => begun + self.cache_time,
            Ok(Err(_)) | Err(_) => Instant::now() + OUTAGE_CACHE_TIME,
        };
        *self.stale_at.lock() = stale_at;
    }

    async fn read(&self) -> Result<Option<Bytes>> {
        let found = self
            .kv
            .range(request::get(self.name.clone()))
            .await
            .map_err(|error| self.unavailable(error))?;
        let key = found
            .kvs
            .first()
            .map(|found| Bytes::copy_from_slice(&found.value()));
        let previous = mem::replace(&mut *self.known.lock(), key.clone());
        if previous.is_some() && key.is_none() {
            tracing::warn!(
                key = self.name,
                "somebody has deleted a shared secret, so a new one is created when it is needed"
            );
        }
        Ok(key)
    }

    async fn create(&self) -> Result<Bytes> {
        let create = TxnRequest {
            compare: vec![request::absent(self.name.clone())],
            success: vec![
                request::put(
                    self.name.clone(),
                    format!("{:032x}", rand::random::<u128>()),
                )
                .op(),
            ],
            failure: Vec::new(),
        };

        self.kv
            .txn(create)
            .await
            .map_err(|error| self.unavailable(error))?;
        self.read()
            .await?
            .ok_or_else(|| Error::of(&reasons::UNAVAILABLE))
    }

    fn unavailable(&self, error: catena_client::Error) -> Error {
        let message = format!("cannot read the key of {} in the store", self.owner);
        Error::of(&reasons::UNAVAILABLE)
            .with_message(message)
            .with_source(error)
    }
}
