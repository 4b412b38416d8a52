//! [`Remote`]: implements [`Kv`] over etcd's gRPC API.
//!
//! All requests go to one member. If that member fails, the client uses the next member
//! ([`endpoints`]). [`call`] decides which requests are retried. Each watch has its own stream
//! ([`watch`]), so a slow watcher blocks neither requests nor other watches and needs no buffer.
//! The streams are spread over several connections, so that no connection runs out of streams
//! ([`member`]). [`credentials`] gets the token that requests carry if the store has users.

mod address;
mod builder;
mod call;
mod connector;
mod credentials;
mod endpoints;
mod member;
mod preface;
mod tls;
mod watch;

use std::{future::Future, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use catena_api::etcd::etcdserverpb::{kv_client::KvClient, lease_client::LeaseClient};
use catena_util::task::spawn;
use futures_util::{StreamExt, stream};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};
use tonic::{Response, Status, client::Grpc, codegen::http::uri::PathAndQuery, transport::Channel};
use tonic_prost::ProstCodec;

pub use self::{builder::RemoteBuilder, call::Retry};
use self::{credentials::Credentials, endpoints::Endpoints, member::Member};
use crate::{
    Kv, Result, Watcher,
    pb::{
        CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
        LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
        LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
        LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, PutRequest, PutResponse, RangeRequest,
        RangeResponse, RequestOp, TxnRequest, TxnResponse, WatchCreateRequest, request_op::Request,
    },
};

/// The largest message, in bytes. The limit is as high as in etcd's own client, which accepts a
/// response of any practical size.
const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// How long the stream of an answered renewal may take to end, before it is cancelled.
const RENEWAL_END_TIMEOUT: Duration = Duration::from_secs(5);

/// Options of a remote store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Timeout of a request, including retries. Default: 10 seconds. A member itself gives up after
    /// 7 seconds, so its more precise error arrives first.
    pub request_timeout: Duration,
    /// Timeout for opening a connection. Default: 2 seconds.
    pub connect_timeout: Duration,
    /// A connection without traffic is pinged after this time. Default: 10 seconds. Members close
    /// connections that are pinged more often than every 5 seconds.
    pub ping_interval: Duration,
    /// A connection is closed if a ping is not answered within this time. Default: 5 seconds.
    pub ping_timeout: Duration,
    /// Whether watches and lease renewals switch to another member when theirs loses its leader
    /// (metadata `hasleader`). Default: true. Reads and writes always wait for the next leader.
    pub require_leader: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            request_timeout: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(2),
            ping_interval: Duration::from_secs(10),
            ping_timeout: Duration::from_secs(5),
            require_leader: true,
        }
    }
}

/// A store reached over gRPC. Clones are cheap and share the connections.
#[derive(Clone, Debug)]
pub struct Remote {
    endpoints: Endpoints,
    options: Options,
    credentials: Credentials,
}

impl Remote {
    /// Creates a client for the members of one cluster, given as `http://host:port`,
    /// `https://host:port`, `host:port` or `unix:///path`. Connections are opened on demand, at
    /// first to a random member. Must be called within a tokio runtime.
    ///
    /// [`builder`](Self::builder) has further options, and describes the endpoints.
    pub fn connect<S: AsRef<str>>(endpoints: &[S], options: Options) -> Result<Self> {
        Self::builder(endpoints).options(options).connect()
    }

    /// Prepares a client with a user or with options of TLS.
    pub fn builder<S: AsRef<str>>(endpoints: &[S]) -> RemoteBuilder {
        RemoteBuilder::new(endpoints)
    }

    /// Sends this authentication token with every request. The token replaces the user set in the
    /// builder, and is never renewed. `Authenticate` in etcd's API returns a token for a name and a
    /// password.
    pub fn with_token(self, token: &str) -> Result<Self> {
        Ok(Self {
            credentials: Credentials::Token(credentials::parse_token(token)?),
            ..self
        })
    }

    /// The name with which the client logs in, if it has a password.
    #[doc(hidden)]
    pub fn user_name(&self) -> Option<&str> {
        self.credentials.user_name()
    }

    /// Sends a request that [`Kv`] does not have, such as one of etcd's Cluster or Maintenance
    /// service. `send` makes a single attempt on the given channel; failover and timeout are the
    /// same as for all requests.
    pub async fn call<Q, A, F>(
        &self,
        retry: Retry,
        request: Q,
        send: impl Fn(Channel, tonic::Request<Q>) -> F + Send + Sync,
    ) -> Result<A>
    where
        Q: Clone + Send + Sync,
        F: Future<Output = Result<Response<A>, Status>> + Send,
    {
        self.call_member(retry, request, |member, request| {
            send(member.requests.clone(), request)
        })
        .await
    }

    async fn call_member<Q, A, F>(
        &self,
        retry: Retry,
        request: Q,
        send: impl Fn(Arc<Member>, tonic::Request<Q>) -> F + Send + Sync,
    ) -> Result<A>
    where
        Q: Clone + Send + Sync,
        F: Future<Output = Result<Response<A>, Status>> + Send,
    {
        let deadline = Instant::now() + self.options.request_timeout;
        let Self {
            endpoints,
            credentials,
            ..
        } = self;
        call::call(endpoints, credentials, deadline, retry, request, send).await
    }
}

