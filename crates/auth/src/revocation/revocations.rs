//! [`Revocations`]: the revocations of a namespace, as one process sees them.

use std::{path::PathBuf, sync::Arc, time::Duration};

use catena_client::Kv;
use catena_middleware::{Error, Result};
use catena_util::task::spawn;
use tokio::time::timeout;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    RevocationId, RevokedIds, Stamp,
    store::{prefix, put},
    watcher::RevocationWatcher,
};
use crate::{AUTH_NOT_READY, reasons::store_error};

/// How long the first requests of a process wait for the revocations. It is below their own timeout.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The revocations in the store, and a copy in memory that follows their changes.
pub(crate) struct Revocations {
    kv: Arc<dyn Kv>,
    prefix: String,
    revoked: Arc<RevokedIds>,
    /// Cancelled when requests need not wait for the first read.
    first_read: CancellationToken,
    _watcher: AbortOnDropHandle<()>,
}

impl Revocations {
    pub(crate) fn watch(kv: Arc<dyn Kv>, namespace: &str, cache_file: Option<PathBuf>) -> Self {
        let prefix = prefix(namespace);
        let revoked: Arc<RevokedIds> = Arc::default();
        let first_read = CancellationToken::new();
        let watcher = RevocationWatcher {
            kv: kv.clone(),
            prefix: prefix.clone(),
            revoked: revoked.clone(),
            first_read: first_read.clone(),
            is_first_read: true,
            changed: Arc::default(),
        };

        Self {
            kv,
            prefix,
            revoked,
            first_read,
            _watcher: AbortOnDropHandle::new(spawn(watcher.run(cache_file))),
        }
    }

    /// Keeps a process that has just started from accepting revoked tokens. If the store does not answer
    /// in time, an older copy of the revocations is enough.
    pub(crate) async fn wait_for_first_read(&self) -> Result<()> {
        if self.first_read.is_cancelled() {
            return Ok(());
        }
        let _store_is_down = timeout(FIRST_READ_TIMEOUT, self.first_read.cancelled()).await;
        if !self.revoked.is_loaded() {
            let cause = "the revoked tokens have not been read from the store yet";
            return Err(Error::of(&AUTH_NOT_READY).with_source(cause));
        }
        self.first_read.cancel();
        Ok(())
    }

    /// The copy in memory.
    pub(crate) fn revoked_ids(&self) -> &Arc<RevokedIds> {
        &self.revoked
    }

    /// Whether a token is revoked. It reads the store, because the copy in memory can be behind.
    pub(crate) async fn is_revoked(&self, stamp: Stamp) -> Result<bool> {
        Ok(stamp.generation < self.generation(stamp.id).await?)
    }

    /// The lowest generation that is not revoked for a subject.
    pub(crate) async fn subject_generation(&self, subject: &str) -> Result<u64> {
        self.generation(RevocationId::of_subject(subject)).await
    }

    /// The generation in the store, or the one in memory if the store has lost it.
    async fn generation(&self, id: RevocationId) -> Result<u64> {
        let stored = id.stored_generation(&*self.kv, &self.prefix).await;
        Ok(stored
            .map_err(store_error)?
            .max(self.revoked.generation(id)))
    }

    /// Revokes a token or a session for at least `ttl`. Its tokens must expire within this time.
    pub(crate) async fn add(&self, id: RevocationId, ttl: Duration) -> Result<()> {
        let revocation = put(&*self.kv, &self.prefix, id, None, ttl).await;
        // This process refuses the tokens at once, before it receives the event.
        self.revoked.insert(id, revocation.map_err(store_error)?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use catena_client::{Options, Remote};
    use tokio::sync::mpsc;
    use tracing::{
        Event, Level, Metadata, Subscriber,
        span::{Attributes, Id, Record},
    };

    use super::*;

    /// Sends the level of each log line of the watcher.
    struct LogLevels(mpsc::Sender<Level>);

    impl Subscriber for LogLevels {
        fn enabled(&self, metadata: &Metadata<'_>) -> bool {
            metadata.target().ends_with("::revocation::watcher")
        }

        fn event(&self, event: &Event<'_>) {
            let _full = self.0.try_send(*event.metadata().level());
        }

        fn new_span(&self, _span: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }

        fn record(&self, _span: &Id, _values: &Record<'_>) {}

        fn record_follows_from(&self, _span: &Id, _follows: &Id) {}

        fn enter(&self, _span: &Id) {}

        fn exit(&self, _span: &Id) {}
    }

    #[tokio::test]
    async fn a_silent_store_is_logged_and_tokens_are_refused() {
        // Connections are accepted by the system, but nobody responds.
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", silent.local_addr().unwrap());
        let options = Options {
            request_timeout: Duration::from_millis(10),
            ..Options::default()
        };
        let store = Remote::connect(&[endpoint], options).unwrap();
        let (sender, mut levels) = mpsc::channel(10);
        let _guard = tracing::subscriber::set_default(LogLevels(sender));
        let revocations = Revocations::watch(Arc::new(store), "default", None);
        assert_eq!(levels.recv().await, Some(Level::WARN));
        let refusal = revocations.wait_for_first_read().await.unwrap_err();
        assert!(refusal.is(&AUTH_NOT_READY));
    }
}
