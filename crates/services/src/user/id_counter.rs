//! [`IdCounter`]: the ids of users in the store, from the [`Counter`] in the key `last-id`.
//!
//! If somebody deletes that key, a new user would get the id of an old one, and with it that user's
//! orders. So a deleted counter must be told from one that never existed, also after a restart and a
//! compaction. Another key would be deleted with it. The *marker* is therefore a lease without keys, whose
//! id follows from the namespace.
//!
//! | the counter | the marker | a new user |
//! |---|---|---|
//! | is valid | | gets the next id |
//! | is invalid, as while `catena backup recover` raises it | | is refused |
//! | is absent | is absent | gets the id 1 |
//! | is absent | exists | is refused |
//!
//! The id follows a gap if the counter may have forgotten ids, whether it is valid or absent:
//!
//! - The store's revision shows a restore since the counter's last change.
//! - The counter asks for a gap. A member writes that after any other restore, and after
//!   `--force-new-cluster`. An operator can write it too.
//! - The counter is absent, and a member has granted the [`DATA_LOSS_LEASE`] after one of these events.
//! - The counter is below an id that this process has given out, or that a user has. That happens after a
//!   restore of an etcd, a mistaken put, or a put by release 0.6.0, which drops the offset.

use std::{
    cmp::max_by_key,
    sync::atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use catena_api::KeyValueView;
use catena_client::{
    pb::{
        Compare, RangeRequest, TxnRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
    },
    request::{self, Operation},
};
use catena_data::{
    StoreDatabase, murmur2,
    user_ids::{self, Counter},
};
use catena_key_roots::user_ids::DATA_LOSS_LEASE;
use catena_middleware::error::{Error, Result, reasons};
use parking_lot::Mutex;

use super::{
    USER_ALREADY_EXISTS,
    kv_keys::{counter_key, last_read, users_after},
};

/// The upper 32 bits of the marker's id: "user" in ASCII.
const MARKER_TAG: i64 = 0x7573_6572;

/// A hundred years, so the marker needs no renewals.
pub(super) const MARKER_TTL_SECS: i64 = 100 * 365 * 24 * 60 * 60;

#[derive(Debug, Default)]
pub(super) struct IdCounter {
    /// Whether this process has granted the marker since it last found the counter absent.
    is_marked: AtomicBool,
    /// The counter as this process has last written it.
    written: Mutex<KeyValueView>,
}

impl IdCounter {
    /// Takes an id, unless the key `address` exists.
    pub(super) async fn next(&self, store: &StoreDatabase, address: Option<&str>) -> Result<i64> {
        // Ends unless somebody else creates or replaces the counter between the read and the write.
        loop {
            let written = self.written.lock().clone();
            let (found, revision) = self.read(store).await?;
            let after_gap = value_after_gap(store, &found, revision, &written).await?;
            let leaves_gap = after_gap.is_some();
            let value = after_gap.unwrap_or_else(|| found.value.clone());

            if let Some(taken) = increment(store, &found, value, address).await? {
                *self.written.lock() = taken.clone();
                self.mark(store).await?;

                let id = parse(&taken)?.last_id();
                if leaves_gap {
                    tracing::info!(id, "the store may have lost users, so new ids follow a gap");
                }
                return Ok(id);
            }
        }
    }

    /// The counter and the store's revision. A counter that has never existed has only default values.
    async fn read(&self, store: &StoreDatabase) -> Result<(KeyValueView, i64)> {
        let mut has_seen_marker = false;
        loop {
            let found = store.range(request::get(counter_key(store))).await?;
            let revision = found.header.unwrap_or_default().revision;
            if let Some(pair) = found.kvs.first() {
                return Ok((pair.view(), revision));
            }
            if has_seen_marker {
                return Err(refusal(&counter_key(store), "was deleted"));
            }

            self.is_marked.store(false, Ordering::Relaxed);
            if !store.has_lease(marker(store.namespace())).await? {
                return Ok((KeyValueView::default(), revision));
            }
            // Another request may just have created both the counter and the marker.
            has_seen_marker = true;
        }
    }

    /// Grants the marker for a counter that an earlier release has created, or a restore has brought.
    pub(super) async fn mark_existing(&self, store: &StoreDatabase) -> Result<()> {
        if store.range(request::get(counter_key(store))).await?.count > 0 {
            self.mark(store).await?;
        }
        Ok(())
    }

    async fn mark(&self, store: &StoreDatabase) -> Result<()> {
        if !self.is_marked.load(Ordering::Relaxed) {
            store
                .ensure_lease(marker(store.namespace()), MARKER_TTL_SECS)
                .await?;
            self.is_marked.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The counter's new value, if the next id must follow a gap. `found` is the counter at `revision`, and
/// `written` is the counter as this process had written it before.
async fn value_after_gap(
    store: &StoreDatabase,
    found: &KeyValueView,
    revision: i64,
    written: &KeyValueView,
) -> Result<Option<Bytes>> {
    let counter = parse(found)?;
    let own_counter = parse(written)?;

    let was_restored = user_ids::is_from_before_restore(found.mod_revision, revision);
    let has_gone_back = counter.last_id() < own_counter.last_id();
    let mut has_lost_ids = counter.needs_gap || was_restored || has_gone_back;

    if !has_lost_ids && found.version == 0 {
        has_lost_ids = store.has_lease(DATA_LOSS_LEASE).await?;
    }

    // The users are read only after a start, or after somebody has replaced the counter.
    let is_known = written.version > 0
        && found.create_revision == written.create_revision
        && found.value == written.value;
    if !has_lost_ids && !is_known {
        has_lost_ids = has_user_above(store, counter.last_id(), revision).await?;
    }

    let highest = max_by_key(counter, own_counter, |counter| counter.offset);
    Ok(has_lost_ids.then(|| highest.value_after_gap().into()))
}

/// Whether a user with a higher id has existed at this revision.
async fn has_user_above(store: &StoreDatabase, id: i64, revision: i64) -> Result<bool> {
    let later_users = RangeRequest {
        max_create_revision: revision,
        keys_only: true,
        ..users_after(store, id, 1)
    };
    Ok(!store.range(later_users).await?.kvs.is_empty())
}

/// Writes the counter, and returns its new state. `None` if `found` is outdated.
async fn increment(
    store: &StoreDatabase,
    found: &KeyValueView,
    value: Bytes,
    address: Option<&str>,
) -> Result<Option<KeyValueView>> {
    let key = counter_key(store);
    let compare = if found.version > 0 && value == found.value {
        has_only_counted_since(found)
    } else {
        vec![request::modified_at(key.clone(), found.mod_revision)]
    };
    let mut txn = TxnRequest {
        compare,
        success: vec![
            request::put(key.clone(), value).op(),
            request::get(key).op(),
        ],
        failure: Vec::new(),
    };
    if let Some(address) = address {
        txn.compare.push(request::absent(address.to_owned()));
        txn.failure.push(request::get(address.to_owned()).op());
    }

    let response = store.txn(txn).await?;
    match (response.succeeded, last_read(&response)) {
        (true, Some(counter)) => Ok(Some(counter.view())),
        (true, None) => Err(Error::internal("the store has not returned the id")),
        (false, Some(_address)) => Err(Error::of(&USER_ALREADY_EXISTS)),
        (false, None) => Ok(None),
    }
}

/// Other requests may have taken ids, but the counter must have its value, and must not have gone back.
fn has_only_counted_since(found: &KeyValueView) -> Vec<Compare> {
    let has_same_value = Compare {
        target: CompareTarget::Value.into(),
        target_union: Some(TargetUnion::Value(found.value.clone())),
        ..request::absent(found.key.clone())
    };
    let is_not_older = Compare {
        result: CompareResult::Greater.into(),
        ..request::modified_at(found.key.clone(), found.mod_revision - 1)
    };
    vec![has_same_value, is_not_older]
}

pub(super) fn parse(pair: &KeyValueView) -> Result<Counter> {
    let counter = Counter::parse(&pair.value, pair.version);
    counter.ok_or_else(|| {
        let revision = pair.mod_revision;
        let problem = format!(
            "is being recovered, or was set to an invalid value at revision {revision} (write `offset NUMBER` or `gap`)"
        );
        refusal(&String::from_utf8_lossy(&pair.key), &problem)
    })
}

/// The id of the marker.
pub(super) fn marker(namespace: &str) -> i64 {
    (MARKER_TAG << 32) | i64::from(murmur2(namespace.as_bytes()))
}

fn refusal(key: &str, problem: &str) -> Error {
    Error::of(&reasons::UNAVAILABLE).with_message(format!(
        "the store's key {key} {problem}, so a new user could get the id of an old one: run \
         `catena backup recover --undo REVISION`, with the revision from `catena status` or \
         `catena ctl audit --json`, or recover the prefix /users/ from a backup. To go on without a \
         recovery, run `catena etcdctl put {key} gap`"
    ))
}
