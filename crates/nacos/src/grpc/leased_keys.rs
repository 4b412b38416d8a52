//! [`LeasedKeys`]: keeps keys in the store for as long as connections claim them.
//!
//! The gateway's memory says which keys should exist, and one task makes the store agree. All keys
//! share one lease, so that thousands of instances cost one renewal.
//!
//! | event | effect |
//! |---|---|
//! | a connection claims a key | the key is written with this lease, whoever had it before |
//! | its last claim is dropped | the key is deleted, unless another gateway has written it since |
//! | the store is unreachable | the changes wait; a new leader extends the lease |
//! | the gateway stops or dies | the keys stay for the TTL, while clients move to other gateways |
//! | the lease or a key is lost | the next audit writes the missing keys |

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use catena_client::{
    Error as StoreError, Kv,
    pb::{
        Compare, LeaseTimeToLiveRequest, PutRequest, RequestOp, TxnRequest,
        compare::{CompareTarget, TargetUnion},
    },
    request::{self, Operation},
    slow_store::{AdaptiveTimeout, grant_once, new_lease_id},
};
use catena_middleware::error::Error;
use catena_util::task::spawn;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore, watch},
    time::{Instant, sleep, timeout, timeout_at},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::state::KEY_BYTES_MAX;
use crate::error::{Result, TOO_MANY_INSTANCES};

/// The TTL of the lease. A client needs up to 20 seconds to notice that the machine of its gateway is
/// down, and to register at another one.
const TTL_SECS: i64 = 40;

const RENEW_INTERVAL: Duration = Duration::from_secs(5);

/// The interval between comparisons of the claims with the keys of the lease.
const AUDIT_INTERVAL: Duration = Duration::from_secs(10);

/// The first timeout of the requests of one step. After it, a remote store uses another member.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The most keys of a transaction. By default, a store accepts 128 operations, with nested ones.
const BATCH_KEYS_MAX: usize = 100;

/// The largest value, and the size after which a batch takes no more. By default, a store accepts
/// requests of 1.5 MiB.
const BATCH_BYTES_MAX: usize = 512 << 10;

/// Keys with one lease. Dropping it ends the renewals.
pub(super) struct LeasedKeys {
    shared: Arc<Shared>,
    /// Has a permit for each byte that may be claimed.
    budget: Arc<Semaphore>,
    closing: CancellationToken,
    _task: AbortOnDropHandle<Option<()>>,
}

/// Keeps a key in the store.
pub(super) struct Claim {
    keys: Arc<LeasedKeys>,
    key: Bytes,
    id: u64,
    _bytes: OwnedSemaphorePermit,
}

#[derive(Default)]
struct Shared {
    table: Mutex<Table>,
    changed: Notify,
    progress: watch::Sender<Progress>,
}

#[derive(Default)]
struct Table {
    /// The ids and values of each key's claims. The last claim applies: a client that has connected
    /// again can still have its former connection.
    claims: HashMap<Bytes, Vec<(u64, Bytes)>>,
    last_id: u64,
    /// The keys that must be written or deleted, oldest first, and their conditions.
    queue: VecDeque<Bytes>,
    conditions: HashMap<Bytes, Condition>,
    /// The number of keys that were ever added to the queue.
    queued: u64,
}

/// When a key is written. Of two conditions for one key, the later variant applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    /// If the key has this lease.
    Own,
    Absent,
    Always,
}

#[derive(Default)]
struct Progress {
    /// The number of keys of the queue that are done.
    done: u64,
    /// Why the store has refused the last write.
    refusal: Option<StoreError>,
}

/// A change of one key. Without a value, the key is deleted if it has this lease.
struct Write {
    key: Bytes,
    value: Option<Bytes>,
    condition: Condition,
}

impl LeasedKeys {
    /// After `closing` is cancelled, the keys stay as they are until their lease expires.
    pub(super) fn start(
        kv: Arc<dyn Kv>,
        budget: Arc<Semaphore>,
        closing: CancellationToken,
    ) -> Self {
        let shared = Arc::new(Shared::default());
        let writer = Writer {
            kv,
            shared: shared.clone(),
            lease: None,
            next_lease: new_lease_id(),
            batch: Vec::new(),
            renew_at: Instant::now(),
            audit_at: Instant::now(),
        };

        let task = closing.clone().run_until_cancelled_owned(writer.run());
        Self {
            shared,
            budget,
            closing,
            _task: AbortOnDropHandle::new(spawn(task)),
        }
    }

