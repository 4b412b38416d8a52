//! [`RemoteKeys`]: the keys that an issuer publishes at a URL (JWKS).

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use bytes::Bytes;
use http::Uri;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use jsonwebtoken::jwk::Jwk;
use serde::Deserialize;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout},
};
use tokio_rustls::rustls::crypto::ring;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use crate::{authenticator::now, settings::Key};

/// The time between two reads of the keys.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// The shortest time between two reads, since clients can cause reads with unknown keys.
const READ_INTERVAL_MIN: Duration = Duration::from_secs(30);

/// The pause after a failed read. Tokens with unknown keys do not shorten it.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Time limit of a read.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The largest response that is read.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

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
    url: Uri,
    published: ArcSwap<PublishedKeys>,
    /// When the last read ended, and whether it succeeded. Locked during a read.
    last_read: Mutex<Option<(Instant, bool)>>,
}

/// A key set. Keys of unknown kinds are skipped, not refused.
#[derive(Deserialize)]
struct KeySet {
    keys: Vec<serde_json::Value>,
}

impl RemoteKeys {
    /// Starts reading the keys.
    pub(crate) fn new(url: Uri) -> Self {
        let shared = Arc::new(Shared::new(url));
        let refresher = shared.clone();
        let refresher = tokio::spawn(async move {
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

    pub(crate) fn url(&self) -> &Uri {
        &self.shared.url
    }

    pub(crate) fn published(&self) -> Arc<PublishedKeys> {
        self.shared.published.load_full()
    }

    /// Reads the keys again, because a token was signed with an unknown key. Does nothing if they
    /// were read a short time ago.
    pub(crate) async fn refresh(&self) {
        let shared = self.shared.clone();
        // The read continues if the request ends, since other requests need the keys as well.
        let _ended = tokio::spawn(async move { shared.refresh().await }).await;
    }
}

#[cfg(test)]
impl RemoteKeys {
    /// Keys that are never read again.
    pub(crate) fn fixed(url: Uri, published: PublishedKeys) -> Self {
        let shared = Shared::new(url);
        shared.published.store(Arc::new(published));
        Self {
            shared: Arc::new(shared),
            _refresher: AbortOnDropHandle::new(tokio::spawn(async {})),
        }
    }
}

impl Shared {
    fn new(url: Uri) -> Self {
        Self {
            url,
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
        let read = timeout(READ_TIMEOUT, read(&self.url)).await;
        let is_current = match read.unwrap_or_else(|_late| Err("no answer".into())) {
            Ok(keys) => {
                let read_at = now();
                let published = PublishedKeys { keys, read_at };
                self.published.store(Arc::new(published));
                true
            }
            Err(error) => {
                warn!(url = %self.url, error, "cannot read the keys of an issuer; the previous keys stay in use");
                false
            }
        };
        *last_read = Some((Instant::now(), is_current));
        is_current
    }
}

async fn read(url: &Uri) -> Result<Vec<Key>, BoxError> {
    let connector = HttpsConnectorBuilder::new()
        .with_provider_and_native_roots(ring::default_provider())?
        .https_or_http()
        .enable_http1()
        .build();
    let client: Client<_, Empty<Bytes>> = Client::builder(TokioExecutor::new()).build(connector);
    let response = client.get(url.clone()).await?;
    if !response.status().is_success() {
        return Err(format!("the status is {}", response.status()).into());
    }
    let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
    let body = body.collect().await?.to_bytes();
    let set: KeySet = serde_json::from_slice(&body)?;
    let keys = set.keys.into_iter().filter_map(|key| {
        let key: Jwk = serde_json::from_value(key).ok()?;
        Key::from_jwk(&key)
    });
    let keys: Vec<Key> = keys.collect();
    match keys.is_empty() {
        true => Err("the key set has no key for RS256, ES256 or EdDSA".into()),
        false => Ok(keys),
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
        tokio::spawn(async move {
            // Each connection is closed without a response.
            while listener.accept().await.is_ok() {
                counted.fetch_add(1, Relaxed);
            }
        });
        let shared = Shared::new(url.parse().unwrap());
        for _ in 0..3 {
            assert!(!shared.refresh().await);
        }
        assert!(reads.load(Relaxed) <= 1);
    }
}
