//! In-process access to a member: calls the gRPC handlers directly, without a connection.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use async_trait::async_trait;
use bytes::Bytes;
use catena_api::etcd::etcdserverpb::{self as pb, watch_request::RequestUnion};
use catena_client::{
    Error, Kv, Result, Retry, WatchResponse, WatchSender, Watcher, actor::Actor, watch,
};
use catena_runtime::Task;
use catena_store::Operation;
use catena_telemetry::panic::abort_on_panic;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use crate::{
    auth::Caller,
    clients::Client,
    server::Server,
    v3rpc::{kv::KvService, lease::LeaseService, watch::ServerWatchStream},
};

/// Capacity of a watch's queue of progress requests. If it is full, further requests are dropped:
/// they would have no effect before the queued ones are answered.
const REQUEST_QUEUE_LEN: usize = 2;

/// Implements [`Kv`] within the process of the member.
pub(crate) struct EmbeddedKv {
    server: Arc<Server>,
    caller: Caller,
    kv: KvService,
    lease: LeaseService,
    watches: Arc<WatchTasks>,
}

/// The tasks that forward watch responses. A task removes itself when its watcher is dropped.
#[derive(Default)]
struct WatchTasks {
    next: AtomicU64,
    tasks: Mutex<HashMap<u64, Task>>,
}

impl EmbeddedKv {
    /// Access with all rights. Code in the process of a member can read its files anyway.
    pub(crate) fn new(server: Arc<Server>) -> Self {
        Self::for_caller(server, Caller::MEMBER)
    }

    /// Access with the rights of a client.
    pub(crate) fn for_caller(server: Arc<Server>, caller: Caller) -> Self {
        Self {
            caller,
            kv: KvService(server.clone()),
            lease: LeaseService(server.clone()),
            watches: Arc::default(),
            server,
        }
    }

    /// The caller, with the client that the current task of a service works for.
    fn writer(&self) -> Caller {
        let mut caller = self.caller.clone();
        caller.actor = caller.actor.or_else(Actor::current);
        caller
    }

    /// The client whose traffic these calls are. A lock or an election of a remote client is
    /// counted at its connection instead.
    fn counted_client(&self) -> Option<&Arc<Client>> {
        let is_in_process = self.caller.client.is_none();
        is_in_process.then_some(&self.server.clients.in_process)
    }

    fn count_request(&self, request: &impl Message) {
        if let Some(client) = self.counted_client() {
            client.count_requests(1, request.encoded_len());
        }
    }

    /// Runs a handler, and counts its response.
    async fn respond<T: Message>(
        &self,
        handler: impl Future<Output = std::result::Result<T, Status>>,
    ) -> Result<T> {
        let response = run_handler(handler).await?;
        if let Some(client) = self.counted_client() {
            client.count_response(response.encoded_len());
        }
        Ok(response)
    }
}

/// Runs a handler for a caller in this process. A panic in it ends the process instead of being
/// passed to the caller, since the store would continue with inconsistent state.
async fn run_handler<T>(
    handler: impl Future<Output = std::result::Result<T, Status>>,
) -> Result<T> {
    abort_on_panic(handler).await.map_err(Error::from)
}

