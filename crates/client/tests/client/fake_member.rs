//! A member with scripted replies.

use std::{
    collections::VecDeque,
    net::{SocketAddr, TcpListener},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use catena_api::etcd::etcdserverpb::{
    kv_server::{Kv, KvServer},
    lease_server::{Lease, LeaseServer},
    watch_server::{Watch, WatchServer},
    *,
};
use catena_util::task::spawn;
use futures_util::{StreamExt, stream::BoxStream};
use parking_lot::Mutex;
use tokio::{runtime::Runtime, sync::mpsc};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap, transport::Server};

/// The reply to a request.
pub(crate) enum Reply {
    Ok,
    Fail(Status),
    Never,
}

/// A step of a watch stream. After the last step the stream stays open.
pub(crate) enum Step {
    Send(WatchResponse),
    Cut(Status),
}

/// A request that the member received.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Received {
    Range,
    Put,
    Renew(i64),
    Watch { start_revision: i64 },
    Progress,
    WatchEnded,
}

/// The replies and the received requests. It survives a restart of the member.
#[derive(Default)]
pub(crate) struct Script {
    /// One reply for each request, then [`Reply::Ok`].
    pub(crate) replies: Mutex<VecDeque<Reply>>,
    /// One script for each watch stream.
    pub(crate) streams: Mutex<VecDeque<Vec<Step>>>,
    /// The received requests, in order.
    pub(crate) received: Mutex<Vec<Received>>,
    /// The number of steps that all streams have taken.
    pub(crate) steps: AtomicUsize,
    /// The metadata of the last request.
    pub(crate) metadata: Mutex<MetadataMap>,
}

/// The most concurrent calls on one connection: the fewest that RFC 9113 recommends.
const STREAMS_MAX: u32 = 100;

/// A running member. It has its own runtime, so dropping it cuts all connections like a crash of
/// the process.
pub(crate) struct Member {
    pub(crate) addr: SocketAddr,
    pub(crate) script: Arc<Script>,
    runtime: Option<Runtime>,
}

impl Member {
    pub(crate) fn start(script: Script) -> Self {
        // Outgoing connections do not have 127.0.0.2, so none can take the port during a restart.
        // macOS has only 127.0.0.1.
        let host = if cfg!(target_os = "linux") { 2 } else { 1 };
        Self::start_at(SocketAddr::from(([127, 0, 0, host], 0)), Arc::new(script))
    }

    pub(crate) fn start_at(addr: SocketAddr, script: Arc<Script>) -> Self {
        let listener = TcpListener::bind(addr).unwrap();
        listener.set_nonblocking(true).unwrap();

        let addr = listener.local_addr().unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();

        let service = Service(script.clone());
        let server = Server::builder()
            .max_concurrent_streams(STREAMS_MAX)
            .add_service(KvServer::new(service.clone()))
            .add_service(LeaseServer::new(service.clone()))
            .add_service(WatchServer::new(service));
        runtime.spawn(async move {
            let listener = tokio::net::TcpListener::from_std(listener).unwrap();
            let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
            server.serve_with_incoming(incoming).await.unwrap();
        });

        Self {
            addr,
            script,
            runtime: Some(runtime),
        }
    }

    pub(crate) fn endpoint(&self) -> String {
        format!("http://{}", self.addr)
    }

    /// Stops the member abruptly and starts it again at the same address.
    pub(crate) fn restart(self) -> Self {
        let (addr, script) = (self.addr, self.script.clone());
        drop(self);
        Self::start_at(addr, script)
    }

    pub(crate) fn received(&self) -> Vec<Received> {
        self.script.received.lock().clone()
    }

    /// Waits until the member has received this request.
    pub(crate) async fn wait_for(&self, received: Received) {
        self.until(|member| member.received().contains(&received))
            .await;
    }

    /// Waits until the member's streams have taken this many steps in total.
    pub(crate) async fn wait_for_steps(&self, steps: usize) {
        self.until(|member| member.script.steps.load(Ordering::Relaxed) >= steps)
            .await;
    }

    async fn until(&self, condition: impl Fn(&Self) -> bool) {
        let met = async {
            while !condition(self) {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        crate::within(met).await;
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let runtime = self.runtime.take().unwrap();
        runtime.shutdown_background();
        // The port is free once the listener's task has ended.
        while std::net::TcpStream::connect(self.addr).is_ok() {
            std::thread::yield_now();
        }
    }
}

/// An address where nothing listens. Only root can listen on this port, while a port that was just
/// free might be taken by another test.
pub(crate) fn dead_endpoint() -> String {
    "http://127.0.0.1:1".to_owned()
}

pub(crate) fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader {
        cluster_id: 1,
        revision,
        ..ResponseHeader::default()
    })
}

