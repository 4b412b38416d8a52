//! Leases: ids with a time to live and attached keys.
//!
//! The state machine does not measure time. The leader decides by its clock when a lease expires,
//! and revokes it through the log.

use std::collections::HashMap;

use bytes::Bytes;
use catena_api::etcd::leasepb;
use imbl::{OrdMap, OrdSet};
use prost::Message;
use tokio::sync::broadcast;

use crate::{Error, Fatal, backend::Bucket, mvcc::Key};

/// Maximum time to live, as in etcd.
const TTL_SECS_MAX: i64 = 9_000_000_000;

/// Number of changes that a [`LeaseFeed`] buffers: those of several large log entries, in less than
/// 1 MB. If its receiver falls further behind, it reads all leases again.
const FEED_CHANGES_MAX: usize = 4096;

/// All leases. A clone is cheap and does not see later changes.
#[derive(Clone, Default)]
pub(crate) struct Leases {
    by_id: OrdMap<i64, Lease>,
    /// The lease of each key that has one.
    by_key: OrdMap<Key, i64>,
}

#[derive(Clone, Debug, Default)]
struct Lease {
    ttl_secs: i64,
    remaining_ttl_secs: i64,
    keys: OrdSet<Key>,
}

/// The lease of each key that has one, as found in the records.
pub(crate) type Attachments = HashMap<Key, i64>;

impl Leases {
    pub(crate) fn contains(&self, id: i64) -> bool {
        self.by_id.contains_key(&id)
    }

    pub(crate) fn count(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn ttl_secs(&self, id: i64) -> Option<i64> {
        self.by_id.get(&id).map(|lease| lease.ttl_secs)
    }

    /// Adds a lease without keys.
    pub(crate) fn grant(&mut self, id: i64, ttl_secs: i64) -> Result<(), Error> {
        if ttl_secs > TTL_SECS_MAX {
            return Err(Error::LeaseTtlTooLarge);
        }
        if self.contains(id) {
            return Err(Error::LeaseExists);
        }
        self.restore(id, ttl_secs, 0);
        Ok(())
    }

    /// Adds a lease as it was stored.
    pub(crate) fn restore(&mut self, id: i64, ttl_secs: i64, remaining_ttl_secs: i64) {
        let keys = OrdSet::new();
        let lease = Lease {
            ttl_secs,
            remaining_ttl_secs,
            keys,
        };
        self.by_id.insert(id, lease);
    }

    /// The attached keys, in ascending order.
    pub(crate) fn keys(&self, id: i64) -> Result<Vec<Key>, Error> {
        let lease = self.by_id.get(&id).ok_or(Error::LeaseNotFound)?;
        Ok(lease.keys.iter().cloned().collect())
    }

    /// The attached keys; `None` if there is no such lease.
    pub(crate) fn key_set(&self, id: i64) -> Option<&OrdSet<Key>> {
        self.by_id.get(&id).map(|lease| &lease.keys)
    }

    /// The attached keys of each lease.
    pub(crate) fn key_sets(&self) -> impl Iterator<Item = &OrdSet<Key>> {
        self.by_id.values().map(|lease| &lease.keys)
    }

    pub(crate) fn remove(&mut self, id: i64) {
        self.by_id.remove(&id);
    }

    /// Stores the remaining time of a lease. Returns false if there is no such lease.
    pub(crate) fn checkpoint(&mut self, id: i64, remaining_ttl_secs: i64) -> bool {
        let Some(lease) = self.by_id.get_mut(&id) else {
            return false;
        };
        lease.remaining_ttl_secs = remaining_ttl_secs;
        true
    }

    /// The lease to which a key is attached.
    pub(crate) fn of_key(&self, key: &Key) -> Option<i64> {
        self.by_key.get(key).copied()
    }

    /// Attaches a key to the lease `id` and detaches it from its previous lease. With `id` 0 it is
    /// only detached.
    pub(crate) fn attach(&mut self, key: &Key, id: i64) {
        let before = self.of_key(key);
        if before.unwrap_or(0) == id {
            return;
        }
        match id {
            0 => self.by_key.remove(key),
            _ => self.by_key.insert(key.clone(), id),
        };

        if let Some(lease) = before.and_then(|before| self.by_id.get_mut(&before)) {
            lease.keys.remove(key);
        }
        if let Some(lease) = self.by_id.get_mut(&id) {
            lease.keys.insert(key.clone());
        }
    }

    pub(crate) fn view(&self, id: i64) -> Option<LeaseView> {
        let lease = self.by_id.get(&id)?;
        let keys = lease.keys.iter().map(|key| Bytes::copy_from_slice(key));
        Some(LeaseView {
            keys: keys.collect(),
            ..lease.view(id)
        })
    }

    pub(crate) fn list(&self) -> Vec<LeaseView> {
        self.by_id
            .iter()
            .map(|(id, lease)| lease.view(*id))
            .collect()
    }

    /// Key and value of the lease's record in the engine.
    pub(crate) fn record(&self, id: i64) -> Option<(Bytes, Bytes)> {
        let lease = self.by_id.get(&id)?;
        let record = leasepb::Lease {
            id,
            ttl: lease.ttl_secs,
            remaining_ttl: lease.remaining_ttl_secs,
        };
        Some((record_key(id), record.encode_to_vec().into()))
    }

    /// The records of all leases, ordered by key.
    pub(crate) fn records(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.by_id.keys().filter_map(|id| self.record(*id))
    }

    /// Adds the lease that a record describes.
    pub(crate) fn restore_record(&mut self, value: &[u8]) -> Result<(), Fatal> {
        let lease = leasepb::Lease::decode(value).map_err(|e| Fatal::record(Bucket::Lease, e))?;
        self.restore(lease.id, lease.ttl, lease.remaining_ttl);
        Ok(())
    }
}

impl Lease {
    fn view(&self, id: i64) -> LeaseView {
        LeaseView {
            id,
            ttl_secs: self.ttl_secs,
            remaining_ttl_secs: self.remaining_ttl_secs,
            keys: Vec::new(),
        }
    }
}

/// The key of the lease's record in the engine.
pub(crate) fn record_key(id: i64) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}