    /// Claims all of these keys with their values, or none.
    pub(super) fn claim(self: &Arc<Self>, entries: Vec<(String, String)>) -> Result<Vec<Claim>> {
        let permits = entries.iter().map(|(key, value)| {
            let bytes = Some(key.len() + value.len()).filter(|bytes| *bytes <= BATCH_BYTES_MAX)?;
            self.budget
                .clone()
                .try_acquire_many_owned(bytes.try_into().ok()?)
                .ok()
        });

        let permits: Vec<_> = permits.collect::<Option<_>>().ok_or_else(|| {
            let message = format!(
                "the clients of a gateway can register {} MiB",
                KEY_BYTES_MAX >> 20
            );
            Error::of(&TOO_MANY_INSTANCES).with_message(message)
        })?;

        let mut table = self.shared.table.lock();
        let mut claims = Vec::with_capacity(entries.len());
        for ((key, value), permit) in entries.into_iter().zip(permits) {
            table.last_id += 1;

            // Copies do not keep the spare capacity of the strings.
            let [key, value] = [key, value].map(|text| Bytes::copy_from_slice(text.as_bytes()));
            let id = table.last_id;
            table
                .claims
                .entry(key.clone())
                .or_insert_with(|| Vec::with_capacity(1))
                .push((id, value));
            table.enqueue(&key, Condition::Always);

            claims.push(Claim {
                keys: self.clone(),
                key,
                id,
                _bytes: permit,
            });
        }

        self.shared.changed.notify_one();
        Ok(claims)
    }

    /// Waits until the changes so far are in the store, or for at most `limit`. Fails if the store
    /// refuses them. In any case, the claims stay, and are written as soon as that is possible.
    pub(super) async fn written(&self, limit: Duration) -> Result<()> {
        let queued = self.shared.table.lock().queued;
        let mut progress = self.shared.progress.subscribe();
        let is_done = async { drop(progress.wait_for(|it| it.done >= queued).await) };
        let _late = timeout(limit, is_done).await;
        let refusal = progress.borrow().refusal.clone();
        refusal.map_or(Ok(()), |error| {
            let message = format!("the store refuses the gateway's write: {error}");
            Err(Error::new(500, "STORE_REFUSED", message).into())
        })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let LeasedKeys {
            shared, closing, ..
        } = &*self.keys;
        let mut table = shared.table.lock();
        let Some(claims) = table.claims.get_mut(&self.key) else {
            return;
        };

        let was_applied = claims.last().is_some_and(|(id, _)| *id == self.id);
        claims.retain(|(id, _)| *id != self.id);
        if claims.is_empty() {
            table.claims.remove(&self.key);
        }
        if was_applied && !closing.is_cancelled() {
            table.enqueue(&self.key, Condition::Own);
            shared.changed.notify_one();
        }
    }
}

impl Table {
    fn enqueue(&mut self, key: &Bytes, condition: Condition) {
        if let Some(known) = self.conditions.get_mut(key) {
            *known = condition.max(*known);
        } else {
            self.conditions.insert(key.clone(), condition);
            self.queue.push_back(key.clone());
            self.queued += 1;
        }
    }

    /// Takes the oldest changes that fit into one transaction.
    fn take_batch(&mut self) -> Vec<Write> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_KEYS_MAX
            && bytes < BATCH_BYTES_MAX
            && let Some(key) = self.queue.pop_front()
        {
            let claim = self.claims.get(&key).and_then(|claims| claims.last());
            let value = claim.map(|(_, value)| value.clone());
            bytes += value.as_ref().map_or(0, Bytes::len);
            let condition = self.conditions.remove(&key).unwrap_or(Condition::Own);
            batch.push(Write {
                key,
                value,
                condition,
            });
        }
        batch
    }

    /// Queues the differences between the claims and the keys that the lease has.
    fn compare(&mut self, attached: Vec<Bytes>) {
        let mut extra: HashSet<_> = attached.into_iter().collect();
        let missing = self.claims.keys().filter(|key| !extra.remove(*key));
        for key in missing.cloned().collect::<Vec<_>>() {
            self.enqueue(&key, Condition::Absent);
        }
        for key in extra {
            self.enqueue(&key, Condition::Own);
        }
    }
}

