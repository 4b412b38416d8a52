//! The queue behind locks and elections, compatible with etcd's recipes.
//!
//! Each waiter creates a key of the form `{name}/{lease id in hexadecimal}`, attached to its lease,
//! so the key disappears with its owner. The keys' create revisions define the order, and the owner
//! of the first key holds the lock. Each waiter watches only the key before its own, so a release
//! wakes up a single waiter.
//!
//! For example, the lock `jobs` with one holder and two waiters:
//!
//! ```text
//!   key        create revision
//!   jobs/1f    12               holds the lock
//!   jobs/2a    15               watches jobs/1f
//!   jobs/1c    16               watches jobs/2a
//! ```

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_util::task::spawn;
use futures_util::FutureExt;
use tokio::{sync::watch, time::sleep};
use tracing::debug;

use crate::{
    Error, Kv, LeaseState, Result, Watcher,
    pb::{
        EventType, KeyValueView, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
        WatchCreateRequest,
        range_request::{SortOrder, SortTarget},
    },
    request::{self, Operation},
};

/// TTL of the lease that is granted to callers without a lease. It is never renewed. etcd uses the
/// same value.
const UNRENEWED_TTL_SECS: i64 = 60;

/// The pause before the deletion of a key is tried again.
const DELETION_PAUSE: Duration = Duration::from_secs(1);

/// Returns the given lease or, if `lease` is 0, grants a new lease that will not be renewed.
pub(crate) async fn lease_or_new(kv: &dyn Kv, lease: i64) -> Result<i64> {
    if lease != 0 {
        return Ok(lease);
    }
    Ok(kv.lease_grant(request::grant(UNRENEWED_TTL_SECS)).await?.id)
}

/// The common prefix of all keys of a name.
pub(crate) fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

/// The key of a lease.
pub(crate) fn key(prefix: &[u8], lease: i64) -> Bytes {
    // Go formats a negative number as a minus sign and its absolute value.
    let sign = if lease < 0 { "-" } else { "" };
    let suffix = format!("{sign}{:x}", lease.unsigned_abs());
    [prefix, suffix.as_bytes()].concat().into()
}

/// A request for the first key in the queue.
pub(crate) fn first(prefix: &Bytes) -> RangeRequest {
    RangeRequest {
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..request::get_prefix(prefix.clone())
    }
}

/// The first key of a response.
pub(crate) fn first_kv(response: &RangeResponse) -> Option<KeyValueView> {
    response.kvs.first().map(|kv| kv.view())
}

/// The keys of one session that a task in the background is creating or deleting.
///
/// A caller that joins a queue continues with the key of its lease, if that key exists. So it must
/// not join while the key is being deleted. Otherwise the lock that it acquires would be deleted.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingKeys {
    keys: Arc<watch::Sender<Vec<Bytes>>>,
    /// The state of the session's lease. `None` for a caller without a session.
    lease: Option<watch::Receiver<LeaseState>>,
}

/// A key is pending until this is dropped.
struct PendingKey {
    owner: PendingKeys,
    key: Bytes,
}

impl PendingKeys {
    /// The pending keys of a session with this lease.
    pub(crate) fn new(lease: watch::Receiver<LeaseState>) -> Self {
        Self {
            keys: Arc::default(),
            lease: Some(lease),
        }
    }

    /// Waits until the key is not pending.
    pub(crate) async fn wait_for(&self, key: &Bytes) {
        let mut keys = self.keys.subscribe();
        // This cannot fail, because `self` holds the sender.
        let _found = keys.wait_for(|keys| !keys.contains(key)).await;
    }

    fn add(&self, key: Bytes) -> PendingKey {
        self.keys.send_modify(|keys| keys.push(key.clone()));
        PendingKey {
            owner: self.clone(),
            key,
        }
    }

    /// Whether the session renews its lease, so that its keys do not expire.
    fn is_renewed(&self) -> bool {
        let lease = self.lease.as_ref();
        lease.is_some_and(|lease| matches!(*lease.borrow(), LeaseState::Alive { .. }))
    }
}

impl Drop for PendingKey {
    fn drop(&mut self) {
        self.owner.keys.send_modify(|keys| {
            // The same key may be pending several times.
            if let Some(index) = keys.iter().position(|key| *key == self.key) {
                keys.swap_remove(index);
            }
        });
    }
}

/// A key in the queue. Dropping it deletes the key in the background.
pub(crate) struct QueueEntry {
    kv: Arc<dyn Kv>,
    key: Bytes,
    revision: i64,
    pending: PendingKeys,
    detached: bool,
}

