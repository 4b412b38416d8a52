//! [`State`]: what the connections of a gateway share, and its limits.

use std::{collections::HashMap, net::SocketAddr, sync::Arc, time::Duration};

use catena_app::App;
use catena_config::DocumentName;
use catena_middleware::error::Error;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{connection::Connection, leased_keys::LeasedKeys};
use crate::{
    access::Guard,
    cache::Cache,
    config::{Nacos, Versions},
    error::{Result, TOO_MANY_DOCUMENTS, TOO_MANY_NAMESPACES},
    feed::Feed,
    naming::{NAMESPACES_MAX, Naming},
};

/// How long a request waits for the store. Most clients give up after three seconds.
pub(super) const STORE_WAIT: Duration = Duration::from_secs(2);

/// The most connections. A program has one for naming, and one for configuration.
pub(super) const CONNECTIONS_MAX: usize = 10_000;

/// The most subscriptions to services and documents. Each has a task.
const SUBSCRIPTIONS_MAX: usize = 500_000;

/// The most subscriptions of one connection. Clients open another connection after 3,000 documents.
const CONNECTION_SUBSCRIPTIONS_MAX: usize = 5000;

/// The most documents that clients listen to within ten minutes. Each needs two watches.
const DOCUMENTS_MAX: usize = 10_000;

/// The most bytes of all instances and listeners. The gateway keeps them in memory, and they count
/// towards the quota of the store.
pub(super) const KEY_BYTES_MAX: usize = 128 << 20;

/// The kinds of keys that the gateway writes. Each has its own lease in each namespace, because the
/// gateway may lack the right to write some of them.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum KeyKind {
    Instances,
    Listeners,
}

pub(super) struct State {
    pub(super) app: App,
    pub(super) documents: Nacos,
    pub(super) naming: Naming,
    pub(super) guard: Option<Arc<Guard>>,
    /// The connections that have a stream, by the address of their client.
    pub(super) connections: Mutex<HashMap<SocketAddr, Arc<Connection>>>,
    pub(super) feeds: Cache<DocumentName, Feed<Versions>>,
    keys: Cache<(KeyKind, String), LeasedKeys>,
    key_bytes: Arc<Semaphore>,
    subscriptions: Arc<Semaphore>,
}

impl State {
    pub(super) fn new(
        app: &App,
        documents: Nacos,
        naming: Naming,
        guard: Option<Arc<Guard>>,
    ) -> Self {
        Self {
            app: app.clone(),
            documents,
            naming,
            guard,
            connections: Mutex::default(),
            feeds: Cache::new(DOCUMENTS_MAX, &TOO_MANY_DOCUMENTS),
            keys: Cache::new(2 * NAMESPACES_MAX, &TOO_MANY_NAMESPACES),
            key_bytes: Arc::new(Semaphore::new(KEY_BYTES_MAX)),
            subscriptions: Arc::new(Semaphore::new(SUBSCRIPTIONS_MAX)),
        }
    }

    pub(super) fn keys(&self, kind: KeyKind, namespace: &str) -> Result<Arc<LeasedKeys>> {
        self.keys.get_or_create(&(kind, namespace.to_owned()), || {
            let budget = self.key_bytes.clone();
            Ok(LeasedKeys::start(self.app.kv(), budget, self.app.closing()))
        })
    }

    /// Counts a further subscription of a connection that has `existing` ones.
    pub(super) fn admit_subscription(&self, existing: usize) -> Result<OwnedSemaphorePermit> {
        let permit = self.subscriptions.clone().try_acquire_owned().ok();
        let permit = permit.filter(|_| existing < CONNECTION_SUBSCRIPTIONS_MAX);
        permit.ok_or_else(|| {
            let message = format!(
                "a connection can have {CONNECTION_SUBSCRIPTIONS_MAX} subscriptions, and a gateway {SUBSCRIPTIONS_MAX}"
            );
            Error::new(429, "TOO_MANY_SUBSCRIPTIONS", message).into()
        })
    }
}
