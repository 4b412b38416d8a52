//! Reads, writes and watches the registration's keys.

use bytes::Bytes;
use catena_client::{
    Error as StoreError,
    follow::{WatchItem, watch_items},
    pb::{RangeResponse, WatchCreateRequest},
    request,
};
use catena_util::task::{join_all, try_join_all};
use futures_util::{
    StreamExt,
    stream::{BoxStream, SelectAll},
};
use tonic::Code;

use super::task::RegistrationTask;
use crate::{
    Error, Result,
    register::desired_keys::{ConflictingKey, DesiredKeys, KeyState, ObservedKeys},
};

/// The most attempts of a write while other clients change the keys between read and write. After
/// that the task pauses and retries.
const WRITE_ATTEMPTS_MAX: usize = 3;

/// Result of writing the keys, or of finding them already in place.
pub(super) struct WriteResult {
    pub(super) revision: i64,
    pub(super) changed: bool,
    pub(super) watches: KeyWatches,
}

/// Watches on the registration's own keys.
pub(super) type KeyWatches = SelectAll<BoxStream<'static, WatchItem>>;

/// Why a step failed.
pub(super) enum Failure {
    Store(StoreError),
    LeaseLost,
    Conflict(ConflictingKey),
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        if error.is_lease_not_found() {
            return Self::LeaseLost;
        }
        Self::Store(error)
    }
}

impl Failure {
    /// The reply to the owner's command.
    pub(super) fn as_result(&self) -> Result<()> {
        match self {
            Self::Store(error) => Err(Error::Store(error.clone())),
            // The task registers the instance again, including the change.
            Self::LeaseLost | Self::Conflict(_) => Ok(()),
        }
    }
}

impl RegistrationTask {
    /// Attaches the keys to a lease, unless they are already as desired, and watches them from that
    /// revision on.
    pub(super) async fn write_keys(&mut self, lease: i64) -> Result<WriteResult, Failure> {
        let mut watches = self.observe_copies().await?;

        let desired = self.desired_keys(lease);
        let create = desired.create_txn();
        let mut response = self.timeout.step(self.store.kv.txn(create)).await?;
        let mut changed = response.succeeded;
        for _ in 0..WRITE_ATTEMPTS_MAX {
            if response.succeeded {
                break;
            }

            let observed = desired.observed(&response);
            match desired.compare(&observed, &self.own_leases) {
                KeyState::InSync => {
                    response.succeeded = true;
                    break;
                }
                KeyState::Conflict(conflict) if !self.may_take_over => {
                    return Err(Failure::Conflict(conflict));
                }
                KeyState::Conflict(_) | KeyState::OutOfSync => {}
            }

            let replace = desired.replace_txn(&observed, &self.own_leases);
            response = self.timeout.step(self.store.kv.txn(replace)).await?;
            changed = response.succeeded;
        }

        if !response.succeeded {
            return Err(Failure::Store(StoreError::Answer {
                code: Code::Aborted,
                text: "the keys changed during every attempt to write them".to_owned(),
            }));
        }

        self.lease_with_keys = Some(lease);
        self.old_address_keys.clear();

        let revision = response.header.unwrap_or_default().revision;
        watches.extend(self.watch_keys(&desired, revision + 1).await?);
        self.timeout.finish();
        Ok(WriteResult {
            revision,
            changed,
            watches,
        })
    }

    pub(super) async fn watch_keys(
        &self,
        desired: &DesiredKeys,
        from: i64,
    ) -> Result<KeyWatches, Failure> {
        let watch = |key: &Bytes| WatchCreateRequest {
            start_revision: from,
            ..request::watch(key.clone())
        };
        let opening = Vec::from_iter(desired.keys().map(|key| self.open_watch(watch(key))));
        Ok(KeyWatches::from_iter(try_join_all(opening).await?))
    }

    pub(super) async fn open_watch(
        &self,
        request: WatchCreateRequest,
    ) -> catena_client::Result<BoxStream<'static, WatchItem>> {
        let watcher = self.timeout.step(self.store.kv.watch(request)).await?;
        Ok(watch_items(watcher))
    }

    pub(super) fn desired_keys(&self, lease: i64) -> DesiredKeys {
        DesiredKeys::new(
            &self.store.namespace,
            &self.instance,
            (&self.options.layouts, self.entry_kind),
            &self.copies,
            lease,
            &self.own_leases,
            &self.old_address_keys,
        )
    }

    /// Reads the keys from the store. This is not one transaction, because etcd before 3.5.5
    /// crashes when a client cancels a read-only transaction.
    pub(super) async fn read_keys(
        &self,
        desired: &DesiredKeys,
    ) -> catena_client::Result<ObservedKeys> {
        let read = |key: &Bytes| self.store.kv.range(request::get(key.clone()));
        let responses = self
            .timeout
            .step(try_join_all(desired.keys().map(read)))
            .await?;
        let first = |response: &RangeResponse| response.kvs.first().map(|kv| kv.view());
        Ok(responses.iter().map(first).collect())
    }

    /// Revokes the leases of the registration, which deletes the keys. If the last attempts to
    /// register have failed, the keys are still attached to an earlier lease.
    pub(super) async fn revoke_leases(&mut self) -> Result<()> {
        let leases = std::mem::take(&mut self.own_leases);
        let revoke = |lease: i64| self.timeout.step(self.store.kv.lease_revoke(lease));
        for revoked in join_all(leases.into_iter().map(revoke)).await {
            match revoked {
                Err(error) if !error.is_lease_not_found() => return Err(error.into()),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(())
    }
}

/// The next item of the watches. Never completes if there are none.
pub(super) async fn next_item(watches: &mut Option<KeyWatches>) -> WatchItem {
    let Some(watches) = watches else {
        return std::future::pending().await;
    };
    loop {
        match watches.next().await {
            // A progress notification says nothing about the keys.
            Some(WatchItem::Response(response)) if response.is_progress() => {}
            Some(item) => return item,
            None => return WatchItem::Ended(StoreError::Closed),
        }
    }
}