#[async_trait]
impl Kv for EmbeddedKv {
    async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        self.count_request(&request);
        self.respond(self.kv.range(&self.caller, request)).await
    }

    async fn put(&self, request: pb::PutRequest) -> Result<pb::PutResponse> {
        self.count_request(&request);
        self.respond(self.kv.put(&self.writer(), request)).await
    }

    async fn delete_range(
        &self,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse> {
        self.count_request(&request);
        self.respond(self.kv.delete_range(&self.writer(), request))
            .await
    }

    async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse> {
        self.count_request(&request);
        self.respond(self.kv.txn(&self.writer(), request)).await
    }

    async fn compact(&self, request: pb::CompactionRequest) -> Result<pb::CompactionResponse> {
        self.count_request(&request);
        self.respond(self.kv.compact(&self.writer(), request)).await
    }

    async fn lease_grant(&self, request: pb::LeaseGrantRequest) -> Result<pb::LeaseGrantResponse> {
        self.count_request(&request);
        self.respond(self.lease.lease_grant(&self.caller, request))
            .await
    }

    async fn lease_revoke(&self, lease: i64) -> Result<pb::LeaseRevokeResponse> {
        let request = pb::LeaseRevokeRequest { id: lease };
        self.count_request(&request);
        self.respond(self.lease.lease_revoke(&self.writer(), request))
            .await
    }

    async fn lease_renew(&self, lease: i64) -> Result<pb::LeaseKeepAliveResponse> {
        self.count_request(&pb::LeaseKeepAliveRequest { id: lease });
        run_handler(
            self.server
                .authorize(&self.caller, Operation::RenewLease(lease)),
        )
        .await?;
        let header = self.server.header(self.server.reader.revision());
        let ttls = abort_on_panic(self.server.renew_leases(&[lease])).await?;
        self.server.note_lease_holder(&self.caller, &[lease]);
        Ok(pb::LeaseKeepAliveResponse {
            header: Some(header),
            id: lease,
            ttl: ttls.first().copied().unwrap_or_default(),
        })
    }

    async fn lease_time_to_live(
        &self,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse> {
        self.count_request(&request);
        self.respond(self.lease.lease_time_to_live(&self.caller, request))
            .await
    }

    async fn leases(&self) -> Result<pb::LeaseLeasesResponse> {
        let request = pb::LeaseLeasesRequest {};
        self.count_request(&request);
        self.respond(self.lease.lease_leases(&self.caller, request))
            .await
    }

    async fn watch(&self, request: pb::WatchCreateRequest) -> Result<Watcher> {
        self.count_request(&request);
        let (progress_requests, received) = mpsc::channel(REQUEST_QUEUE_LEN);
        let create = pb::WatchCreateRequest {
            fragment: false,
            ..request
        };

        // The create request comes from a separate stream and is handled first, so that a progress
        // request never precedes it.
        let first = stream::iter([Ok(watch_request(RequestUnion::CreateRequest(create)))]);
        let progress = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
        let received =
            ReceiverStream::new(received).map(move |()| Ok(watch_request(progress.clone())));
        let mut stream = ServerWatchStream::new(
            self.server.clone(),
            self.caller.clone(),
            first.chain(received).boxed(),
        );

        let created = abort_on_panic(next_response(&mut stream)).await?;
        if created.canceled {
            return Err(cancel_error(&created));
        }

        let (sender, watcher) = watch::channel(created.header.unwrap_or_default());
        self.watches.spawn(
            &self.server,
            WatchForwarder {
                stream,
                progress_requests,
                sender,
                client: self.counted_client().cloned(),
            },
        );
        Ok(watcher)
    }

    async fn call_extension(&self, path: &'static str, _: Retry, body: Bytes) -> Result<Bytes> {
        run_handler(self.server.call_audit(&self.caller, path, &body)).await
    }
}

impl WatchTasks {
    fn spawn(self: &Arc<Self>, server: &Server, forwarder: WatchForwarder) {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let owner = Arc::downgrade(self);
        // Locked until the task is in the map, so that the task cannot try to remove itself before.
        let mut tasks = self.tasks.lock();
        let task = server.runtime.tasks.spawn(
            "embedded-watch",
            Box::pin(async move {
                forwarder.run().await;
                if let Some(owner) = owner.upgrade() {
                    owner.tasks.lock().remove(&number);
                }
            }),
        );
        tasks.insert(number, task);
    }
}

/// Forwards the responses of one watch to its watcher.
struct WatchForwarder {
    stream: ServerWatchStream,
    /// Carries no messages, because even an empty channel has room for 32 of them.
    progress_requests: mpsc::Sender<()>,
    sender: WatchSender,
    client: Option<Arc<Client>>,
}

impl WatchForwarder {
    async fn run(mut self) {
        loop {
            let response = tokio::select! {
                biased;
                () = self.sender.closed() => return,
                () = self.sender.progress_requested() => {
                    // If the queue is full, it already contains a progress request.
                    let _full = self.progress_requests.try_send(());
                    continue;
                }
                response = next_response(&mut self.stream) => response,
            };

            let response = response.and_then(|response| {
                if response.canceled {
                    return Err(cancel_error(&response));
                }
                if let Some(client) = &self.client {
                    client.count_response(response.encoded_len());
                }
                Ok(WatchResponse {
                    header: response.header.unwrap_or_default(),
                    events: response.events,
                })
            });

            let ended = response.is_err();
            if self.sender.send(response).await.is_err() || ended {
                return;
            }
        }
    }
}

async fn next_response(stream: &mut ServerWatchStream) -> Result<pb::WatchResponse> {
    match stream.next().await {
        Some(response) => response.map_err(Error::from),
        None => Err(Error::Closed),
    }
}

fn watch_request(union: RequestUnion) -> pb::WatchRequest {
    pb::WatchRequest {
        request_union: Some(union),
    }
}

/// The reason why the store canceled a watch.
fn cancel_error(response: &pb::WatchResponse) -> Error {
    if response.compact_revision > 0 {
        return Error::Compacted {
            revision: response.compact_revision,
        };
    }
    if response.cancel_reason.is_empty() {
        return Error::Answer {
            code: Code::Cancelled,
            text: "watch canceled".to_owned(),
        };
    }
    Error::from_cancel_reason(&response.cancel_reason)
}
