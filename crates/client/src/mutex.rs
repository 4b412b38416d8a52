//! A distributed lock, compatible with etcd's recipe.
//!
//! The lock is only valid as long as its lease. A holder that was suspended for longer than the TTL
//! has lost the lock without noticing. If that matters, add [`Lock::held`] to the conditions of the
//! transaction that does the work, or use [`Lock::revision`] as a fencing token.

use std::sync::Arc;

use bytes::Bytes;
use catena_api::{errors, etcd::lockpb::LockResponse};

use crate::{
    Kv, Result, Session,
    pb::{Compare, ResponseHeader, TxnRequest},
    queue::{self, PendingKeys, QueueEntry},
    request::{self, Operation},
};

/// Waits until the lock `name` is free, and acquires it with a lease. This is the operation behind
/// etcd's Lock service. If `lease` is 0, a lease of 60 seconds is granted and not renewed, so the
/// lock is released when that lease expires.
///
/// If the future is dropped, the caller's key is removed from the queue. If it fails before the
/// first response of the store, a key may be left behind until the lease expires. Another call with
/// the same lease continues with that key.
pub async fn lock(kv: &Arc<dyn Kv>, name: &[u8], lease: i64) -> Result<LockResponse> {
    let lease = queue::lease_or_new(kv.as_ref(), lease).await?;
    let lock = acquire(kv, &queue::prefix(name), lease, &PendingKeys::default()).await?;
    let response = LockResponse {
        header: Some(lock.header),
        key: lock.entry.key().clone(),
    };
    lock.entry.detach();
    Ok(response)
}

/// Releases a lock by the key that [`lock`] returned. Succeeds also if the key does not exist.
pub async fn unlock(kv: &dyn Kv, key: Bytes) -> Result<ResponseHeader> {
    let response = kv.delete_range(request::delete(key)).await?;
    Ok(response.header.unwrap_or_default())
}

/// A distributed lock that the owner of a session can acquire.
///
/// It excludes other sessions, but not other tasks with the same session: these share one key, so
/// the first task that releases the lock, or stops waiting for it, does so for all of them.
#[derive(Clone, Debug)]
pub struct Mutex {
    session: Arc<Session>,
    prefix: Bytes,
}

/// An acquired lock. Dropping it releases the lock in the background; [`unlock`](Self::unlock) does
/// so and waits for the result.
pub struct Lock {
    header: ResponseHeader,
    entry: QueueEntry,
}

impl Mutex {
    /// The lock `name`.
    pub fn new(session: Arc<Session>, name: &str) -> Self {
        Self {
            session,
            prefix: queue::prefix(name.as_bytes()),
        }
    }

    /// Waits until the lock is free, and acquires it. If the future is dropped, the caller leaves
    /// the queue.
    pub async fn lock(&self) -> Result<Lock> {
        let (kv, lease) = (self.session.kv(), self.session.lease());
        tokio::select! {
            biased;
            lost = self.session.lost() => Err(lost),
            lock = acquire(kv, &self.prefix, lease, self.session.pending_keys()) => lock,
        }
    }

    /// Acquires the lock if it is free.
    pub async fn try_lock(&self) -> Result<Option<Lock>> {
        let (kv, lease) = (self.session.kv(), self.session.lease());
        let (lock, first) =
            join_queue(kv, &self.prefix, lease, self.session.pending_keys()).await?;
        if first {
            return Ok(Some(lock));
        }
        lock.entry.leave().await?;
        Ok(None)
    }
}

impl Lock {
    /// The header of the response with which the lock was acquired.
    pub fn header(&self) -> &ResponseHeader {
        &self.header
    }

    /// The key that represents the lock.
    pub fn key(&self) -> &Bytes {
        self.entry.key()
    }

    /// A fencing token: it increases with each holder.
    pub fn revision(&self) -> i64 {
        self.entry.revision()
    }

    /// A condition for transactions that is true as long as the lock is held.
    pub fn held(&self) -> Compare {
        request::created_at(self.key().clone(), self.revision())
    }

    /// Releases the lock. After an error, it is released in the background once the store responds.
    pub async fn unlock(self) -> Result<()> {
        self.entry.leave().await
    }
}

impl std::fmt::Debug for Lock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lock")
            .field("key", self.key())
            .field("revision", &self.revision())
            .finish_non_exhaustive()
    }
}

/// Joins the queue, or finds the existing key of the lease. Also returns whether that key is the
/// first in the queue.
async fn join_queue(
    kv: &Arc<dyn Kv>,
    prefix: &Bytes,
    lease: i64,
    pending: &PendingKeys,
) -> Result<(Lock, bool)> {
    let key = queue::key(prefix, lease);
    let put = crate::pb::PutRequest {
        lease,
        ..request::put(key.clone(), "")
    };
    let txn = TxnRequest {
        compare: vec![request::absent(key.clone())],
        success: vec![put.op(), queue::first(prefix).op()],
        failure: vec![request::get(key.clone()).op(), queue::first(prefix).op()],
    };

    let (entry, response) = QueueEntry::join(kv, key, txn, pending).await?;
    let header = response.header.unwrap_or_default();
    let second_op = response.responses.get(1);
    let owner = second_op.and_then(|op| queue::first_kv(&request::range_response(op)));
    let first = owner.is_none_or(|owner| owner.create_revision == entry.revision());
    Ok((Lock { header, entry }, first))
}

async fn acquire(
    kv: &Arc<dyn Kv>,
    prefix: &Bytes,
    lease: i64,
    pending: &PendingKeys,
) -> Result<Lock> {
    let (mut lock, first) = join_queue(kv, prefix, lease, pending).await?;
    if first {
        return Ok(lock);
    }
    lock.entry.wait(prefix).await?;
    // The caller's key may have been deleted with its lease. If it was created again since, another
    // call with the same lease is waiting with it.
    let own = kv.range(request::get(lock.entry.key().clone())).await?;
    if queue::first_kv(&own).is_none_or(|kv| kv.create_revision != lock.entry.revision()) {
        lock.entry.detach();
        return Err(errors::SESSION_EXPIRED.into());
    }
    lock.header = own.header.unwrap_or_default();
    Ok(lock)
}
