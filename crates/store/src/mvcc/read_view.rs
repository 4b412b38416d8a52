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
    index::{Key, KeyHistory, KeyIndex, KeyVersion},
    interval::Interval,
    interval_cache::IntervalCache,
    meter::ReadMeter,
    records::RecordStore,
    revision::Revision,
};
use crate::{Error, Fatal, ReadError, lease::Leases};

/// The state that a reader sees, or that a transaction sees between two of its operations.
#[derive(Clone, Copy)]
pub(crate) struct ReadView<'a> {
    pub(crate) index: &'a KeyIndex,
    pub(crate) records: &'a RecordStore,
    pub(crate) leases: &'a Leases,
    /// The revision of `leases`, which lack the changes of a running transaction.
    pub(crate) leases_revision: i64,
    /// Current revision.
    pub(crate) revision: i64,
    pub(crate) compacted: i64,
    /// `None` in a transaction that writes, because its revision is not final.
    pub(crate) cache: Option<&'a IntervalCache>,
    /// Once the meter is exceeded, all loops end early, and the caller must discard the result.
    pub(crate) meter: Option<&'a ReadMeter>,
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
                count: self.count(&interval, at),
                ..Default::default()
            });
        }

        let (mut found, count) = self.find(request, &interval, at, page_limit(request));
        self.sort(request, &mut found)?;

        let more =
            usize::try_from(request.limit).is_ok_and(|limit| limit > 0 && found.len() > limit);
        if more {
            found.truncate(request.limit as usize);
        }

        if let Some(meter) = self.meter.filter(|_| !request.keys_only) {
            meter.expect_records(found.iter().filter(|found| found.kv.is_none()).count());
        }
        let mut kvs = Vec::with_capacity(found.len());
        for found in found.into_iter().take_while(|_| !self.is_stopped()) {
            let kv = self.response_pair(request, found)?;
            self.count_kept(&kv);
            kvs.push(kv);
        }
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

    /// The histories of the keys in an interval, including deleted keys, in ascending order.
    pub(super) fn histories(
        &self,
        interval: &'a Interval,
    ) -> impl Iterator<Item = (&'a Key, &'a KeyHistory)> {
        let histories = self.index.histories(interval);
        histories.take_while(|_| self.visit_key())
    }

    /// The keys of an interval that existed at the revision `at`, in ascending order.
    pub(super) fn live(
        &self,
        interval: &'a Interval,
        at: i64,
    ) -> impl Iterator<Item = (&'a Key, KeyVersion)> {
        self.live_among(self.index.histories(interval), at)
    }

    pub(super) fn live_among(
        &self,
        histories: impl Iterator<Item = (&'a Key, &'a KeyHistory)>,
        at: i64,
    ) -> impl Iterator<Item = (&'a Key, KeyVersion)> {
        histories
            .take_while(|_| self.visit_key())
            .filter_map(move |(key, history)| Some((key, history.live_at(at)?)))
    }

    /// Counts a key. Returns false if the read must stop.
    pub(super) fn visit_key(&self) -> bool {
        self.meter.is_none_or(|meter| meter.visit_keys(1))
    }

    /// Whether the read has exceeded its limit.
    pub(crate) fn is_stopped(&self) -> bool {
        self.meter.is_some_and(ReadMeter::is_exceeded)
    }

    pub(super) fn count_record(&self, record: &[u8]) {
        if let Some(meter) = self.meter {
            meter.count_record(record.len());
        }
    }

    fn count_kept(&self, kv: &KeyValue) {
        if let Some(meter) = self.meter {
            meter.count_kept(kv.as_encoded().len());
        }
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
                if self.is_stopped() {
                    return Ok(());
                }
                let kv = self.record(found.key_version)?;
                self.count_kept(&kv);
                found.kv = Some(kv);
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
        if !request.keys_only {
            return found.kv.map_or_else(|| self.record(found.key_version), Ok);
        }
        let pair = KeyValueView {
            key: Bytes::copy_from_slice(found.key),
            create_revision: found.key_version.create,
            mod_revision: found.key_version.main,
            version: found.key_version.version,
            value: Bytes::new(),
            lease: self.lease(found.key, found.key_version)?,
        };
        Ok(pair.encode())
    }

    /// The lease of a version that is not a tombstone; 0 if it has none. This reads a record only if the key
    /// has had a lease, and the version is outdated or has none.
    pub(super) fn lease(&self, key: &Key, key_version: KeyVersion) -> Result<i64, Fatal> {
        if let Some(history) = self.index.history(key) {
            if !history.has_had_lease() {
                return Ok(0);
            }
            if history.live_at(self.leases_revision) == Some(key_version)
                && let Some(lease) = self.leases.of_key(key)
            {
                return Ok(lease);
            }
        }
        Ok(self.record(key_version)?.view().lease)
    }

    /// The record of a version that is not a tombstone.
    pub(crate) fn record(&self, key_version: KeyVersion) -> Result<KeyValue, Fatal> {
        self.record_at(key_version.revision())
    }

    pub(super) fn record_at(&self, revision: Revision) -> Result<KeyValue, Fatal> {
        let kv = self.records.get(revision)?;
        self.count_record(kv.as_encoded());
        Ok(kv)
    }

    /// The pair of a key at a revision, if the key existed.
    pub(crate) fn get(&self, key: &[u8], at: i64) -> Result<Option<KeyValue>, Fatal> {
        let key_version = self.index.live(key, at);
        key_version
            .map(|key_version| self.record(key_version))
            .transpose()
    }
}

/// The limit, if it can be applied in the order of the keys. Another order needs all keys, except
/// that etcd sorts only the first keys if a request has neither a sort order nor a filter.
fn page_limit(request: &pb::RangeRequest) -> Option<usize> {
    let limit = usize::try_from(request.limit)
        .ok()
        .filter(|limit| *limit > 0)?;
    let is_by_key = request.sort_target() == SortTarget::Key;
    let is_plain = request.sort_order() == SortOrder::None && !has_revision_filters(request);
    (is_by_key || is_plain).then_some(limit)
}

pub(crate) fn has_revision_filters(request: &pb::RangeRequest) -> bool {
    request.max_mod_revision != 0
        || request.min_mod_revision != 0
        || request.max_create_revision != 0
        || request.min_create_revision != 0
}

pub(super) fn passes_filters(request: &pb::RangeRequest, key_version: &KeyVersion) -> bool {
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
