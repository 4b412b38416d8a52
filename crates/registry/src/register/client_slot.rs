//! [`ClientSlot`]: a small number for each process that calls a service (a *consumer* of the
//! service).
//!
//! Each consumer claims the lowest free number and holds it with a lease. Balancers that use only a
//! subset of the instances derive the subset from this number, so that together the subsets cover
//! all instances evenly ([`balance`](crate::balance)). The keys also show operators who calls a
//! service.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use catena_client::{
    KeepAlive, Kv,
    pb::{PutRequest, TxnRequest},
    request::{self, Operation},
    slow_store::{AdaptiveTimeout, grant_once, new_lease_id},
};
use rand::rngs::SmallRng;
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::debug;

use crate::{Result, store::STORE_BACKOFF};

/// The TTL of a slot's lease. The number of a crashed consumer is free again after this time.
const TTL_SECS: i64 = 15;

/// The first timeout of a request to the store.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// A consumer's slot. It is claimed again whenever it is lost, until this value is dropped.
#[derive(Debug)]
pub struct ClientSlot {
    number: watch::Receiver<Option<u32>>,
    _held: DropGuard,
}

impl ClientSlot {
    /// The slot's number and its changes. `None` while no slot is held, as when the store is
    /// unreachable.
    pub fn number(&self) -> watch::Receiver<Option<u32>> {
        self.number.clone()
    }
}

/// A consumer that holds a slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscriber {
    /// The number of the slot.
    pub slot: u32,
    /// The consumer's instance id.
    pub consumer: String,
}

/// Creates a slot, and the task that claims and holds it.
pub(crate) fn claim(
    kv: Arc<dyn Kv>,
    prefix: String,
    consumer: String,
    closing: &CancellationToken,
) -> (ClientSlot, impl Future<Output = ()> + Send + 'static) {
    let (tx, number) = watch::channel(None);
    let stop = closing.child_token();
    let slot = ClientSlot {
        number,
        _held: stop.clone().drop_guard(),
    };
    let task = SlotTask {
        kv,
        prefix,
        consumer,
        number: tx,
        lease: new_lease_id(),
        is_granted: false,
        timeout: AdaptiveTimeout::new(REQUEST_TIMEOUT),
    };
    (slot, task.run(stop))
}

/// Reads all slots under a prefix.
pub(crate) async fn subscribers(kv: &dyn Kv, prefix: &str) -> Result<Vec<Subscriber>> {
    let response = kv.range(request::get_prefix(prefix.to_owned())).await?;
    let subscriber = |kv: &catena_client::pb::KeyValue| {
        let view = kv.view();
        Some(Subscriber {
            slot: number(prefix, &view.key)?,
            consumer: String::from_utf8_lossy(&view.value).into_owned(),
        })
    };
    let mut all: Vec<_> = response.kvs.iter().filter_map(subscriber).collect();
    all.sort_by_key(|subscriber| subscriber.slot);
    Ok(all)
}

fn number(prefix: &str, key: &[u8]) -> Option<u32> {
    let key = std::str::from_utf8(key).ok()?;
    key.strip_prefix(prefix)?.parse().ok()
}

struct SlotTask {
    kv: Arc<dyn Kv>,
    prefix: String,
    consumer: String,
    number: watch::Sender<Option<u32>>,
    /// All attempts use this lease, until it is lost.
    lease: i64,
    is_granted: bool,
    timeout: AdaptiveTimeout,
}

impl SlotTask {
    async fn run(mut self, stop: CancellationToken) {
        tokio::select! {
            never = self.keep_slot() => match never {},
            () = stop.cancelled() => {}
        }
        if self.is_granted {
            let revoked = self.timeout.step(self.kv.lease_revoke(self.lease)).await;
            debug!(?revoked, "client slot released");
        }
    }

    async fn keep_slot(&mut self) -> std::convert::Infallible {
        let mut rng = rand::make_rng::<SmallRng>();
        let mut backoff = STORE_BACKOFF;
        loop {
            match self.try_claim().await {
                Ok(Some(number)) => {
                    backoff.reset();
                    self.timeout.finish();
                    self.number.send_replace(Some(number));

                    let ttl = Duration::from_secs(TTL_SECS.unsigned_abs());
                    let keep_alive = KeepAlive::start(self.kv.clone(), self.lease, ttl);
                    let lost = keep_alive.lost().await;
                    debug!(%lost, "client slot lost, claiming another one");
                    self.lease = new_lease_id();
                    self.is_granted = false;
                    self.number.send_replace(None);
                }
                // Another consumer claimed the number first.
                Ok(None) => {}
                Err(error) if error.is_lease_not_found() => self.is_granted = false,
                Err(error) => debug!(%error, "cannot claim a client slot, retrying"),
            }
            sleep(backoff.pause(&mut rng)).await;
        }
    }

    /// Claims the lowest free number. Returns `None` if another consumer claims it at the same
    /// time.
    async fn try_claim(&mut self) -> catena_client::Result<Option<u32>> {
        let slots = request::get_prefix(self.prefix.clone());
        let response = self.timeout.step(self.kv.range(slots)).await?;

        if !self.is_granted {
            let grant = grant_once(&*self.kv, self.lease, TTL_SECS);
            self.timeout.step(grant).await?;
            self.is_granted = true;
        }

        // A write that has timed out may have claimed a number.
        let own = response.kvs.iter().find(|kv| kv.view().lease == self.lease);
        if let Some(number) = own.and_then(|kv| number(&self.prefix, &kv.key())) {
            return Ok(Some(number));
        }

        let kvs = response.kvs.iter();
        let taken: BTreeSet<u32> = kvs
            .filter_map(|kv| number(&self.prefix, &kv.key()))
            .collect();
        let Some(free) = (0..u32::MAX).find(|number| !taken.contains(number)) else {
            return Ok(None);
        };

        let key = format!("{}{free}", self.prefix);
        let put = PutRequest {
            lease: self.lease,
            ..request::put(key.clone(), self.consumer.clone())
        };
        let write = TxnRequest {
            compare: vec![request::absent(key)],
            success: vec![put.op()],
            failure: Vec::new(),
        };

        let written = self.timeout.step(self.kv.txn(write)).await?;
        Ok(written.succeeded.then_some(free))
    }
}
