//! An in-memory store for tests with paused time. It keeps the history of all keys, supports leases
//! and watches, and can be made unavailable.
//!
//! It implements only what the registry uses. While it is unavailable, leases do not expire: in
//! etcd too, a lease starts with its full TTL when a member is back.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use catena_api::errors;
use catena_client::{
    Error, Kv, Result, WatchResponse, Watcher,
    pb::{
        CompactionRequest, CompactionResponse, Compare, DeleteRangeRequest, DeleteRangeResponse,
        Event, EventType, KeyValueView, LeaseGrantRequest, LeaseGrantResponse,
        LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseRevokeResponse, LeaseTimeToLiveRequest,
        LeaseTimeToLiveResponse, PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp,
        ResponseHeader, ResponseOp, TxnRequest, TxnResponse, WatchCreateRequest,
        compare::TargetUnion, request_op::Request, response_op::Response,
    },
    watch::{self, WatchSender},
};
use catena_util::task::spawn;
use parking_lot::Mutex;
use tokio::{
    sync::watch as state,
    time::{Instant, sleep},
};

/// How the store reacts to requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Availability {
    /// It responds.
    Up,
    /// It refuses every connection.
    Refused,
    /// It never responds.
    Hanging,
    /// It refuses only transactions.
    WithoutTxns,
    /// It responds, but a read of several keys takes [`SLOW_READ`].
    Slow,
    /// It executes requests at once, but each answer takes [`DELAY`].
    Delayed,
    /// Only the answers to transactions take [`DELAY`].
    DelayedTxns,
}

const DELAY: Duration = Duration::from_millis(2500);

/// Longer than the first timeout of discovery.
const SLOW_READ: Duration = Duration::from_secs(3);

#[derive(Debug)]
struct Lease {
    ttl: i64,
    until: Instant,
}

#[derive(Debug, Default)]
struct Content {
    /// All writes in order, one revision each. A deletion has no value.
    history: Vec<(Bytes, Option<KeyValueView>)>,
    /// Added to all revisions. Earlier ones are compacted.
    revision_bump: i64,
    leases: BTreeMap<i64, Lease>,
    granted: i64,
    reads: Vec<Read>,
    /// The times of lease grant requests, and of responses to range requests.
    grants: Vec<Instant>,
    responses: Vec<Instant>,
}

/// A range request that the store has served.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) request: RangeRequest,
    pub(super) response: RangeResponse,
}

/// The store.
#[derive(Debug)]
pub(crate) struct FakeStore {
    content: Mutex<Content>,
    availability: state::Sender<Availability>,
    written: state::Sender<()>,
}

impl Content {
    fn revision(&self) -> i64 {
        self.initial_revision() + i64::try_from(self.history.len()).expect("tests make few writes")
    }

    /// The revision before the first write in `history`.
    fn initial_revision(&self) -> i64 {
        1 + self.revision_bump
    }

    /// Fails if the revision of a request is compacted. 0 is the latest.
    fn check_revision(&self, requested: i64) -> Result<()> {
        let revision = self.initial_revision();
        match requested != 0 && requested < revision {
            true => Err(Error::Compacted { revision }),
            false => Ok(()),
        }
    }

    fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader {
            cluster_id: 1,
            revision: self.revision(),
            ..ResponseHeader::default()
        })
    }

    /// The keys that existed at a revision. 0 is the latest.
    fn at(&self, revision: i64) -> BTreeMap<Bytes, KeyValueView> {
        let count = match revision {
            0 => self.history.len(),
            revision => usize::try_from(revision - self.initial_revision())
                .expect("the revision is not compacted"),
        };
        let mut live = BTreeMap::new();
        for (key, kv) in &self.history[..count] {
            match kv {
                Some(kv) => live.insert(key.clone(), kv.clone()),
                None => live.remove(key),
            };
        }
        live
    }

    fn put(&mut self, put: PutRequest) {
        let revision = self.revision() + 1;
        let previous = self.history.iter().rfind(|(key, _)| *key == put.key);
        let previous = previous.and_then(|(_, kv)| kv.clone());
        let kv = KeyValueView {
            key: put.key.clone(),
            value: put.value,
            create_revision: previous
                .as_ref()
                .map_or(revision, |previous| previous.create_revision),
            mod_revision: revision,
            version: previous.map_or(1, |previous| previous.version + 1),
            lease: put.lease,
        };
        self.history.push((put.key, Some(kv)));
    }

    fn delete(&mut self, key: &Bytes) {
        if self.at(0).contains_key(key) {
            self.history.push((key.clone(), None));
        }
    }

    fn range(&self, request: &RangeRequest) -> RangeResponse {
        let live = self.at(request.revision).into_values();
        let found = live.filter(|kv| covers(&request.key, &request.range_end, &kv.key));
        let mut found = Vec::from_iter(found);
        let count = i64::try_from(found.len()).expect("tests make few writes");

        let more = request.limit != 0 && request.limit < count;
        if more {
            found.truncate(usize::try_from(request.limit).expect("limits are positive"));
        }
        if request.keys_only {
            found.iter_mut().for_each(|kv| kv.value.clear());
        }
        RangeResponse {
            header: self.header(),
            count,
            more,
            kvs: found.iter().map(KeyValueView::encode).collect(),
        }
    }

    fn holds(&self, compare: &Compare) -> bool {
        let kv = self.at(0).remove(&compare.key).unwrap_or_default();
        match compare.target_union {
            Some(TargetUnion::CreateRevision(revision)) => kv.create_revision == revision,
            Some(TargetUnion::ModRevision(revision)) => kv.mod_revision == revision,
            _ => unreachable!("the registry compares only these revisions"),
        }
    }

    fn run(&mut self, op: RequestOp) -> ResponseOp {
        let response = match op.request {
            Some(Request::RequestRange(range)) => Response::ResponseRange(self.range(&range)),
            Some(Request::RequestPut(put)) => {
                self.put(put);
                Response::ResponsePut(PutResponse::default())
            }
            Some(Request::RequestDeleteRange(delete)) => {
                self.delete(&delete.key);
                Response::ResponseDeleteRange(DeleteRangeResponse::default())
            }
            Some(Request::RequestTxn(_)) | None => {
                unreachable!("the registry does not nest transactions")
            }
        };

        ResponseOp {
            response: Some(response),
        }
    }

    fn end_lease(&mut self, lease: i64) {
        self.leases.remove(&lease);
        let attached = self.at(0).into_values().filter(|kv| kv.lease == lease);
        for kv in attached.collect::<Vec<_>>() {
            self.delete(&kv.key);
        }
    }

    fn expire(&mut self, now: Instant) {
        let over = self.leases.iter().filter(|(_, lease)| lease.until <= now);
        for lease in over.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.end_lease(lease);
        }
    }
}

fn covers(key: &Bytes, range_end: &Bytes, found: &Bytes) -> bool {
    match &range_end[..] {
        b"" => found == key,
        b"\0" => found >= key,
        _ => found >= key && found < range_end,
    }
}

/// Whether two operations write the same key.
fn has_duplicate_key(ops: &[RequestOp]) -> bool {
    let mut puts = ops.iter().filter_map(|op| match &op.request {
        Some(Request::RequestPut(put)) => Some(&put.key),
        _ => None,
    });
    let mut seen = BTreeSet::new();
    !puts.all(|key| seen.insert(key))
}

