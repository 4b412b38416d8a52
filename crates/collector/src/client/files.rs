//! [`Files`]: which collector has which file of traces.
//!
//! The registry forgets a collector that is down, although searches then lack its data. So each
//! collector keeps a key below `/observe/v1/NAMESPACE/collectors/`, which counts as long as its traces would be kept.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use catena_app::App;
use catena_client::{Kv, pb::RangeRequest, request};
use catena_middleware::{Error, Result};
use catena_util::{millis, now_ms};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::{cause, report_gap};
use crate::KEY_ROOT;

/// How long a query waits for the keys. A page of the console has 3 s in all.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause between two writes of a key, and the pause after a failure.
const RENEWAL: Duration = Duration::from_secs(3600);
const RETRY: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
struct Entry {
    /// The id in the file. Collectors on one machine can share a file.
    file: u64,
    until_ms: i64,
}

pub(crate) struct Files {
    kv: Arc<dyn Kv>,
    prefix: String,
    /// For queries while the store is down.
    last_read: Mutex<Option<BTreeMap<String, u64>>>,
}

impl Files {
    pub(crate) fn new(app: &App) -> Self {
        Self {
            kv: app.kv(),
            prefix: format!("/{KEY_ROOT}/v1/{}/collectors/", app.namespace()),
            last_read: Mutex::default(),
        }
    }

    /// The file of each collector, by the collector's id.
    pub(super) async fn by_collector(&self) -> BTreeMap<String, u64> {
        let read = timeout(READ_TIMEOUT, self.read()).await;
        let mut last_read = self.last_read.lock();
        match read.map_err(Error::internal).flatten() {
            Ok(entries) => {
                let valid = entries
                    .into_iter()
                    .filter(|(_, entry)| entry.until_ms > now_ms());
                *last_read = Some(valid.map(|(id, entry)| (id, entry.file)).collect());
            }
            Err(error) if last_read.is_none() => {
                report_gap(format!(
                    "cannot read {} to see whether a collector is down: {}",
                    self.prefix,
                    cause(&error)
                ));
            }
            Err(_store_is_down) => {}
        }
        last_read.clone().unwrap_or_default()
    }

    /// Keeps the key of a collector. Never returns.
    pub(crate) async fn announce(self, collector: String, file: u64, retention: Duration) {
        loop {
            let until_ms = now_ms().saturating_add(millis(retention.saturating_add(RENEWAL)));
            let written = self.write(&collector, Entry { file, until_ms }).await;
            // The checks of the store report a store that takes no writes.
            sleep(if written.is_ok() { RENEWAL } else { RETRY }).await;
        }
    }

    /// Also deletes the keys that have expired.
    async fn write(&self, collector: &str, entry: Entry) -> Result<()> {
        let key = |id: &str| format!("{}{id}", self.prefix);
        let value = serde_json::to_vec(&entry).map_err(Error::internal)?;
        self.kv
            .put(request::put(key(collector), value))
            .await
            .map_err(Error::internal)?;

        for (id, other) in self.read().await? {
            if id != collector && other.until_ms < now_ms() {
                self.kv
                    .delete_range(request::delete(key(&id)))
                    .await
                    .map_err(Error::internal)?;
            }
        }
        Ok(())
    }

    async fn read(&self) -> Result<Vec<(String, Entry)>> {
        let all = RangeRequest {
            serializable: true,
            ..request::get_prefix(self.prefix.clone())
        };
        let found = self.kv.range(all).await.map_err(Error::internal)?;
        let entries = found.kvs.iter().filter_map(|kv| {
            let id = String::from_utf8_lossy(kv.key().get(self.prefix.len()..)?).into_owned();
            Some((id, serde_json::from_slice(&kv.value()).ok()?))
        });
        Ok(entries.collect())
    }
}
