//! [`FakeStore`], and the methods with which a test controls and inspects it.

use std::{collections::VecDeque, sync::Arc};

use catena_client::{Error, Kv, pb};
use parking_lot::Mutex;
use tokio::{
    sync::{oneshot, watch},
    time::Instant,
};

use super::Content;

/// A connection to a store in memory. Clones share the connection.
#[derive(Clone, Debug)]
pub struct FakeStore {
    pub(super) shared: Arc<Shared>,
    pub(super) availability: watch::Sender<Availability>,
    pub(super) yields_before_txns: bool,
}

/// How the store reacts to the requests of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// It responds.
    Up,
    /// It refuses every request.
    Refused,
    /// It never responds.
    Hanging,
    /// It refuses only transactions.
    WithoutTxns,
    /// It responds, but a read of several keys takes 3 s.
    Slow,
    /// It executes requests at once, but each response takes 2.5 s.
    Delayed,
    /// Only the responses to transactions take 2.5 s.
    DelayedTxns,
}

/// A range request that the store has served outside a transaction.
#[derive(Debug)]
pub struct Read {
    /// The request.
    pub request: pb::RangeRequest,
    /// Its response.
    pub response: pb::RangeResponse,
}

/// The state that all connections share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) content: Mutex<Content>,
    pub(super) faults: Mutex<Faults>,
    pub(super) log: Mutex<RequestLog>,
    /// Signals a possible change of the content or the log.
    pub(super) changed: watch::Sender<()>,
    /// Signals a restore. Each open watch has one receiver.
    pub(super) restored: watch::Sender<()>,
}

/// The faults of the next requests.
#[derive(Debug, Default)]
pub(super) struct Faults {
    pub(super) renewals: VecDeque<Option<Error>>,
    pub(super) txn_errors: VecDeque<Error>,
    pub(super) txn_response: Option<oneshot::Receiver<()>>,
}

#[derive(Debug, Default)]
pub(super) struct RequestLog {
    pub(super) reads: Vec<Read>,
    pub(super) read_times: Vec<Instant>,
    pub(super) grant_times: Vec<Instant>,
    pub(super) renewals: usize,
    pub(super) watches: usize,
}

impl Availability {
    fn is_reachable(self) -> bool {
        !matches!(self, Self::Refused | Self::Hanging)
    }
}

impl Default for FakeStore {
    fn default() -> Self {
        Self::new()
    }
}

impl FakeStore {
    /// Creates an empty store.
    pub fn new() -> Self {
        let shared = Shared {
            content: Mutex::new(Content::empty(1)),
            faults: Mutex::default(),
            log: Mutex::default(),
            changed: watch::Sender::new(()),
            restored: watch::Sender::new(()),
        };
        Self {
            shared: Arc::new(shared),
            availability: watch::Sender::new(Availability::Up),
            yields_before_txns: false,
        }
    }

    /// Opens a connection with its own availability. Like a connection over the network, it lets
    /// other tasks run before each transaction.
    pub fn connect(&self) -> Self {
        Self {
            shared: self.shared.clone(),
            availability: watch::Sender::new(Availability::Up),
            yields_before_txns: true,
        }
    }

    /// This connection, for the code under test.
    pub fn kv(&self) -> Arc<dyn Kv> {
        Arc::new(self.clone())
    }

    /// Sets the availability of this connection, and ends its watches. If the store is reachable
    /// then, all leases start again with their full TTL, as after a restart of etcd.
    pub fn set(&self, availability: Availability) {
        if availability.is_reachable() {
            for lease in self.shared.content.lock().leases.values_mut() {
                lease.renew();
            }
        }
        self.availability.send_replace(availability);
    }

    /// Lets the next renewals fail. `None` stands for a renewal that gets no response.
    pub fn fail_renewals(&self, errors: impl IntoIterator<Item = Option<Error>>) {
        self.shared.faults.lock().renewals.extend(errors);
    }

    /// Lets the next transactions fail without an effect.
    pub fn fail_txns(&self, errors: impl IntoIterator<Item = Error>) {
        self.shared.faults.lock().txn_errors.extend(errors);
    }

    /// Delays the response to the next transaction until the sender is used.
    pub fn delay_txn_response(&self) -> oneshot::Sender<()> {
        let (respond, response) = oneshot::channel();
        self.shared.faults.lock().txn_response = Some(response);
        respond
    }

    /// Creates a lease of one hour, unless `id` is 0. Panics if the lease exists.
    pub fn add_lease(&self, id: i64) {
        if id != 0 {
            let request = pb::LeaseGrantRequest { id, ttl: 3600 };
            let granted = self.shared.content.lock().grant(request);
            granted.expect("the lease is new");
        }
    }

    /// Copies the content.
    pub fn backup(&self) -> Content {
        self.shared.content.lock().clone()
    }

    /// Replaces the content. Watches are interrupted, and then continue.
    pub fn restore(&self, backup: Content) {
        *self.shared.content.lock() = backup;
        self.shared.restored.send_replace(());
    }

    /// Restores an empty backup, as `etcdutl snapshot restore` does with `--bump-revision` and
    /// `--mark-compacted`. The store must be unavailable.
    pub fn restore_empty(&self, revision_bump: i64) {
        self.restore(Content::empty(1 + revision_bump));
    }

    /// Changes the history, as if all writes of `key` had been writes of `other`.
    pub fn rewrite_history(&self, key: &str, other: &str) {
        self.shared.content.lock().rewrite_history(key, other);
    }

    /// Waits until the condition holds. It is checked after each request.
    pub async fn until(&self, condition: impl Fn(&Self) -> bool) {
        let mut changed = self.shared.changed.subscribe();
        while !condition(self) {
            changed.changed().await.expect("the store has the sender");
        }
    }

    /// All existing keys, in order.
    pub fn keys(&self) -> Vec<String> {
        let mut content = self.shared.content.lock();
        if self.availability.borrow().is_reachable() {
            content.expire_leases();
        }

        let keys = content.keys.keys();
        keys.map(|key| String::from_utf8_lossy(key).into_owned())
            .collect()
    }

    /// The number of keys that contain `part`.
    pub fn count(&self, part: &str) -> usize {
        self.keys().iter().filter(|key| key.contains(part)).count()
    }

    /// The number of existing leases.
    pub fn lease_count(&self) -> usize {
        self.shared.content.lock().leases.len()
    }

    /// The number of leases that were ever granted.
    pub fn granted(&self) -> i64 {
        self.shared.content.lock().granted
    }

    /// The times of the grant requests since a moment, including failed requests.
    pub fn grants_since(&self, moment: Instant) -> Vec<Instant> {
        let mut times = self.shared.log.lock().grant_times.clone();
        times.retain(|time| *time >= moment);
        times
    }

    /// The number of renewals, including failed ones.
    pub fn renewals(&self) -> usize {
        self.shared.log.lock().renewals
    }

    /// The time of the first read that the store has answered since a moment.
    pub fn answered_since(&self, moment: Instant) -> Option<Instant> {
        let log = self.shared.log.lock();
        log.read_times.iter().copied().find(|time| *time >= moment)
    }

    /// The reads since the last call.
    pub fn take_reads(&self) -> Vec<Read> {
        std::mem::take(&mut self.shared.log.lock().reads)
    }

    /// The number of watches that were ever created.
    pub fn created_watches(&self) -> usize {
        self.shared.log.lock().watches
    }

    /// The number of watches that are running.
    pub fn open_watches(&self) -> usize {
        self.shared.restored.receiver_count()
    }
}