impl FakeStore {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            content: Mutex::default(),
            availability: state::channel(Availability::Up).0,
            written: state::channel(()).0,
        })
    }

    pub(super) fn set(&self, availability: Availability) {
        if !matches!(availability, Availability::Refused | Availability::Hanging) {
            for lease in self.content.lock().leases.values_mut() {
                lease.until = Instant::now() + Duration::from_secs(lease.ttl.unsigned_abs());
            }
        }
        self.availability.send_replace(availability);
    }

    /// Replaces the content by that of an empty backup, as `etcdutl snapshot restore` does with
    /// `--bump-revision` and `--mark-compacted`. The store must be unavailable.
    pub(super) fn restore_empty(&self, revision_bump: i64) {
        *self.content.lock() = Content {
            revision_bump,
            ..Content::default()
        };
    }

    /// The times of lease grant requests since a moment.
    pub(super) fn grants_since(&self, moment: Instant) -> Vec<Instant> {
        let content = self.content.lock();
        let grants = content.grants.iter().copied();
        grants.filter(|at| *at >= moment).collect()
    }

    /// The time of the first response since a moment.
    pub(super) fn answered_since(&self, moment: Instant) -> Option<Instant> {
        let content = self.content.lock();
        content.responses.iter().copied().find(|at| *at >= moment)
    }

    /// The number of leases that were ever granted.
    pub(super) fn granted(&self) -> i64 {
        self.content.lock().granted
    }

    /// The reads since the last call.
    pub(super) fn take_reads(&self) -> Vec<Read> {
        std::mem::take(&mut self.content.lock().reads)
    }

    /// Changes the history, as if all writes of `key` had been writes of `other`.
    pub(super) fn rewrite_history(&self, key: &str, other: &'static str) {
        for (written, kv) in &mut self.content.lock().history {
            if let Some(kv) = kv.as_mut().filter(|kv| kv.key == key) {
                *written = other.into();
                kv.key = other.into();
            }
        }
    }

    /// All existing keys.
    pub(super) fn keys(&self) -> Vec<Bytes> {
        self.content.lock().at(0).into_keys().collect()
    }

    async fn call<T>(&self, call: impl FnOnce(&mut Content) -> T) -> Result<T> {
        let availability = *self.availability.borrow();
        match availability {
            Availability::Refused => return Err(Error::Unreachable("refused".to_owned())),
            Availability::Hanging => std::future::pending().await,
            _ => {}
        }
        let response = {
            let mut content = self.content.lock();
            content.expire(Instant::now());
            call(&mut content)
        };
        self.written.send_replace(());

        if availability == Availability::Delayed {
            sleep(DELAY).await;
        }
        Ok(response)
    }
}

/// Sends events from the watch's start revision on, until the store becomes unavailable.
async fn forward_events(store: Arc<FakeStore>, request: WatchCreateRequest, to: WatchSender) {
    let (initial_revision, checked) = {
        let content = store.content.lock();
        let checked = content.check_revision(request.start_revision);
        (content.initial_revision(), checked)
    };
    if let Err(error) = checked {
        // The watcher may have been dropped.
        let _ = to.send(Err(error)).await;
        return;
    }

    let past_writes = request.start_revision - 1 - initial_revision;
    let mut next = usize::try_from(past_writes).unwrap_or_default();
    let (mut written, mut availability) =
        (store.written.subscribe(), store.availability.subscribe());
    loop {
        let (header, writes) = {
            let content = store.content.lock();
            (content.header(), content.history[next..].to_vec())
        };

        let mut events = Vec::new();
        for (key, kv) in writes {
            next += 1;
            if !covers(&request.key, &request.range_end, &key) {
                continue;
            }
            let kind = kv.as_ref().map_or(EventType::Delete, |_| EventType::Put);
            let deleted = KeyValueView {
                key,
                mod_revision: initial_revision
                    + i64::try_from(next).expect("tests make few writes"),
                ..KeyValueView::default()
            };
            events.push(Event::new(kind, &kv.unwrap_or(deleted).encode(), None));
        }

        if !events.is_empty() {
            let header = header.unwrap_or_default();
            if to.send(Ok(WatchResponse { header, events })).await.is_err() {
                return;
            }
        }

        tokio::select! {
            _ = written.changed() => {}
            _ = availability.changed() => {
                // The watcher may have been dropped as well.
                let _ = to.send(Err(Error::Lost("the store is unavailable".to_owned()))).await;
                return;
            }
            () = to.closed() => return,
        }
    }
}

/// The [`Kv`] that the registry uses.
#[derive(Debug)]
pub(crate) struct FakeKv(pub(crate) Arc<FakeStore>);

#[async_trait]
impl Kv for FakeKv {
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse> {
        let is_slow = *self.0.availability.borrow() == Availability::Slow;
        if is_slow && !request.range_end.is_empty() {
            sleep(SLOW_READ).await;
        }
        self.0
            .call(|content| {
                content.responses.push(Instant::now());
                content.check_revision(request.revision)?;
                let response = content.range(&request);
                content.reads.push(Read {
                    request,
                    response: response.clone(),
                });
                Ok(response)
            })
            .await?
    }

