//! Range requests on the state of one revision.
//!
//! The order of the steps is etcd's: fetch in key order, filter by revisions, sort, apply the
//! limit. Filters, limit and most sort orders need only the index. A record is read only if it is
//! in the response or its value determines the order.

use bytes::Bytes;
use catena_api::{
    KeyValue, KeyValueView,
    etcd::etcdserverpb::{
        self as pb,
        range_request::{SortOrder, SortTarget},
    },
};

use super::{
    index::{Key, KeyIndex, KeyVersion},
    interval::Interval,
    records::RecordStore,
};
use crate::{Error, Fatal, ReadError};

/// The state that a reader sees, or that a transaction sees between two of its operations.
#[derive(Clone, Copy)]
pub(crate) struct ReadView<'a> {
    pub(crate) index: &'a KeyIndex,
    pub(crate) records: &'a RecordStore,
    /// Current revision.
    pub(crate) revision: i64,
    pub(crate) compacted: i64,
}

/// A key in the response with its version and, once it is read, its record.
pub(super) struct FoundKey<'a> {
    pub(super) key: &'a Key,
    pub(super) key_version: KeyVersion,
    pub(super) kv: Option<KeyValue>,
}

impl<'a> ReadView<'a> {
    /// Executes a range request. The response has no header.
    pub(crate) fn range(&self, request: &pb::RangeRequest) -> Result<pb::RangeResponse, ReadError> {
        let at = self.resolve_revision(request.revision)?;
        let interval = Interval::new(&request.key, &request.range_end);
        if request.count_only {
            return Ok(pb::RangeResponse {
                count: self.index.range(&interval, at).count() as i64,
                ..Default::default()
            });
        }

        let (mut found, count) = self.find(&interval, at, fetch_limit(request));
        found.retain(|found| passes_filters(request, &found.key_version));
        self.sort(request, &mut found)?;

        let more =
            usize::try_from(request.limit).is_ok_and(|limit| limit > 0 && found.len() > limit);
        if more {
            found.truncate(request.limit as usize);
        }

        let kvs = found
            .into_iter()
            .map(|found| self.response_pair(request, found))
            .collect::<Result<_, Fatal>>()?;
        Ok(pb::RangeResponse {
            header: None,
            kvs,
            more,
            count,
        })
    }

    /// The revision that a request selects, if it can be read.
    pub(super) fn resolve_revision(&self, revision: i64) -> Result<i64, Error> {
        match revision {
            ..=0 => Ok(self.revision),
            _ if revision > self.revision => Err(Error::FutureRevision),
            _ if revision < self.compacted => Err(Error::Compacted),
            _ => Ok(revision),
        }
    }

    /// The first keys of an interval, and the number of all its keys.
    fn find(
        &self,
        interval: &'a Interval,
        at: i64,
        limit: Option<usize>,
    ) -> (Vec<FoundKey<'a>>, i64) {
        let mut found = Vec::new();
        let mut count = 0;
        for (key, key_version) in self.index.range(interval, at) {
            count += 1;
            if limit.is_none_or(|limit| found.len() < limit) {
                found.push(FoundKey {
                    key,
                    key_version,
                    kv: None,
                });
            }
        }
        (found, count)
    }

    /// Sorts the keys. The sort is stable, so keys with equal sort values stay in key order.
    pub(super) fn sort(
        &self,
        request: &pb::RangeRequest,
        found: &mut [FoundKey<'_>],
    ) -> Result<(), Fatal> {
        let (target, order) = (request.sort_target(), request.sort_order());
        if target == SortTarget::Value {
            for found in found.iter_mut().filter(|found| found.kv.is_none()) {
                found.kv = Some(self.record(found.key_version)?);
            }
        }

        match target {
            SortTarget::Key if order == SortOrder::Descend => found.reverse(),
            SortTarget::Key => {}
            SortTarget::Version => sort_by(found, order, |found| found.key_version.version),
            SortTarget::Create => sort_by(found, order, |found| found.key_version.create),
            SortTarget::Mod => sort_by(found, order, |found| found.key_version.main),
            SortTarget::Value => sort_by(found, order, |found| {
                found.kv.as_ref().map(KeyValue::value).unwrap_or_default()
            }),
        }
        Ok(())
    }

    /// The pair in the form that the response contains.
    pub(super) fn response_pair(
        &self,
        request: &pb::RangeRequest,
        found: FoundKey<'_>,
    ) -> Result<KeyValue, Fatal> {
        // Even `keys_only` needs the record, because the index does not contain the lease.
        let kv = match found.kv {
            Some(kv) => kv,
            None => self.record(found.key_version)?,
        };
        if !request.keys_only {
            return Ok(kv);
        }
        let without_value = KeyValueView {
            value: Bytes::new(),
            ..kv.view()
        };
        Ok(without_value.encode())
    }

    /// The record of a version that is not a tombstone.
    pub(crate) fn record(&self, key_version: KeyVersion) -> Result<KeyValue, Fatal> {
        self.records.get(key_version.revision())
    }

    /// The pair of a key at a revision, if the key existed.
    pub(crate) fn get(&self, key: &[u8], at: i64) -> Result<Option<KeyValue>, Fatal> {
        let key_version = self.index.live(key, at);
        key_version
            .map(|key_version| self.record(key_version))
            .transpose()
    }
}

/// Number of keys to fetch: one more than the limit, which tells whether there are more. Another
/// sort order or a filter needs all keys.
fn fetch_limit(request: &pb::RangeRequest) -> Option<usize> {
    let default_order = request.sort_order() == SortOrder::None
        || (request.sort_target() == SortTarget::Key && request.sort_order() == SortOrder::Ascend);
    match usize::try_from(request.limit) {
        Ok(limit) if limit > 0 && default_order && !has_revision_filters(request) => {
            Some(limit.saturating_add(1))
        }
        _ => None,
    }
}

pub(crate) fn has_revision_filters(request: &pb::RangeRequest) -> bool {
    request.max_mod_revision != 0
        || request.min_mod_revision != 0
        || request.max_create_revision != 0
        || request.min_create_revision != 0
}

fn passes_filters(request: &pb::RangeRequest, key_version: &KeyVersion) -> bool {
    let at_most = |bound: i64, value: i64| bound == 0 || value <= bound;
    let at_least = |bound: i64, value: i64| bound == 0 || value >= bound;
    at_most(request.max_mod_revision, key_version.main)
        && at_least(request.min_mod_revision, key_version.main)
        && at_most(request.max_create_revision, key_version.create)
        && at_least(request.min_create_revision, key_version.create)
}

fn sort_by<K: Ord>(found: &mut [FoundKey<'_>], order: SortOrder, key: impl Fn(&FoundKey<'_>) -> K) {
    match order {
        SortOrder::Descend => found.sort_by_cached_key(|found| std::cmp::Reverse(key(found))),
        SortOrder::None | SortOrder::Ascend => found.sort_by_cached_key(key),
    }
}
