//! What the chain keeps in the store: its key, and the location of its queue.

use std::sync::Arc;

use bytes::Bytes;
use catena_app::{App, Kv};
use catena_client::{
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_middleware::{Error, Result, reasons};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tonic::{Request, metadata::MetadataMap};

/// The first part of the chain's keys in the store.
pub const KEY_ROOT: &str = "order-chain";

const METADATA: &str = "catena-chain-key";

/// The key with the URL of the chain's queue, without its password.
pub fn queue_location(namespace: &str) -> String {
    format!("/{KEY_ROOT}/v1/{namespace}/queue")
}

/// A random secret in the store, which authenticates calls that no user makes: those of the
/// reconciliation and of `catena ctl`. Services cannot sign tokens.
#[derive(Clone)]
pub(crate) struct ChainKey {
    kv: Arc<dyn Kv>,
    name: String,
    /// The last value that was read.
    known: Arc<Mutex<Option<Bytes>>>,
}

impl ChainKey {
    pub(crate) fn of(app: &App) -> Self {
        Self {
            kv: app.kv(),
            name: format!("/{KEY_ROOT}/v1/{}/key", app.namespace()),
            known: Arc::default(),
        }
    }

    /// The metadata for calls. Creates the key if the store has none.
    pub(crate) async fn metadata(&self) -> Result<MetadataMap> {
        let key = match self.read().await? {
            Some(key) => key,
            None => self.create().await?,
        };
        let mut metadata = MetadataMap::new();
        metadata.insert(METADATA, key.try_into().map_err(Error::internal)?);
        Ok(metadata)
    }

    /// Fails unless a call has the key.
    pub(crate) async fn check(&self, request: &Request<()>) -> Result<()> {
        let refused = || {
            Error::of(&reasons::PERMISSION_DENIED)
                .with_message("the call needs the key of the order chain")
        };
        let given = request.metadata().get(METADATA).ok_or_else(refused)?;
        // The time of this comparison reveals nothing about the key.
        let matches = |key: Option<Bytes>| {
            key.is_some_and(|key| {
                digest(&SHA256, &key).as_ref() == digest(&SHA256, given.as_bytes()).as_ref()
            })
        };
        let known = self.known.lock().clone();
        match matches(known) || matches(self.read().await?) {
            true => Ok(()),
            false => Err(refused()),
        }
    }

    async fn read(&self) -> Result<Option<Bytes>> {
        let found = self
            .kv
            .range(request::get(self.name.clone()))
            .await
            .map_err(unavailable)?;
        let key = found
            .kvs
            .first()
            .map(|found| Bytes::copy_from_slice(&found.value()));
        self.known.lock().clone_from(&key);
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
        self.kv.txn(create).await.map_err(unavailable)?;
        self.read()
            .await?
            .ok_or_else(|| Error::of(&reasons::UNAVAILABLE))
    }
}

fn unavailable(error: catena_client::Error) -> Error {
    Error::of(&reasons::UNAVAILABLE)
        .with_message("cannot read the key of the order chain in the store")
        .with_source(error)
}
