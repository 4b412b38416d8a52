//! [`Client`]: the counters of one user on one connection.

use std::sync::{
    Arc, Weak,
    atomic::{AtomicU64, Ordering},
};

use catena_audit::clients::Traffic;
use parking_lot::Mutex;

use super::QueuePlaces;
use super::table::{History, Table};

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClientId {
    /// Empty if the client is anonymous.
    pub(crate) user: String,
    pub(crate) address: String,
}

impl ClientId {
    /// The id under which the client is listed once its connection is closed.
    pub(super) fn without_port(&self) -> Self {
        Self {
            user: self.user.clone(),
            address: catena_audit::clients::host(&self.address).to_owned(),
        }
    }
}

/// Its connection and its open calls keep a client alive.
pub(crate) struct Client {
    pub(crate) id: Arc<ClientId>,
    pub(crate) places: QueuePlaces,
    /// The part of the response bytes that has needed a reservation of memory.
    pub(crate) large_response_bytes: AtomicU64,
    requests: AtomicU64,
    request_bytes: AtomicU64,
    response_bytes: AtomicU64,
    watches: AtomicU64,
    history: Mutex<History>,
    table: Weak<Mutex<Table>>,
}

impl Client {
    pub(super) fn new(id: Arc<ClientId>, table: Weak<Mutex<Table>>) -> Self {
        Self {
            id,
            places: QueuePlaces::default(),
            large_response_bytes: AtomicU64::new(0),
            requests: AtomicU64::new(0),
            request_bytes: AtomicU64::new(0),
            response_bytes: AtomicU64::new(0),
            watches: AtomicU64::new(0),
            history: Mutex::default(),
            table,
        }
    }

    /// Each message of a stream counts as a request.
    pub(crate) fn count_requests(&self, count: u64, bytes: usize) {
        self.requests.fetch_add(count, Ordering::Relaxed);
        self.request_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn count_response(&self, bytes: usize) {
        self.response_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn watches(&self) -> u64 {
        self.watches.load(Ordering::Relaxed)
    }

    /// The history, with the current total.
    pub(super) fn history(&self) -> parking_lot::MutexGuard<'_, History> {
        let mut history = self.history.lock();
        history.total = Traffic {
            requests: self.requests.load(Ordering::Relaxed),
            request_bytes: self.request_bytes.load(Ordering::Relaxed),
            response_bytes: self.response_bytes.load(Ordering::Relaxed),
        };
        history
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        if let Some(table) = self.table.upgrade() {
            table.lock().close(&self.id, &self.history());
        }
    }
}

/// The part of a client's watches that one stream has.
pub(crate) struct WatchCount {
    pub(crate) client: Arc<Client>,
    count: u64,
}

impl WatchCount {
    pub(crate) fn new(client: Arc<Client>) -> Self {
        Self { client, count: 0 }
    }

    pub(crate) fn set(&mut self, count: u64) {
        // The addition wraps too, so it can lower the sum.
        let change = count.wrapping_sub(self.count);
        self.client.watches.fetch_add(change, Ordering::Relaxed);
        self.count = count;
    }
}

impl Drop for WatchCount {
    fn drop(&mut self) {
        self.set(0);
    }
}