impl QueueEntry {
    /// Joins the queue with a transaction that creates the key or, if the key exists, reads it with
    /// its first operation. If the future is dropped, the transaction continues, and a key that it
    /// creates is deleted.
    pub(crate) async fn join(
        kv: &Arc<dyn Kv>,
        key: Bytes,
        txn: TxnRequest,
        pending: &PendingKeys,
    ) -> Result<(Self, TxnResponse)> {
        pending.wait_for(&key).await;
        let joining = pending.add(key.clone());
        let (kv, pending) = (kv.clone(), pending.clone());
        let joined = spawn(async move {
            let response = kv.txn(txn).await?;
            let first_op = response.responses.first();
            let existing = first_op.and_then(|op| first_kv(&request::range_response(op)));

            let header = response.header.unwrap_or_default();
            let entry = Self {
                kv,
                key,
                revision: existing.map_or(header.revision, |kv| kv.create_revision),
                pending,
                // An existing key may belong to another call with the same lease.
                detached: !response.succeeded,
            };
            Ok::<_, Error>((entry, response, joining))
        });

        // The task ends without a result only if the runtime shuts down.
        let (mut entry, response, _joining) = joined.await.unwrap_or(Err(Error::Closed))?;
        entry.detached = false;
        Ok((entry, response))
    }

    pub(crate) fn kv(&self) -> &Arc<dyn Kv> {
        &self.kv
    }

    pub(crate) fn key(&self) -> &Bytes {
        &self.key
    }

    /// The create revision of the key.
    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// Waits until the key is the first in the queue.
    pub(crate) async fn wait(&self, prefix: &Bytes) -> Result<()> {
        let before = RangeRequest {
            limit: 1,
            sort_order: SortOrder::Descend.into(),
            sort_target: SortTarget::Create.into(),
            max_create_revision: self.revision - 1,
            ..request::get_prefix(prefix.clone())
        };

        loop {
            let response = self.kv.range(before.clone()).await?;
            let Some(predecessor) = first_kv(&response) else {
                return Ok(());
            };

            let watch = WatchCreateRequest {
                start_revision: response.header.unwrap_or_default().revision,
                ..request::watch(predecessor.key)
            };
            match wait_until_deleted(&mut self.kv.watch(watch).await?).await {
                // The event may have been compacted. Read again.
                Err(error) if error.is_compacted() => {}
                other => other?,
            }
        }
    }

    /// Deletes the key. If that fails, or if the future is dropped, the key is deleted in the
    /// background.
    pub(crate) async fn leave(mut self) -> Result<()> {
        self.kv.txn(leave_txn(&self.key, self.revision)).await?;
        self.detached = true;
        Ok(())
    }

    /// Keeps the key in the queue when `self` is dropped.
    pub(crate) fn detach(mut self) {
        self.detached = true;
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else {
            // Without a runtime no request can be sent. The key is deleted when its lease expires.
            return;
        };
        if self.detached {
            return;
        }

        let (kv, leave) = (self.kv.clone(), leave_txn(&self.key, self.revision));
        let pending = self.pending.add(self.key.clone());
        // This task has no owner, but ends when the store responds or the session has ended.
        let deletion = async move {
            while let Err(error) = kv.txn(leave.clone()).await {
                if !error.is_transient() || !pending.owner.is_renewed() {
                    debug!(%error, "queue key not deleted, it expires with its lease");
                    break;
                }
                sleep(DELETION_PAUSE).await;
            }
            drop(pending);
        };
        runtime.spawn(deletion.boxed());
    }
}

/// Deletes the key if it was created at `revision`. A key that was created later with the same
/// lease belongs to another call.
fn leave_txn(key: &Bytes, revision: i64) -> TxnRequest {
    TxnRequest {
        compare: vec![request::created_at(key.clone(), revision)],
        success: vec![request::delete(key.clone()).op()],
        failure: Vec::new(),
    }
}

async fn wait_until_deleted(watcher: &mut Watcher) -> Result<(), Error> {
    loop {
        let response = watcher.next().await?;
        if response
            .events
            .iter()
            .any(|event| event.kind() == EventType::Delete)
        {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_match_those_of_etcd() {
        let prefix = prefix(b"jobs");
        assert_eq!(&prefix[..], b"jobs/");
        assert_eq!(
            &key(&prefix, 0x694d_81b5_33b0_7f0a)[..],
            b"jobs/694d81b533b07f0a"
        );
        assert_eq!(&key(&prefix, 1)[..], b"jobs/1");
        assert_eq!(&key(&prefix, -255)[..], b"jobs/-ff");
    }
}