    async fn put(&self, request: PutRequest) -> Result<PutResponse> {
        self.0.call(|content| content.put(request)).await?;
        Ok(PutResponse::default())
    }

    async fn delete_range(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        self.0.call(|content| content.delete(&request.key)).await?;
        Ok(DeleteRangeResponse::default())
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse> {
        if has_duplicate_key(&request.success) {
            return Err(errors::DUPLICATE_KEY.into());
        }
        if *self.0.availability.borrow() == Availability::WithoutTxns {
            return Err(Error::Unreachable("refused".to_owned()));
        }

        let response = self
            .0
            .call(|content| {
                let succeeded = request.compare.iter().all(|compare| content.holds(compare));
                let ops = match succeeded {
                    true => request.success,
                    false => request.failure,
                };
                TxnResponse {
                    succeeded,
                    responses: ops.into_iter().map(|op| content.run(op)).collect(),
                    header: content.header(),
                }
            })
            .await;

        if *self.0.availability.borrow() == Availability::DelayedTxns {
            sleep(DELAY).await;
        }
        response
    }

    async fn compact(&self, _request: CompactionRequest) -> Result<CompactionResponse> {
        unreachable!("the registry does not compact")
    }

    async fn lease_grant(&self, request: LeaseGrantRequest) -> Result<LeaseGrantResponse> {
        // Record the request even if it will not be answered.
        self.0.content.lock().grants.push(Instant::now());
        self.0
            .call(|content| {
                if content.leases.contains_key(&request.id) {
                    return Err(errors::LEASE_EXISTS.into());
                }

                content.granted += 1;
                let id = match request.id {
                    0 => content.granted,
                    chosen => chosen,
                };
                let ttl = request.ttl;
                let until = Instant::now() + Duration::from_secs(ttl.unsigned_abs());
                content.leases.insert(id, Lease { ttl, until });
                Ok(LeaseGrantResponse {
                    header: content.header(),
                    id,
                    ttl,
                    ..LeaseGrantResponse::default()
                })
            })
            .await?
    }

    async fn lease_revoke(&self, lease: i64) -> Result<LeaseRevokeResponse> {
        self.0.call(|content| content.end_lease(lease)).await?;
        Ok(LeaseRevokeResponse::default())
    }

    async fn lease_renew(&self, lease: i64) -> Result<LeaseKeepAliveResponse> {
        self.0
            .call(|content| {
                let renewed = content.leases.get_mut(&lease).map_or(0, |found| {
                    found.until = Instant::now() + Duration::from_secs(found.ttl.unsigned_abs());
                    found.ttl
                });
                LeaseKeepAliveResponse {
                    header: content.header(),
                    id: lease,
                    ttl: renewed,
                }
            })
            .await
    }

    async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse> {
        self.0
            .call(|content| {
                let remaining_secs = |lease: &Lease| {
                    let remaining = lease.until.saturating_duration_since(Instant::now());
                    i64::try_from(remaining.as_secs()).expect("tests use short leases")
                };
                LeaseTimeToLiveResponse {
                    header: content.header(),
                    id: request.id,
                    ttl: content.leases.get(&request.id).map_or(-1, remaining_secs),
                    granted_ttl: content.leases.get(&request.id).map_or(0, |lease| lease.ttl),
                    ..LeaseTimeToLiveResponse::default()
                }
            })
            .await
    }

    async fn leases(&self) -> Result<LeaseLeasesResponse> {
        unreachable!("the registry does not list leases")
    }

    async fn watch(&self, request: WatchCreateRequest) -> Result<Watcher> {
        let created = self.0.call(|content| content.header()).await?;
        let created = created.unwrap_or_default();
        let (sender, watcher) = watch::channel(created);
        let start_revision = match request.start_revision {
            0 => created.revision + 1,
            requested => requested,
        };
        let request = WatchCreateRequest {
            start_revision,
            ..request
        };
        spawn(forward_events(self.0.clone(), request, sender));
        Ok(watcher)
    }
}
