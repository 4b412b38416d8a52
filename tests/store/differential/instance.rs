//! One of the two instances and its responses.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, bail};
use catena_api::etcd::etcdserverpb::{
    RangeRequest, RangeResponse, WatchCreateRequest, WatchResponse,
};
use framework::{Client, Cluster, Setup, Target, WatchStream, format_events};
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::{
    generate::STREAMS,
    operation::Operation,
    render::{self, ResponseText},
};

/// Time limit for a watch to read the short history of a run.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval of progress requests. etcd checks for watches that read past events every 100 ms.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(20);

/// A new cluster with one member.
pub(crate) struct Instance {
    pub(crate) client: Client,
    pub(crate) streams: Vec<Stream>,
    // The member runs until this is dropped.
    pub(crate) cluster: Cluster,
}

impl Instance {
    pub(crate) async fn start(target: Target) -> Result<Self> {
        let cluster = Cluster::start(Setup::new(target, 1)).await?;
        let client = cluster.client(0)?;
        let streams = (0..STREAMS).map(|_| Stream::open(&client)).collect();
        Ok(Self {
            client,
            streams,
            cluster,
        })
    }

    /// Executes an operation that does not concern watches.
    pub(crate) async fn response_to(&self, operation: &Operation) -> ResponseText {
        self.execute(operation)
            .await
            .unwrap_or_else(ResponseText::from)
    }

    async fn execute(&self, operation: &Operation) -> Result<ResponseText, Status> {
        let client = &self.client;
        Ok(match operation {
            Operation::Range(request) => {
                let response = client.range(request.clone()).await?;
                ResponseText::new(response.header, render::range(request, &response))
            }
            Operation::RangeStream(request) => {
                let response = self.range_stream(request).await?;
                ResponseText::new(response.header, render::range(request, &response))
            }
            Operation::Put(request) => {
                let response = client.put_with(request.clone()).await?;
                ResponseText::new(
                    response.header,
                    format!("put, before {:?}", response.prev_kv),
                )
            }
            Operation::Delete(request) => {
                let response = client.delete_with(request.clone()).await?;
                let text = format!(
                    "deleted {}, before {:?}",
                    response.deleted, response.prev_kvs
                );
                ResponseText::new(response.header, text)
            }
            Operation::Txn(request) => {
                let response = client.txn(request.clone()).await?;
                ResponseText::new(response.header, render::txn(request, &response))
            }
            Operation::Compact(request) => {
                let response = client.kv().compact(*request).await?.into_inner();
                ResponseText::new(response.header, "compacted")
            }
            Operation::HashKv { revision } => {
                let response = client.hash_kv(*revision).await?;
                let (hash, compacted, at) = (
                    response.hash,
                    response.compact_revision,
                    response.hash_revision,
                );
                ResponseText::new(
                    response.header,
                    format!("hash {hash} of {at}, compacted {compacted}"),
                )
            }
            Operation::Grant { .. }
            | Operation::Revoke { .. }
            | Operation::KeepAlive { .. }
            | Operation::TimeToLive { .. }
            | Operation::Leases => self.execute_lease(operation).await?,
            Operation::Watch { .. } | Operation::Cancel { .. } | Operation::Progress { .. } => {
                return Err(Status::internal("watch operations use their streams"));
            }
        })
    }

    async fn execute_lease(&self, operation: &Operation) -> Result<ResponseText, Status> {
        let client = &self.client;
        Ok(match operation {
            Operation::Grant { ttl, id } => {
                let response = client.grant(*ttl, *id).await?;
                let text = format!(
                    "granted {} for {} {:?}",
                    response.id, response.ttl, response.error
                );
                ResponseText::new(response.header, text)
            }
            Operation::Revoke { id } => {
                ResponseText::new(client.revoke(*id).await?.header, "revoked")
            }
            Operation::KeepAlive { id } => {
                let response = client.keep_alive(*id).await?.unwrap_or_default();
                ResponseText::new(
                    response.header,
                    format!("kept {} for {}", response.id, response.ttl),
                )
            }
            Operation::TimeToLive { id } => {
                let mut response = client.time_to_live(*id).await?;
                // The order of the keys is not specified. Of the remaining time, only whether there
                // is any is compared, because the instances granted the lease at slightly different
                // times.
                response.keys.sort();
                let (left, granted, keys) = (response.ttl > 0, response.granted_ttl, response.keys);
                ResponseText::new(
                    response.header,
                    format!("left {left}, granted {granted}, {keys:?}"),
                )
            }
            _ => {
                // They are sorted by remaining time, which differs slightly between the instances.
                let mut leases = client.leases().await?;
                leases.sort_unstable();
                ResponseText::new(Some(Default::default()), format!("leases {leases:?}"))
            }
        })
    }

