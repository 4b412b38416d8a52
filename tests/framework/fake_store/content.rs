//! [`Content`]: the keys, their history and the leases, without any faults.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use catena_api::errors;
use catena_client::{
    Result,
    pb::{
        self, KeyValueView,
        compare::{CompareResult, TargetUnion},
        range_request::{SortOrder, SortTarget},
        request_op::Request,
        response_op::Response,
        watch_create_request::FilterType,
    },
};
use tokio::time::Instant;

/// The first id that the store chooses. It differs in hexadecimal, which the keys of locks use.
const FIRST_LEASE: i64 = 0x10;

/// The data of a fake store, or a backup of it.
#[derive(Clone, Debug)]
pub struct Content {
    revision: i64,
    /// Earlier revisions are compacted.
    pub(super) first_revision: i64,
    pub(super) keys: BTreeMap<Bytes, KeyValueView>,
    /// All changes in order. A deletion has the version 0.
    history: Vec<KeyValueView>,
    pub(super) leases: BTreeMap<i64, Lease>,
    /// The number of leases that were ever granted.
    pub(super) granted: i64,
}

#[derive(Clone, Debug)]
pub(super) struct Lease {
    ttl_secs: i64,
    renewed_at: Instant,
}

impl Lease {
    pub(super) fn renew(&mut self) {
        self.renewed_at = Instant::now();
    }

    fn remaining(&self) -> Duration {
        let ttl = Duration::from_secs(self.ttl_secs.unsigned_abs());
        ttl.saturating_sub(self.renewed_at.elapsed())
    }
}

impl Content {
    pub(super) fn empty(revision: i64) -> Self {
        Self {
            revision,
            first_revision: revision,
            keys: BTreeMap::new(),
            history: Vec::new(),
            leases: BTreeMap::new(),
            granted: 0,
        }
    }

    pub(super) fn header(&self) -> pb::ResponseHeader {
        pb::ResponseHeader {
            cluster_id: 1,
            revision: self.revision,
            ..Default::default()
        }
    }

    fn keys_at(&self, revision: i64) -> BTreeMap<Bytes, KeyValueView> {
        let changes = self.history.iter().filter(|kv| kv.mod_revision <= revision);
        let mut keys = BTreeMap::new();
        keys.extend(changes.map(|kv| (kv.key.clone(), kv.clone())));
        keys.retain(|_, kv| kv.version != 0);
        keys
    }

    pub(super) fn range(&self, request: &pb::RangeRequest) -> Result<pb::RangeResponse> {
        let keys = match request.revision {
            0 => &self.keys,
            revision if revision < self.first_revision => return Err(errors::COMPACTED.into()),
            revision if revision > self.revision => return Err(errors::FUTURE_REVISION.into()),
            revision => &self.keys_at(revision),
        };
        let mut found = Vec::from_iter(keys.values());
        found.retain(|kv| covers(&request.key, &request.range_end, &kv.key));

        // As in etcd, the count ignores the filters and the limit.
        let count = found.len() as i64;
        found.retain(|kv| !request.count_only && passes_filters(request, kv));

        match request.sort_target() {
            SortTarget::Key => {}
            SortTarget::Create => found.sort_by_key(|kv| kv.create_revision),
            other => panic!("the fake store cannot sort by {other:?}"),
        }
        if request.sort_order() == SortOrder::Descend {
            found.reverse();
        }

        let more = request.limit > 0 && request.limit < found.len() as i64;
        if more {
            found.truncate(request.limit as usize);
        }

        let encode = |mut kv: KeyValueView| {
            if request.keys_only {
                kv.value.clear();
            }
            kv.encode()
        };
        Ok(pb::RangeResponse {
            header: Some(self.header()),
            kvs: found.into_iter().cloned().map(encode).collect(),
            more,
            count,
        })
    }

    pub(super) fn put(&mut self, request: pb::PutRequest) -> Result<pb::PutResponse> {
        self.check_lease(request.lease)?;
        Ok(self.put_at(self.revision + 1, request))
    }

