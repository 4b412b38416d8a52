//! [`RemoteKeys`]: keeps the published keys of an issuer up to date.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use catena_util::task::spawn;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::KeySource;
use crate::{clock::now, key::Key};

/// The time between two reads of the keys.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// The shortest time between two reads, since clients can cause reads with unknown keys.
const READ_INTERVAL_MIN: Duration = Duration::from_secs(30);

/// The pause after a failed read. Tokens with unknown keys do not shorten it.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Time limit of a read.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The keys at a URL, read in the background. They stay in use while the URL cannot be read.
pub(crate) struct RemoteKeys {
    shared: Arc<Shared>,
    _refresher: AbortOnDropHandle<()>,
}

/// The keys that an issuer has published.
#[derive(Default)]
pub(crate) struct PublishedKeys {
    pub(crate) keys: Vec<Key>,
    /// When the keys were read, in seconds since 1970; 0 if they were not read yet.
    pub(crate) read_at: i64,
}

struct Shared {
    source: KeySource,
    published: ArcSwap<PublishedKeys>,
    /// When the last read ended, and whether it succeeded. Locked during a read.
    last_read: Mutex<Option<(Instant, bool)>>,
}

impl RemoteKeys {
    /// Starts reading the keys.
    pub(crate) fn new(source: KeySource) -> Self {
        let shared = Arc::new(Shared::new(source));
        let refresher = shared.clone();
        let refresher = spawn(async move {
            loop {
                let pause = match refresher.refresh().await {
                    true => REFRESH_INTERVAL,
                    false => RETRY_PAUSE,
                };
                sleep(pause).await;
            }
        });

        Self {
            shared,
            _refresher: AbortOnDropHandle::new(refresher),
        }
    }

    pub(crate) fn source(&self) -> &KeySource {
        &self.shared.source
    }

    pub(crate) fn published(&self) -> Arc<PublishedKeys> {
        self.shared.published.load_full()
    }

    /// Reads the keys again, because a token was signed with an unknown key. Does nothing if they
    /// were read a short time ago.
    pub(crate) async fn refresh(&self) {
        let shared = self.shared.clone();
        // The read continues if the request ends, since other requests need the keys as well.
        let _ended = spawn(async move { shared.refresh().await }).await;
    }
}

#[cfg(test)]
impl RemoteKeys {
    /// Keys that are never read again.
    pub(crate) fn fixed(source: KeySource, published: PublishedKeys) -> Self {
        let shared = Shared::new(source);
        shared.published.store(Arc::new(published));
        Self {
            shared: Arc::new(shared),
            _refresher: AbortOnDropHandle::new(spawn(async {})),
        }
    }
}

impl Shared {
    fn new(source: KeySource) -> Self {
        Self {
            source,
            published: ArcSwap::default(),
            last_read: Mutex::new(None),
        }
    }

    /// Returns whether the keys are current.
    async fn refresh(&self) -> bool {
        let mut last_read = self.last_read.lock().await;
        if let Some((at, is_current)) = *last_read {
            let pause = match is_current {
                true => READ_INTERVAL_MIN,
                false => RETRY_PAUSE,
            };
            if at.elapsed() < pause {
                return is_current;
            }
        }

        let read = timeout(READ_TIMEOUT, self.source.read()).await;
        let is_current = match read.unwrap_or_else(|_late| Err("no answer".into())) {
            Ok(keys) => {
                let read_at = now();
                let published = PublishedKeys { keys, read_at };
                self.published.store(Arc::new(published));
                true
            }
            Err(error) => {
                warn!(url = %self.source.url(), error, "cannot read the keys of an issuer; the previous keys stay in use");
                false
            }
        };

        *last_read = Some((Instant::now(), is_current));
        is_current
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn tokens_with_unknown_keys_do_not_repeat_a_failed_read() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let reads = Arc::new(AtomicU32::new(0));
        let counted = reads.clone();
        spawn(async move {
            // Each connection is closed without a response.
            while listener.accept().await.is_ok() {
                counted.fetch_add(1, Relaxed);
            }
        });

        let shared = Shared::new(KeySource::key_set(&url).unwrap());
        for _ in 0..3 {
            assert!(!shared.refresh().await);
        }
        assert!(reads.load(Relaxed) <= 1);
    }
}