impl Write {
    fn op(&self, lease: i64) -> RequestOp {
        let key = || self.key.clone();
        let (op, condition) = match self.value.clone() {
            Some(value) => (
                PutRequest {
                    lease,
                    ..request::put(key(), value)
                }
                .op(),
                self.condition,
            ),
            None => (request::delete(key()).op(), Condition::Own),
        };

        let compare = match condition {
            Condition::Always => return op,
            Condition::Absent => request::absent(key()),
            Condition::Own => Compare {
                target: CompareTarget::Lease.into(),
                target_union: Some(TargetUnion::Lease(lease)),
                ..request::absent(key())
            },
        };

        let txn = TxnRequest {
            compare: vec![compare],
            success: vec![op],
            failure: Vec::new(),
        };
        txn.op()
    }
}

/// The task that writes the keys. Each of its requests may be repeated.
struct Writer {
    kv: Arc<dyn Kv>,
    shared: Arc<Shared>,
    lease: Option<i64>,
    /// The id for the next grant. A step that has timed out may have granted it already.
    next_lease: i64,
    /// The changes that are being written. They stay here until the store has answered.
    batch: Vec<Write>,
    renew_at: Instant,
    audit_at: Instant,
}

impl Writer {
    async fn run(mut self) {
        let step_timeout = AdaptiveTimeout::new(STEP_TIMEOUT);
        loop {
            match step_timeout.run(self.step()).await {
                Ok(()) if self.shared.table.lock().queue.is_empty() => {
                    let _due = timeout_at(self.renew_at, self.shared.changed.notified()).await;
                }
                Ok(()) => {}
                Err(error) if error.is_lease_not_found() => {
                    tracing::warn!(
                        "the lease of the Nacos clients is lost; their keys are written again"
                    );
                    self.lease = None;
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot write the keys of Nacos clients; trying again");
                    if !error.is_transient() {
                        self.report(0, Some(error));
                    }
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    async fn step(&mut self) -> catena_client::Result<()> {
        let lease = self.lease().await?;
        if self.batch.is_empty() {
            self.batch = self.shared.table.lock().take_batch();
        }

        if !self.batch.is_empty() {
            // A store that is full refuses puts, but the instances of dead clients must go.
            let deleted = self.write(lease, false).await?;
            let refusal = self.write(lease, true).await?.or(deleted);
            let count = std::mem::take(&mut self.batch).len();
            self.report(count as u64, refusal);
        }

        if Instant::now() >= self.audit_at {
            self.audit_at = Instant::now() + AUDIT_INTERVAL;
            let request = LeaseTimeToLiveRequest {
                id: lease,
                keys: true,
            };
            let attached = self.kv.lease_time_to_live(request).await?.keys;
            self.shared.table.lock().compare(attached);
        }
        Ok(())
    }

    /// The lease, which is granted or renewed if that is due.
    async fn lease(&mut self) -> catena_client::Result<i64> {
        let now = Instant::now();
        let lease = match self.lease {
            Some(lease) if now < self.renew_at => return Ok(lease),
            Some(lease) if self.kv.lease_renew(lease).await?.ttl > 0 => lease,
            Some(lease) => return Err(StoreError::LeaseLost(lease)),
            None => {
                self.audit_at = now;
                grant_once(&*self.kv, self.next_lease, TTL_SECS).await?;
                std::mem::replace(&mut self.next_lease, new_lease_id())
            }
        };
        (self.lease, self.renew_at) = (Some(lease), now + RENEW_INTERVAL);
        Ok(lease)
    }

    /// Sends the puts or the deletions of the batch. Returns the store's refusal, if any: it would
    /// refuse them again, so they are left to the next audit.
    async fn write(&self, lease: i64, is_put: bool) -> catena_client::Result<Option<StoreError>> {
        let writes = self
            .batch
            .iter()
            .filter(|write| write.value.is_some() == is_put);
        let txn = TxnRequest {
            success: writes.map(|write| write.op(lease)).collect(),
            ..TxnRequest::default()
        };
        if txn.success.is_empty() {
            return Ok(None);
        }

        match self.kv.txn(txn).await {
            Err(error) if error.is_transient() || error.is_lease_not_found() => Err(error),
            written => Ok(written.err()),
        }
    }

    fn report(&self, count: u64, refusal: Option<StoreError>) {
        self.shared.progress.send_modify(|progress| {
            if let (Some(error), None) = (&refusal, &progress.refusal) {
                tracing::warn!(%error, "the store refuses the keys of Nacos clients");
            }
            progress.done += count;
            progress.refusal = refusal;
        });
    }
}
