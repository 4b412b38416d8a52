//! [`Tokens`]: which tokens are valid, also while the store is down.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use catena_app::{App, Kv};
use catena_client::{Error, Result, pb::RangeRequest, request, slow_store::AdaptiveTimeout};
use catena_mesh::{Keys, Token};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

/// The time between two copies of all tokens.
const COPY_INTERVAL: Duration = Duration::from_secs(5);

/// Below the time limit of a member's request, so that the copy can still answer it.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Tokens {
    kv: Arc<dyn Kv>,
    keys: Keys,
    /// The keys of all tokens, for use while the store does not answer.
    copy: Mutex<BTreeSet<Vec<u8>>>,
}

impl Tokens {
    pub(crate) fn new(app: &App) -> Self {
        Self {
            kv: app.kv(),
            keys: Keys::of(app.namespace()),
            copy: Mutex::default(),
        }
    }

    pub(crate) async fn is_valid(&self, token: &Token) -> Result<bool> {
        let key = token.key(&self.keys);
        let read = timeout(READ_TIMEOUT, self.read(request::get(key.clone())));
        match read.await.unwrap_or(Err(Error::Deadline)) {
            Ok(found) => {
                let (mut copy, is_valid) = (self.copy.lock(), !found.is_empty());
                copy.remove(key.as_bytes());
                copy.extend(found);
                Ok(is_valid)
            }
            Err(_) if self.copy.lock().contains(key.as_bytes()) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Never returns.
    pub(crate) async fn keep_copied(&self) {
        let read_timeout = AdaptiveTimeout::new(READ_TIMEOUT);
        loop {
            let read = self.read(request::get_prefix(self.keys.tokens()));
            if let Ok(all) = read_timeout.run(read).await {
                *self.copy.lock() = all;
            }
            sleep(COPY_INTERVAL).await;
        }
    }

    async fn read(&self, range: RangeRequest) -> Result<BTreeSet<Vec<u8>>> {
        let found = self.kv.range(range).await?.kvs;
        Ok(found.iter().map(|it| it.key().to_vec()).collect())
    }
}