/// A lease as readers see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseView {
    /// The id.
    pub id: i64,
    /// Granted seconds.
    pub ttl_secs: i64,
    /// Remaining seconds at the last checkpoint; 0 if there is none.
    pub remaining_ttl_secs: i64,
    /// Attached keys in ascending order. Empty in lists of leases.
    pub keys: Vec<Bytes>,
}

/// The keys of a lease at one point in time. They share their memory with the store.
#[derive(Clone, Debug, Default)]
pub struct LeaseKeys(pub(crate) OrdSet<Key>);

impl LeaseKeys {
    /// The keys, in ascending order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.0.iter().map(|key| &key[..])
    }
}

/// A change of a lease. The leader updates the deadlines of the leases accordingly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    /// A lease was granted.
    Granted {
        /// The lease.
        id: i64,
        /// Granted seconds.
        ttl_secs: i64,
    },
    /// A lease was revoked.
    Revoked {
        /// The lease.
        id: i64,
    },
    /// The remaining time was stored. 0 clears an earlier checkpoint.
    Checkpointed {
        /// The lease.
        id: i64,
        /// Remaining seconds.
        remaining_ttl_secs: i64,
    },
    /// Changes were missed, or a snapshot replaced the whole state: read
    /// [`Reader::leases`](crate::Reader::leases) again.
    Rescan,
}

/// A feed of lease changes, in the order in which they are applied. Its buffer is bounded: a
/// receiver that falls behind gets [`LeaseChange::Rescan`].
pub struct LeaseFeed {
    changes: broadcast::Receiver<LeaseChange>,
}

/// The sender that every [`LeaseFeed`] subscribes to.
pub(crate) fn change_channel() -> broadcast::Sender<LeaseChange> {
    broadcast::Sender::new(FEED_CHANGES_MAX)
}

impl LeaseFeed {
    pub(crate) fn new(changes: broadcast::Receiver<LeaseChange>) -> Self {
        Self { changes }
    }

    /// Waits for the next change. Returns `None` once the store is dropped. Cancel-safe.
    pub async fn next(&mut self) -> Option<LeaseChange> {
        match self.changes.recv().await {
            Ok(change) => Some(change),
            Err(broadcast::error::RecvError::Lagged(_)) => Some(LeaseChange::Rescan),
            Err(broadcast::error::RecvError::Closed) => None,
        }
    }

    /// The next change, if it is already there.
    pub fn try_next(&mut self) -> Option<LeaseChange> {
        match self.changes.try_recv() {
            Ok(change) => Some(change),
            Err(broadcast::error::TryRecvError::Lagged(_)) => Some(LeaseChange::Rescan),
            Err(_) => None,
        }
    }
}