    async fn range_stream(&self, request: &RangeRequest) -> Result<RangeResponse, Status> {
        let mut stream = self
            .client
            .kv()
            .range_stream(request.clone())
            .await?
            .into_inner();

        let mut whole = RangeResponse::default();
        while let Some(part) = stream.message().await? {
            let part = part.range_response.unwrap_or_default();
            whole.kvs.extend(part.kvs);
            whole.header = whole.header.or(part.header);
            whole.count += part.count;
            whole.more |= part.more;
        }
        Ok(whole)
    }
}

/// A watch stream with the responses that were received and not yet compared.
pub(crate) struct Stream {
    watch: WatchStream,
    created: Option<WatchResponse>,
    progress: Option<WatchResponse>,
    canceled: BTreeMap<i64, WatchResponse>,
    events: BTreeMap<i64, Vec<String>>,
    last_revision: BTreeMap<i64, i64>,
}

impl Stream {
    fn open(client: &Client) -> Self {
        Self {
            watch: WatchStream::open(client),
            created: None,
            progress: None,
            canceled: BTreeMap::new(),
            events: BTreeMap::new(),
            last_revision: BTreeMap::new(),
        }
    }

    /// Receives the next response and stores it by its kind.
    async fn receive(&mut self) -> Result<()> {
        let response = self.watch.next().await?;
        let id = response.watch_id;
        if response.created {
            self.created = Some(response);
        } else if response.canceled {
            self.canceled.insert(id, response);
        } else if response.events.is_empty() {
            self.progress = Some(response);
        } else {
            self.store_events(id, &response)?;
        }
        Ok(())
    }

    /// Stores events. All events of one revision arrive in one response, or in its fragments, and
    /// revisions increase.
    fn store_events(&mut self, id: i64, response: &WatchResponse) -> Result<()> {
        let revisions = response
            .events
            .iter()
            .map(|event| event.kv().unwrap_or_default().view().mod_revision);
        let revisions: Vec<_> = revisions.collect();
        let before = self.last_revision.get(&id).copied().unwrap_or(i64::MIN);
        if revisions[0] <= before || !revisions.is_sorted() {
            bail!("watch {id}: {revisions:?} after {before}");
        }

        let last = revisions[revisions.len() - 1];
        let last = if response.fragment { last - 1 } else { last };
        self.last_revision.insert(id, last);
        self.events
            .entry(id)
            .or_default()
            .extend(format_events(response));
        Ok(())
    }

    /// Creates a watch and returns the response.
    pub(crate) async fn create(&mut self, request: WatchCreateRequest) -> Result<WatchResponse> {
        use catena_api::etcd::etcdserverpb::watch_request::RequestUnion;
        self.watch
            .send(RequestUnion::CreateRequest(request))
            .await?;
        loop {
            if let Some(created) = self.created.take() {
                self.last_revision.remove(&created.watch_id);
                return Ok(created);
            }
            self.receive().await?;
        }
    }

    /// Requests a cancellation without waiting for it.
    pub(crate) async fn cancel(&self, watch_id: i64) -> Result<()> {
        self.watch.cancel(watch_id).await
    }

    /// Waits until a watch is canceled and returns the response.
    pub(crate) async fn canceled(&mut self, watch_id: i64) -> Result<WatchResponse> {
        loop {
            if let Some(canceled) = self.canceled.remove(&watch_id) {
                return Ok(canceled);
            }
            self.receive().await?;
        }
    }

    /// Requests progress until a response has this revision. A request is ignored while a watch is
    /// reading past events.
    pub(crate) async fn progress(&mut self, revision: i64) -> Result<WatchResponse> {
        let end = Instant::now() + PROGRESS_TIMEOUT;
        while Instant::now() < end {
            self.watch.progress().await?;
            let received = timeout(PROGRESS_INTERVAL, self.receive_progress(revision)).await;
            if let Ok(progress) = received {
                return progress;
            }
        }
        bail!("no progress response for revision {revision} after {PROGRESS_TIMEOUT:?}")
    }

    async fn receive_progress(&mut self, revision: i64) -> Result<WatchResponse> {
        loop {
            self.receive().await?;
            // This may be the response to an earlier request, with an earlier revision.
            if let Some(progress) = self.progress.take()
                && progress
                    .header
                    .is_some_and(|header| header.revision == revision)
            {
                return Ok(progress);
            }
        }
    }

    /// Waits until a watch has received this many events. Returns all received events.
    pub(crate) async fn events(&mut self, watch_id: i64, count: usize) -> Result<Vec<String>> {
        while self.events.get(&watch_id).map_or(0, Vec::len) < count {
            let received = self.receive().await;
            received.with_context(|| {
                format!(
                    "watch {watch_id} has not received {count} events: {:?}",
                    self.events
                )
            })?;
        }
        Ok(self.events.remove(&watch_id).unwrap_or_default())
    }
}
