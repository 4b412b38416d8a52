//! [`MarkKeys`]: what the store knows about the ids of users in an SQL database.
//!
//! ```text
//! /users/v1/default/last-id                 offset 1041
//! /users/v1/default/last-id/incarnations    5c01e2b7
//! ```
//!
//! The first key is a [`Counter`] with the highest id. The second lists the incarnations of the table whose
//! next ids are known to be free: one for each primary server. It is empty after the last instance has stopped
//! in order, because the counter then has all ids.

use std::sync::Arc;

use catena_api::KeyValueView;
use catena_client::{
    Kv, Result,
    pb::{LeaseTimeToLiveRequest, TxnRequest},
    request::{self, Operation},
    slow_store::grant_once,
};
use catena_data::{
    DatabaseKeys, Incarnation,
    user_ids::{self, Counter},
};
use catena_key_roots::user_ids::{DATA_LOSS_LEASE, counter_key};

use super::{
    NAME,
    id_counter::{MARKER_TTL_SECS, marker},
};

/// More than the primaries of a cluster. The oldest incarnations are dropped.
const INCARNATIONS_MAX: usize = 16;

pub(super) struct MarkKeys {
    kv: Arc<dyn Kv>,
    pub(super) counter_key: String,
    incarnations_key: String,
    marker: i64,
    claims: DatabaseKeys,
}

/// Both keys at one revision.
#[derive(Default)]
pub(super) struct Reading {
    /// The key `last-id`. It has only default values if the key is absent.
    pub(super) pair: KeyValueView,
    /// `None` if that key is invalid, or if the next id must follow a gap.
    pub(super) counter: Option<Counter>,
    pub(super) incarnations: Vec<Incarnation>,
    pub(super) incarnations_revision: i64,
}

/// New values for the keys. A key without one stays as it is.
#[derive(Default)]
pub(super) struct Update {
    pub(super) counter: Option<String>,
    pub(super) incarnations: Option<Vec<Incarnation>>,
}

impl Update {
    pub(super) fn of_counter(value: String) -> Self {
        Self {
            counter: Some(value),
            incarnations: None,
        }
    }
}

impl MarkKeys {
    pub(super) fn new(kv: Arc<dyn Kv>, namespace: &str) -> Self {
        let counter_key = counter_key(namespace);
        Self {
            claims: DatabaseKeys::new(kv.clone(), namespace, NAME),
            kv,
            incarnations_key: format!("{counter_key}/incarnations"),
            counter_key,
            marker: marker(namespace),
        }
    }

    /// A caller that `has_seen_counter` can replace a deleted one without a gap.
    pub(super) async fn read(&self, has_seen_counter: bool) -> Result<Reading> {
        let both_keys = request::get_prefix(self.counter_key.clone());
        let found = self.kv.range(both_keys).await?;
        let revision = found.header.unwrap_or_default().revision;
        let find = |key: &str| {
            let pair = found.kvs.iter().find(|pair| pair.key() == key);
            pair.map(|pair| pair.view()).unwrap_or_default()
        };
        let (pair, list) = (find(&self.counter_key), find(&self.incarnations_key));

        let is_unknown = pair.version == 0 && !has_seen_counter;
        let was_lost = is_unknown && self.may_have_had_counter().await?;
        let was_restored = user_ids::is_from_before_restore(pair.mod_revision, revision);
        let counter = Counter::parse(&pair.value, pair.version);

        let words = String::from_utf8_lossy(&list.value);
        let incarnations = words.split_whitespace().flat_map(str::parse);
        Ok(Reading {
            pair,
            counter: counter.filter(|counter| !counter.needs_gap && !was_lost && !was_restored),
            incarnations: incarnations.collect(),
            incarnations_revision: list.mod_revision,
        })
    }

    /// Returns `false`, and does nothing, if either key has changed since it was read.
    pub(super) async fn write(&self, reading: &Reading, update: Update) -> Result<bool> {
        let mut txn = TxnRequest {
            compare: vec![
                request::modified_at(self.counter_key.clone(), reading.pair.mod_revision),
                request::modified_at(self.incarnations_key.clone(), reading.incarnations_revision),
            ],
            ..TxnRequest::default()
        };
        if let Some(value) = update.counter {
            let put = request::put(self.counter_key.clone(), value);
            txn.success.push(put.op());
        }
        if let Some(incarnations) = update.incarnations {
            let latest = incarnations.iter().take(INCARNATIONS_MAX);
            let value = Vec::from_iter(latest.map(Incarnation::to_string)).join(" ");
            let put = request::put(self.incarnations_key.clone(), value);
            txn.success.push(put.op());
        }
        Ok(self.kv.txn(txn).await?.succeeded)
    }

    /// Empties the list, unless it has changed since it was read, or an instance still serves.
    pub(super) async fn forget_incarnations(&self, reading: &Reading) -> Result<()> {
        let key = &self.incarnations_key;
        let txn = TxnRequest {
            compare: vec![
                request::modified_at(key.clone(), reading.incarnations_revision),
                self.claims.has_no_claims(),
            ],
            success: vec![request::put(key.clone(), "").op()],
            failure: Vec::new(),
        };
        self.kv.txn(txn).await.map(drop)
    }

    /// Grants the marker of `id_counter.rs`, which tells a deleted counter from one that never existed.
    pub(super) async fn grant_marker(&self) -> Result<()> {
        grant_once(&*self.kv, self.marker, MARKER_TTL_SECS).await?;
        Ok(())
    }

    async fn may_have_had_counter(&self) -> Result<bool> {
        let (has_marker, has_lost_data) =
            tokio::try_join!(self.has_lease(self.marker), self.has_lease(DATA_LOSS_LEASE))?;
        Ok(has_marker || has_lost_data)
    }

    async fn has_lease(&self, id: i64) -> Result<bool> {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        Ok(self.kv.lease_time_to_live(request).await?.ttl >= 0)
    }
}
