//! An in-memory store for tests with paused time. It implements only what the chat service uses.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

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
        compare::TargetUnion,
        range_request::{SortOrder, SortTarget},
        request_op::Request,
        response_op::Response,
    },
    watch::{self, WatchSender},
};
use catena_util::task::spawn;
use parking_lot::Mutex;
use tokio::{sync::watch as state, time::Instant};

/// The content of the store. A clone is a backup.
#[derive(Clone, Debug)]
pub(super) struct Content {
    revision: i64,
    keys: BTreeMap<Bytes, KeyValueView>,
    /// The TTL of each lease, and when it expires.
    leases: BTreeMap<i64, (Duration, Instant)>,
    /// All puts, for watches.
    puts: Vec<KeyValueView>,
}

/// The store.
#[derive(Debug)]
pub(super) struct MemoryStore {
    content: Mutex<Content>,
    written: state::Sender<()>,
    /// The number of restores.
    restored: state::Sender<u64>,
}

/// A connection to the store, which can be interrupted.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    store: Arc<MemoryStore>,
    is_up: state::Sender<bool>,
}

impl Content {
    fn header(&self) -> ResponseHeader {
        ResponseHeader {
            revision: self.revision,
            ..ResponseHeader::default()
        }
    }

    fn range(&self, request: &RangeRequest) -> RangeResponse {
        let mut kvs: Vec<_> = self
            .keys
            .values()
            .filter(|kv| covers(&request.key, &request.range_end, &kv.key))
            .filter(|kv| kv.create_revision >= request.min_create_revision)
            .collect();
        if request.sort_order() != SortOrder::None {
            assert_eq!(request.sort_target(), SortTarget::Create);
            kvs.sort_by_key(|kv| kv.create_revision);
        }

        if request.limit > 0 {
            kvs.truncate(usize::try_from(request.limit).unwrap());
        }

        let encode = |kv: &KeyValueView| match request.keys_only {
            true => KeyValueView {
                value: Bytes::new(),
                ..kv.clone()
            }
            .encode(),
            false => kv.encode(),
        };

        RangeResponse {
            header: Some(self.header()),
            kvs: kvs.into_iter().map(encode).collect(),
            ..RangeResponse::default()
        }
    }

    fn holds(&self, compare: &Compare) -> bool {
        let kv = self.keys.get(&compare.key).cloned().unwrap_or_default();
        match compare.target_union {
            Some(TargetUnion::CreateRevision(revision)) => kv.create_revision == revision,
            Some(TargetUnion::ModRevision(revision)) => kv.mod_revision == revision,
            _ => unreachable!("chat compares only these revisions"),
        }
    }

    fn put(&mut self, put: PutRequest, revision: i64) {
        let kv = self.keys.entry(put.key.clone()).or_default();
        kv.key = put.key;
        kv.value = put.value;
        kv.lease = put.lease;
        kv.mod_revision = revision;
        kv.version += 1;
        if kv.version == 1 {
            kv.create_revision = revision;
        }
        self.puts.push(kv.clone());
    }

    fn run(&mut self, op: RequestOp, revision: i64) -> ResponseOp {
        let response = match op.request {
            Some(Request::RequestRange(range)) => Response::ResponseRange(self.range(&range)),
            Some(Request::RequestPut(put)) => {
                self.put(put, revision);
                Response::ResponsePut(PutResponse::default())
            }
            Some(Request::RequestDeleteRange(delete)) => {
                self.keys.remove(&delete.key);
                Response::ResponseDeleteRange(DeleteRangeResponse::default())
            }
            Some(Request::RequestTxn(_)) | None => unreachable!("chat does not nest transactions"),
        };

        ResponseOp {
            response: Some(response),
        }
    }

    /// Deletes expired leases with their keys. All keys of the chat service have a lease.
    fn expire_leases(&mut self) {
        let now = Instant::now();
        self.leases.retain(|_, (_, expires_at)| *expires_at > now);
        let leases = &self.leases;
        self.keys.retain(|_, kv| leases.contains_key(&kv.lease));
    }

    fn grant(&mut self, lease: LeaseGrantRequest) -> Result<LeaseGrantResponse> {
        if self.leases.contains_key(&lease.id) {
            return Err(errors::LEASE_EXISTS.into());
        }
        let ttl = Duration::from_secs(lease.ttl.unsigned_abs());
        self.leases.insert(lease.id, (ttl, Instant::now() + ttl));
        Ok(LeaseGrantResponse::default())
    }

    fn renew(&mut self, lease: i64) {
        if let Some((ttl, expires_at)) = self.leases.get_mut(&lease) {
            *expires_at = Instant::now() + *ttl;
        }
    }

    fn txn(&mut self, request: TxnRequest) -> Result<TxnResponse> {
        let succeeded = request.compare.iter().all(|compare| self.holds(compare));
        let ops = match succeeded {
            true => request.success,
            false => request.failure,
        };

        let has_lease = |op: &RequestOp| match &op.request {
            Some(Request::RequestPut(put)) => self.leases.contains_key(&put.lease),
            _ => true,
        };
        if !ops.iter().all(has_lease) {
            return Err(errors::LEASE_NOT_FOUND.into());
        }

        let writes = |op: &RequestOp| !matches!(op.request, Some(Request::RequestRange(_)));
        let is_write = ops.iter().any(writes);
        let revision = self.revision + 1;
        let responses = ops.into_iter().map(|op| self.run(op, revision)).collect();
        self.revision += i64::from(is_write);
        Ok(TxnResponse {
            header: Some(self.header()),
            succeeded,
            responses,
        })
    }
}