    fn put_at(&mut self, revision: i64, request: pb::PutRequest) -> pb::PutResponse {
        let has_options = request.prev_kv || request.ignore_value || request.ignore_lease;
        assert!(!has_options, "the fake store does not support {request:?}");

        let kv = self.keys.entry(request.key.clone()).or_default();
        kv.key = request.key;
        kv.value = request.value;
        kv.lease = request.lease;
        kv.mod_revision = revision;
        kv.version += 1;
        if kv.version == 1 {
            kv.create_revision = revision;
        }

        self.history.push(kv.clone());
        self.revision = revision;
        pb::PutResponse {
            header: Some(self.header()),
            prev_kv: None,
        }
    }

    pub(super) fn delete(&mut self, request: &pb::DeleteRangeRequest) -> pb::DeleteRangeResponse {
        self.delete_at(self.revision + 1, request)
    }

    fn delete_at(
        &mut self,
        revision: i64,
        request: &pb::DeleteRangeRequest,
    ) -> pb::DeleteRangeResponse {
        assert!(!request.prev_kv, "the fake store does not support prev_kv");

        let deleted = self.delete_matching(revision, |kv| {
            covers(&request.key, &request.range_end, &kv.key)
        });
        pb::DeleteRangeResponse {
            header: Some(self.header()),
            deleted,
            prev_kvs: Vec::new(),
        }
    }

    /// Returns the number of deleted keys. If there are none, the revision stays the same.
    fn delete_matching(&mut self, revision: i64, matches: impl Fn(&KeyValueView) -> bool) -> i64 {
        let mut deleted = 0;
        for (key, _) in self.keys.extract_if(.., |_, kv| matches(kv)) {
            self.history.push(KeyValueView {
                key,
                mod_revision: revision,
                ..Default::default()
            });
            self.revision = revision;
            deleted += 1;
        }
        deleted
    }

    pub(super) fn txn(&mut self, request: pb::TxnRequest) -> Result<pb::TxnResponse> {
        check_duplicates(&request.success)?;
        check_duplicates(&request.failure)?;

        let succeeded = request.compare.iter().all(|compare| self.holds(compare));
        let ops = if succeeded {
            request.success
        } else {
            request.failure
        };
        // A refused transaction must not have written anything.
        puts(&ops).try_for_each(|put| self.check_lease(put.lease))?;

        let revision = self.revision + 1;
        let responses = ops.into_iter().map(|op| self.execute(revision, op));
        let responses = responses.collect::<Result<_>>()?;
        Ok(pb::TxnResponse {
            header: Some(self.header()),
            succeeded,
            responses,
        })
    }

    fn holds(&self, compare: &pb::Compare) -> bool {
        let holds_for = |kv: &KeyValueView| {
            let order = match compare.target_union {
                Some(TargetUnion::CreateRevision(revision)) => kv.create_revision.cmp(&revision),
                Some(TargetUnion::ModRevision(revision)) => kv.mod_revision.cmp(&revision),
                _ => panic!("the fake store compares only revisions"),
            };
            match compare.result() {
                CompareResult::Equal => order.is_eq(),
                CompareResult::NotEqual => order.is_ne(),
                CompareResult::Less => order.is_lt(),
                CompareResult::Greater => order.is_gt(),
            }
        };

        let mut found: Vec<_> = self.keys.values().collect();
        found.retain(|kv| covers(&compare.key, &compare.range_end, &kv.key));
        if found.is_empty() {
            return holds_for(&KeyValueView::default());
        }
        found.into_iter().all(holds_for)
    }

    fn execute(&mut self, revision: i64, op: pb::RequestOp) -> Result<pb::ResponseOp> {
        let response = match op.request {
            Some(Request::RequestRange(range)) => Response::ResponseRange(self.range(&range)?),
            Some(Request::RequestPut(put)) => Response::ResponsePut(self.put_at(revision, put)),
            Some(Request::RequestDeleteRange(delete)) => {
                Response::ResponseDeleteRange(self.delete_at(revision, &delete))
            }
            Some(Request::RequestTxn(_)) | None => {
                panic!("the fake store cannot nest transactions")
            }
        };
        Ok(pb::ResponseOp {
            response: Some(response),
        })
    }

    fn check_lease(&self, id: i64) -> Result<()> {
        if id != 0 && !self.leases.contains_key(&id) {
            return Err(errors::LEASE_NOT_FOUND.into());
        }
        Ok(())
    }

