//! [`Replica`]: a document that all collectors share through the store.
//!
//! Each collector reads and changes its own copy in memory, so it also works without a quorum.
//! [`Replica::sync`] exchanges the copy with the store:
//!
//! | changed in the store | changed here | result |
//! |---|---|---|
//! | yes | no | the copy is replaced |
//! | no | yes | the copy is written, if the key still has the same revision |
//! | yes | yes | both are merged, and the result is written |

use std::{
    io::{Read, Write},
    sync::Arc,
    time::Duration,
};

use catena_client::{
    Kv,
    pb::{RangeRequest, TxnRequest},
    request::{self, Operation},
};
use catena_middleware::{Error, Result};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::timeout;

use super::file::File;

/// The time for the store to answer, after which a collector goes on with what it knows.
pub(super) const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// The largest document as JSON. The largest valid one has a few MiB.
const JSON_BYTES_MAX: u64 = 64 << 20;

/// A compressed document above this size is reduced. Stores accept 1.5 MiB by default.
const VALUE_BYTES_MAX: usize = 256 << 10;

/// A document of a [`Replica`].
pub(super) trait Shared: Clone + Default + Serialize + DeserializeOwned {
    /// A text that changes whenever the document is worth writing.
    fn outline(&self) -> String;

    /// Adds the changes of another copy.
    fn merge(&mut self, other: &Self);

    /// Removes what a large document can do without.
    fn reduce(&mut self) {}
}

#[derive(Serialize, Deserialize)]
struct State<T> {
    value: T,
    /// The outline and the revision of the last known version in the store.
    stored: String,
    revision: i64,
}

pub(super) struct Replica<T> {
    kv: Arc<dyn Kv>,
    key: String,
    file: File,
    state: Mutex<State<T>>,
    /// The outline and the revision in the file. The lock lets one `sync` run at a time.
    saved: tokio::sync::Mutex<(String, i64)>,
}

impl<T: Shared> Replica<T> {
    /// Begins with the copy in the file, or else with `initial`.
    pub(super) async fn open(kv: Arc<dyn Kv>, key: String, file: File, initial: T) -> Self {
        let state = file.read(&key).await.unwrap_or_else(|| State {
            value: initial,
            stored: T::default().outline(),
            revision: 0,
        });
        let saved = (state.value.outline(), state.revision).into();
        let state = Mutex::new(state);
        Self {
            kv,
            key,
            file,
            state,
            saved,
        }
    }

    pub(super) fn get(&self) -> T {
        self.state.lock().value.clone()
    }

    /// Changes this collector's copy.
    pub(super) fn change<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        change(&mut self.state.lock().value)
    }

    /// Exchanges the copy with the store, and saves it in the file.
    pub(super) async fn sync(&self) -> Result<()> {
        self.sync_within(STORE_TIMEOUT).await
    }

    /// Like [`sync`](Self::sync), with a timeout for the exchange.
    pub(super) async fn sync_within(&self, limit: Duration) -> Result<()> {
        let mut saved = self.saved.lock().await;
        let result = timeout(limit, self.exchange()).await;
        let changed = {
            let state = self.state.lock();
            let version = (state.value.outline(), state.revision);
            (version != *saved).then(|| (version, serde_json::to_string(&*state)))
        };
        if let Some((version, Ok(json))) = changed
            && self.file.write(&self.key, json).await
        {
            *saved = version;
        }
        result.map_err(Error::internal)?
    }

    async fn exchange(&self) -> Result<()> {
        loop {
            self.pull().await?;
            let (value, outline, revision) = {
                let state = self.state.lock();
                let outline = state.value.outline();
                if outline == state.stored {
                    return Ok(());
                }
                (state.value.clone(), outline, state.revision)
            };

            let write = TxnRequest {
                compare: vec![request::modified_at(self.key.clone(), revision)],
                success: vec![request::put(self.key.clone(), encode(value)?).op()],
                failure: Vec::new(),
            };
            let written = self.kv.txn(write).await.map_err(Error::internal)?;
            if written.succeeded {
                let mut state = self.state.lock();
                state.stored = outline;
                state.revision = written.header.map_or(0, |it| it.revision);
                return Ok(());
            }
        }
    }

    async fn pull(&self) -> Result<()> {
        let read = |keys_only: bool| {
            let get = request::get(self.key.clone());
            self.kv.range(RangeRequest { keys_only, ..get })
        };
        let head = read(true).await.map_err(Error::internal)?;
        let revision = head.kvs.first().map_or(0, |it| it.view().mod_revision);
        if revision == self.state.lock().revision {
            return Ok(());
        }

        let found = read(false).await.map_err(Error::internal)?;
        let (mut value, revision) = match found.kvs.first().map(|it| it.view()) {
            Some(found) => (decode::<T>(&found.value)?, found.mod_revision),
            None => (T::default(), 0),
        };
        let (stored, mut state) = (value.outline(), self.state.lock());
        // A lower revision belongs to a store that was restored, or that has lost the key.
        if revision < state.revision || state.value.outline() != state.stored {
            value.merge(&state.value);
        }

        *state = State {
            value,
            stored,
            revision,
        };
        Ok(())
    }
}

fn encode<T: Shared>(mut value: T) -> Result<Vec<u8>> {
    let compress = |value: &T| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&serde_json::to_vec(value)?)?;
        encoder.finish()
    };
    let bytes = compress(&value).map_err(Error::internal)?;
    if bytes.len() <= VALUE_BYTES_MAX {
        return Ok(bytes);
    }
    value.reduce();
    compress(&value).map_err(Error::internal)
}

fn decode<T: Shared>(bytes: &[u8]) -> Result<T> {
    let mut json = Vec::new();
    let read = GzDecoder::new(bytes)
        .take(JSON_BYTES_MAX)
        .read_to_end(&mut json);
    read.map_err(Error::internal)?;
    serde_json::from_slice(&json).map_err(Error::internal)
}
