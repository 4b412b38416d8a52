//! [`IdCounter`]: the ids of users in the store.
//!
//! The version of the key `last-id` is the last id. The store increments it with each put, so concurrent
//! writers need no retries.
//!
//! If somebody deletes that key, a new user would get the id of an old one, and with it that user's
//! orders. So a deleted counter must be told from one that never existed, also after a restart and a
//! compaction. Another key would be deleted with it. The *marker* is therefore a lease without keys, whose
//! id follows from the namespace.
//!
//! | the counter | the marker | a new user |
//! |---|---|---|
//! | has an empty value | | gets the next id |
//! | has another value, while `catena backup recover` raises it | | is refused |
//! | is absent | is absent | gets the id 1 |
//! | is absent | exists | is refused |

use std::sync::atomic::{AtomicBool, Ordering};

use catena_client::{
    pb::{
        Compare, KeyValue, TxnRequest,
        compare::{CompareTarget, TargetUnion},
    },
    request::{self, Operation},
};
use catena_data::{StoreDatabase, counter_marker};
use catena_middleware::error::{Error, Result, reasons};

use super::USER_ALREADY_EXISTS;

/// A hundred years, so the marker needs no renewals.
const MARKER_TTL_SECS: i64 = 100 * 365 * 24 * 60 * 60;

#[derive(Debug, Default)]
pub(super) struct IdCounter {
    /// Whether this process has granted the marker since it last found the counter absent.
    is_marked: AtomicBool,
}

/// The outcome of an attempt to take an id.
enum Attempt {
    Taken(i64),
    /// The counter was not as expected. `None` if it is absent.
    Found(Option<KeyValue>),
}

impl IdCounter {
    /// Takes an id, unless the key `address` exists.
    pub(super) async fn next(&self, store: &StoreDatabase, address: Option<&str>) -> Result<i64> {
        let counter = counter_key(store);
        let mut expected = has_empty_value(&counter);
        let mut has_seen_marker = false;

        loop {
            expected = match increment(store, expected, address).await? {
                Attempt::Taken(id) => {
                    self.mark(store).await?;
                    return Ok(id);
                }
                Attempt::Found(Some(found)) if found.value().is_empty() => {
                    has_empty_value(&counter)
                }
                Attempt::Found(None) if !has_seen_marker => {
                    self.is_marked.store(false, Ordering::Relaxed);
                    has_seen_marker = store.has_lease(marker(store)).await?;
                    // Another request may just have created both the counter and the marker.
                    if has_seen_marker {
                        has_empty_value(&counter)
                    } else {
                        request::absent(counter.clone())
                    }
                }
                Attempt::Found(_) => return Err(refusal(store)),
            };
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
            store.ensure_lease(marker(store), MARKER_TTL_SECS).await?;
            self.is_marked.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

async fn increment(
    store: &StoreDatabase,
    expected: Compare,
    address: Option<&str>,
) -> Result<Attempt> {
    let read_counter = || request::get(counter_key(store)).op();
    let mut txn = TxnRequest {
        compare: vec![expected],
        success: vec![request::put(counter_key(store), "").op(), read_counter()],
        failure: Vec::new(),
    };
    if let Some(address) = address {
        txn.compare.push(request::absent(address.to_owned()));
        txn.failure.push(request::get(address.to_owned()).op());
    }
    txn.failure.push(read_counter());

    let mut response = store.txn(txn).await?;
    let has_succeeded = response.succeeded;
    let mut pop_read = || {
        request::range_response(&response.responses.pop()?)
            .kvs
            .pop()
    };
    let counter = pop_read();
    if has_succeeded {
        let counter =
            counter.ok_or_else(|| Error::internal("the store has not returned the id"))?;
        return Ok(Attempt::Taken(counter.view().version));
    }
    if pop_read().is_some() {
        return Err(Error::of(&USER_ALREADY_EXISTS));
    }
    Ok(Attempt::Found(counter))
}

/// A condition on a value also fails if the key is absent.
fn has_empty_value(key: &str) -> Compare {
    Compare {
        target: CompareTarget::Value.into(),
        target_union: Some(TargetUnion::Value("".into())),
        ..request::absent(key.to_owned())
    }
}

fn counter_key(store: &StoreDatabase) -> String {
    format!("/users/v1/{}/last-id", store.namespace())
}

fn marker(store: &StoreDatabase) -> i64 {
    counter_marker(store.namespace())
}

fn refusal(store: &StoreDatabase) -> Error {
    let key = counter_key(store);
    Error::of(&reasons::UNAVAILABLE).with_message(format!(
        "{key} was deleted or overwritten in the store, so a new user could get the id of an old one: \
         run `catena backup recover --undo REVISION`, with the revision from `catena status` or \
         `catena ctl audit`. If old ids do no harm, as in a test system, run \
         `catena etcdctl put {key} ''`"
    ))
}