fn kv(member: &Member) -> KvClient<Channel> {
    KvClient::new(member.requests.clone())
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

fn lease(member: &Member) -> LeaseClient<Channel> {
    LeaseClient::new(member.leases.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

#[async_trait]
impl Kv for Remote {
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse> {
        self.call_member(Retry::Always, request, |member, request| async move {
            kv(&member).range(request).await
        })
        .await
    }

    async fn put(&self, request: PutRequest) -> Result<PutResponse> {
        self.call_member(Retry::IfUnsent, request, |member, request| async move {
            kv(&member).put(request).await
        })
        .await
    }

    async fn delete_range(&self, request: DeleteRangeRequest) -> Result<DeleteRangeResponse> {
        self.call_member(Retry::IfUnsent, request, |member, request| async move {
            kv(&member).delete_range(request).await
        })
        .await
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse> {
        let retry = if is_read_only(&request) {
            Retry::Always
        } else {
            Retry::IfUnsent
        };
        self.call_member(retry, request, |member, request| async move {
            kv(&member).txn(request).await
        })
        .await
    }

    async fn compact(&self, request: CompactionRequest) -> Result<CompactionResponse> {
        self.call_member(Retry::IfUnsent, request, |member, request| async move {
            kv(&member).compact(request).await
        })
        .await
    }

    async fn lease_grant(&self, request: LeaseGrantRequest) -> Result<LeaseGrantResponse> {
        self.call_member(Retry::IfUnsent, request, |member, request| async move {
            lease(&member).lease_grant(request).await
        })
        .await
    }

    async fn lease_revoke(&self, id: i64) -> Result<LeaseRevokeResponse> {
        let request = LeaseRevokeRequest { id };
        self.call_member(Retry::IfUnsent, request, |member, request| async move {
            lease(&member).lease_revoke(request).await
        })
        .await
    }

    async fn lease_renew(&self, id: i64) -> Result<LeaseKeepAliveResponse> {
        let request = LeaseKeepAliveRequest { id };
        let require_leader = self.options.require_leader;
        self.call_member(Retry::Always, request, |member, request| {
            renew_once(member, request, require_leader)
        })
        .await
    }

    async fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse> {
        self.call_member(Retry::Always, request, |member, request| async move {
            lease(&member).lease_time_to_live(request).await
        })
        .await
    }

    async fn leases(&self) -> Result<LeaseLeasesResponse> {
        let request = LeaseLeasesRequest {};
        self.call_member(Retry::Always, request, |member, request| async move {
            lease(&member).lease_leases(request).await
        })
        .await
    }

    async fn watch(&self, request: WatchCreateRequest) -> Result<Watcher> {
        watch::open(self.clone(), request).await
    }

    async fn call_extension(&self, path: &'static str, retry: Retry, body: Bytes) -> Result<Bytes> {
        self.call(retry, body, |channel, request| async move {
            let mut grpc = Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
            let ready = grpc.ready().await;
            ready.map_err(|error| Status::from_error(error.into()))?;
            let path = PathAndQuery::from_static(path);
            grpc.unary(request, path, ProstCodec::default()).await
        })
        .await
    }
}

/// Renews a lease. etcd's API uses a stream for renewals. Only one request and one response are
/// sent on it, so that a renewal is retried like any other request.
async fn renew_once(
    member: Arc<Member>,
    request: tonic::Request<LeaseKeepAliveRequest>,
    require_leader: bool,
) -> Result<Response<LeaseKeepAliveResponse>, Status> {
    // The stream stays open until the response, because `etcd grpc-proxy` abandons its renewals as
    // soon as the requests end.
    let (_keep_open, closed) = oneshot::channel::<()>();
    let rest = stream::pending().take_until(closed);
    let mut request = request.map(|request| stream::iter([request]).chain(rest));
    if require_leader {
        call::require_leader(&mut request);
    }

    let mut responses = lease(&member).lease_keep_alive(request).await?.into_inner();
    let Some(response) = responses.message().await? else {
        return Err(Status::unavailable("stream ended without a response"));
    };

    // Dropping the stream would cancel the call, which the member's metrics count as a failure.
    spawn(async move { drop(timeout(RENEWAL_END_TIMEOUT, responses.message()).await) });
    Ok(Response::new(response))
}

/// Whether a transaction only reads, so that it can be retried like a read.
fn is_read_only(request: &TxnRequest) -> bool {
    let reads = |op: &RequestOp| match &op.request {
        Some(Request::RequestRange(_)) | None => true,
        Some(Request::RequestTxn(txn)) => is_read_only(txn),
        Some(Request::RequestPut(_) | Request::RequestDeleteRange(_)) => false,
    };
    request.success.iter().all(reads) && request.failure.iter().all(reads)
}