fn covers(key: &Bytes, range_end: &Bytes, found: &Bytes) -> bool {
    match range_end.is_empty() {
        true => found == key,
        false => found >= key && found < range_end,
    }
}

impl MemoryStore {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            content: Mutex::new(Content {
                revision: 1,
                keys: BTreeMap::new(),
                leases: BTreeMap::new(),
                puts: Vec::new(),
            }),
            written: state::channel(()).0,
            restored: state::channel(0).0,
        })
    }

    pub(super) fn connect(self: &Arc<Self>) -> Connection {
        Connection {
            store: self.clone(),
            is_up: state::channel(true).0,
        }
    }

    pub(super) fn backup(&self) -> Content {
        self.content.lock().clone()
    }

    /// Replaces the content. Watches are interrupted, and then continue.
    pub(super) fn restore(&self, backup: Content) {
        *self.content.lock() = backup;
        self.restored.send_modify(|count| *count += 1);
    }

    /// The number of keys whose name contains `part`.
    pub(super) fn count(&self, part: &str) -> usize {
        let mut content = self.content.lock();
        content.expire_leases();
        let names = content.keys.keys().map(|key| String::from_utf8_lossy(key));
        names.filter(|name| name.contains(part)).count()
    }

    /// The number of watches.
    pub(super) fn watches(&self) -> usize {
        self.written.receiver_count()
    }
}

impl Connection {
    pub(super) fn kv(&self) -> Arc<dyn Kv> {
        Arc::new(self.clone())
    }

    /// Interrupts or restores the connection. Watches end when it is interrupted.
    pub(super) fn set_up(&self, is_up: bool) {
        self.is_up.send_replace(is_up);
    }

    fn content<T>(&self, call: impl FnOnce(&mut Content) -> T) -> Result<T> {
        if !*self.is_up.borrow() {
            return Err(Error::Unreachable("interrupted by the test".to_owned()));
        }
        let mut content = self.store.content.lock();
        content.expire_leases();
        Ok(call(&mut content))
    }
}

async fn forward_events(connection: Connection, request: WatchCreateRequest, to: WatchSender) {
    let store = &connection.store;
    let mut written = store.written.subscribe();
    let mut restored = store.restored.subscribe();
    let mut is_up = connection.is_up.subscribe();
    let mut next = request.start_revision;
    loop {
        let (header, puts) = {
            let content = store.content.lock();
            let puts = content.puts.iter();
            let new = puts.filter(|kv| {
                kv.mod_revision >= next && covers(&request.key, &request.range_end, &kv.key)
            });
            (content.header(), new.cloned().collect::<Vec<_>>())
        };

        next = next.max(header.revision + 1);
        if !puts.is_empty() {
            let events = puts.iter();
            let events = events.map(|kv| Event::new(EventType::Put, &kv.encode(), None));
            let events = events.collect();
            if to.send(Ok(WatchResponse { header, events })).await.is_err() {
                return;
            }
        }

        tokio::select! {
            biased;
            () = to.closed() => return,
            _ = is_up.changed() => {
                let _dropped = to.send(Err(Error::Lost("interrupted".to_owned()))).await;
                return;
            }
            _ = restored.changed() => to.resumed(),
            _ = written.changed() => {}
        }
    }
}

#[tonic::async_trait]
impl Kv for Connection {
    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse> {
        // Gives other tasks a turn, as a store over the network does.
        tokio::task::yield_now().await;
        let response = self.content(|content| content.txn(request))??;
        self.store.written.send_replace(());
        Ok(response)
    }

    async fn watch(&self, request: WatchCreateRequest) -> Result<Watcher> {
        let created = self.content(|content| content.header())?;
        let (sender, watcher) = watch::channel(created);
        let request = WatchCreateRequest {
            start_revision: created.revision + 1,
            ..request
        };
        spawn(forward_events(self.clone(), request, sender));
        Ok(watcher)
    }

    async fn range(&self, _request: RangeRequest) -> Result<RangeResponse> {
        unreachable!("chat reads in transactions")
    }

    async fn put(&self, _request: PutRequest) -> Result<PutResponse> {
        unreachable!("chat writes in transactions")
    }

    async fn delete_range(&self, _request: DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        unreachable!("chat deletes in transactions")
    }

    async fn compact(&self, _request: CompactionRequest) -> Result<CompactionResponse> {
        unreachable!("chat does not compact")
    }

    async fn lease_grant(&self, request: LeaseGrantRequest) -> Result<LeaseGrantResponse> {
        self.content(|content| content.grant(request))?
    }

    async fn lease_revoke(&self, _lease: i64) -> Result<LeaseRevokeResponse> {
        unreachable!("chat lets its leases expire")
    }

    async fn lease_renew(&self, lease: i64) -> Result<LeaseKeepAliveResponse> {
        self.content(|content| content.renew(lease))?;
        Ok(LeaseKeepAliveResponse::default())
    }

    async fn lease_time_to_live(
        &self,
        _request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse> {
        unreachable!("chat does not query leases")
    }

    async fn leases(&self) -> Result<LeaseLeasesResponse> {
        unreachable!("chat does not query leases")
    }
}