    pub(super) fn grant(
        &mut self,
        request: pb::LeaseGrantRequest,
    ) -> Result<pb::LeaseGrantResponse> {
        let id = match request.id {
            0 => FIRST_LEASE + self.granted,
            chosen => chosen,
        };
        if self.leases.contains_key(&id) {
            return Err(errors::LEASE_EXISTS.into());
        }

        let lease = Lease {
            ttl_secs: request.ttl,
            renewed_at: Instant::now(),
        };
        self.leases.insert(id, lease);
        self.granted += 1;
        Ok(pb::LeaseGrantResponse {
            header: Some(self.header()),
            id,
            ttl: request.ttl,
            ..Default::default()
        })
    }

    pub(super) fn renew(&mut self, id: i64) -> pb::LeaseKeepAliveResponse {
        let mut ttl = 0;
        if let Some(lease) = self.leases.get_mut(&id) {
            lease.renew();
            ttl = lease.ttl_secs;
        }
        pb::LeaseKeepAliveResponse {
            header: Some(self.header()),
            id,
            ttl,
        }
    }

    pub(super) fn time_to_live(&self, id: i64) -> pb::LeaseTimeToLiveResponse {
        let lease = self.leases.get(&id);
        pb::LeaseTimeToLiveResponse {
            header: Some(self.header()),
            id,
            ttl: lease.map_or(-1, |lease| lease.remaining().as_secs() as i64),
            granted_ttl: lease.map_or(0, |lease| lease.ttl_secs),
            keys: Vec::new(),
        }
    }

    pub(super) fn revoke(&mut self, id: i64) -> Result<pb::LeaseRevokeResponse> {
        self.leases.remove(&id).ok_or(errors::LEASE_NOT_FOUND)?;
        self.delete_matching(self.revision + 1, |kv| kv.lease == id);
        Ok(pb::LeaseRevokeResponse {
            header: Some(self.header()),
        })
    }

    pub(super) fn expire_leases(&mut self) {
        let expired = self
            .leases
            .extract_if(.., |_, lease| lease.remaining().is_zero());
        for (id, _) in Vec::from_iter(expired) {
            self.delete_matching(self.revision + 1, |kv| kv.lease == id);
        }
    }

    /// The events of a watch, from its start revision on.
    pub(super) fn events(&self, watch: &pb::WatchCreateRequest) -> Vec<pb::Event> {
        let start = self
            .history
            .partition_point(|kv| kv.mod_revision < watch.start_revision);

        let mut events = Vec::new();
        for kv in &self.history[start..] {
            let (kind, filter) = match kv.version {
                0 => (pb::EventType::Delete, FilterType::Nodelete),
                _ => (pb::EventType::Put, FilterType::Noput),
            };
            let is_excluded = watch.filters.contains(&filter.into());
            if !is_excluded && covers(&watch.key, &watch.range_end, &kv.key) {
                events.push(pb::Event::new(kind, &kv.encode(), None));
            }
        }
        events
    }

    pub(super) fn rewrite_history(&mut self, key: &str, other: &str) {
        for kv in self.history.iter_mut().filter(|kv| kv.key == key) {
            kv.key = other.to_owned().into();
        }
        self.keys = self.keys_at(self.revision);
    }
}

fn covers(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    match end {
        b"" => key == start,
        b"\0" => key >= start,
        _ => key >= start && key < end,
    }
}

fn passes_filters(request: &pb::RangeRequest, kv: &KeyValueView) -> bool {
    let is_within = |revision, min, max| revision >= min && (max == 0 || revision <= max);
    let is_created_within = is_within(
        kv.create_revision,
        request.min_create_revision,
        request.max_create_revision,
    );
    let is_modified_within = is_within(
        kv.mod_revision,
        request.min_mod_revision,
        request.max_mod_revision,
    );
    is_created_within && is_modified_within
}

fn puts(ops: &[pb::RequestOp]) -> impl Iterator<Item = &pb::PutRequest> {
    ops.iter().filter_map(|op| match &op.request {
        Some(Request::RequestPut(put)) => Some(put),
        _ => None,
    })
}

fn check_duplicates(ops: &[pb::RequestOp]) -> Result<()> {
    let mut seen = BTreeSet::new();
    if puts(ops).any(|put| !seen.insert(&put.key[..])) {
        return Err(errors::DUPLICATE_KEY.into());
    }
    Ok(())
}