#[derive(Clone)]
struct Service(Arc<Script>);

impl Service {
    async fn answer<Q, A: Default>(
        &self,
        received: Received,
        request: Request<Q>,
    ) -> Result<Response<A>, Status> {
        self.0.received.lock().push(received);
        *self.0.metadata.lock() = request.metadata().clone();
        let answer = self.0.replies.lock().pop_front();
        match answer.unwrap_or(Reply::Ok) {
            Reply::Ok => Ok(Response::new(A::default())),
            Reply::Fail(status) => Err(status),
            Reply::Never => std::future::pending().await,
        }
    }
}

fn unscripted<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("no test sends this request"))
}

#[tonic::async_trait]
impl Kv for Service {
    type RangeStreamStream = BoxStream<'static, Result<RangeStreamResponse, Status>>;

    async fn range(&self, r: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        self.answer(Received::Range, r).await
    }

    async fn put(&self, r: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        self.answer(Received::Put, r).await
    }

    async fn range_stream(
        &self,
        _: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        unscripted()
    }

    async fn delete_range(
        &self,
        _: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        unscripted()
    }

    async fn txn(&self, _: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        unscripted()
    }

    async fn compact(
        &self,
        _: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        unscripted()
    }
}

#[tonic::async_trait]
impl Lease for Service {
    type LeaseKeepAliveStream = BoxStream<'static, Result<LeaseKeepAliveResponse, Status>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let (metadata, _, mut renewals) = request.into_parts();
        let Some(renewal) = renewals.message().await? else {
            return Ok(Response::new(futures_util::stream::empty().boxed()));
        };
        let mut request = Request::new(());
        *request.metadata_mut() = metadata;
        let mut answer: LeaseKeepAliveResponse = self
            .answer(Received::Renew(renewal.id), request)
            .await?
            .into_inner();
        (answer.id, answer.ttl) = (renewal.id, 10);

        // Like `etcd grpc-proxy`, this member does not answer once the requests have ended.
        let next = tokio::time::timeout(std::time::Duration::from_millis(20), renewals.message());
        if next.await.is_ok() {
            return Ok(Response::new(futures_util::stream::empty().boxed()));
        }
        Ok(Response::new(
            futures_util::stream::iter([Ok(answer)]).boxed(),
        ))
    }

    async fn lease_grant(
        &self,
        _: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        unscripted()
    }

    async fn lease_revoke(
        &self,
        _: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        unscripted()
    }

    async fn lease_time_to_live(
        &self,
        _: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        unscripted()
    }

    async fn lease_leases(
        &self,
        _: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        unscripted()
    }
}

#[tonic::async_trait]
impl Watch for Service {
    type WatchStream = BoxStream<'static, Result<WatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        *self.0.metadata.lock() = request.metadata().clone();
        let mut requests = request.into_inner();
        let script = self.0.clone();
        let (tx, rx) = mpsc::channel(1);
        spawn(async move {
            let steps = async {
                while let Ok(Some(request)) = requests.message().await {
                    match request.request_union.unwrap() {
                        watch_request::RequestUnion::CreateRequest(create) => {
                            script.received.lock().push(Received::Watch {
                                start_revision: create.start_revision,
                            });

                            let steps = script.streams.lock().pop_front().unwrap_or_default();
                            for step in steps {
                                let item = match step {
                                    Step::Send(response) => Ok(response),
                                    Step::Cut(status) => Err(status),
                                };
                                let cut = item.is_err();
                                if tx.send(item).await.is_err() || cut {
                                    return;
                                }
                                script.steps.fetch_add(1, Ordering::Relaxed);
                            }
                        }
                        watch_request::RequestUnion::ProgressRequest(_) => {
                            script.received.lock().push(Received::Progress);
                        }
                        watch_request::RequestUnion::CancelRequest(_) => {}
                    }
                }
            };

            tokio::select! {
                () = steps => {}
                () = tx.closed() => {}
            }
            script.received.lock().push(Received::WatchEnded);
        });
        Ok(Response::new(
            tokio_stream::wrappers::ReceiverStream::new(rx).boxed(),
        ))
    }
}
