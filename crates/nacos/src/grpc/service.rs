//! The two gRPC methods, and the handler of each type of request.

use std::{
    convert::Infallible,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll},
    time::Duration,
};

use catena_app::{
    Access, App, ConnectionLimits, Service,
    auth::{RequestHosts, TOKEN_EXPIRED},
    module::verified_author,
};
use catena_config::center::VerifiedAuthor;
use catena_middleware::{
    error::Error,
    fixed_route::{FixedRoute, REQUEST_TIMEOUT},
    observe::Peer,
};
use catena_util::{now_ms, task::spawn};
use futures_util::{StreamExt, future::BoxFuture, stream};
use http::{Extensions, Method};
use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    server::{Grpc, NamedService},
};
use tower::service_fn;

use super::{
    config,
    connection::{self, Connection, EndedBy, Outbox},
    naming,
    payload::{Fields, Payload, PayloadCodec},
    state::{CONNECTIONS_MAX, State},
};
use crate::{
    access::{Guard, Rights},
    config::Nacos,
    error::Result,
    naming::Naming,
};

const CALL_PATH: &str = "/Request/request";
const STREAM_PATH: &str = "/BiRequestStream/requestBiStream";

/// The largest request. It has room for the largest document, also with many escapes.
const REQUEST_BYTES_MAX: usize = 4 << 20;

/// The largest message on a stream, which has only labels and acknowledgements.
const STREAM_MESSAGE_BYTES_MAX: usize = 64 << 10;

/// The most pushes that wait for a client. Further ones are created when there is room.
const PUSHES_MAX: usize = 2;

/// How often a request looks for the stream of its connection, and the pause in between. Some clients
/// do not wait until their stream is set up.
const SETUP_ATTEMPTS: usize = 20;
const SETUP_PAUSE: Duration = Duration::from_millis(50);

/// Nacos' codes for a connection without a stream, after which a client connects again, and for an
/// unknown type of request.
const UNKNOWN_CONNECTION: u16 = 301;
const UNKNOWN_REQUEST: u16 = 302;

/// The requests that some clients repeat only on a new connection.
const SENT_ONCE: [&str; 3] = [
    "InstanceRequest",
    "BatchInstanceRequest",
    "SubscribeServiceRequest",
];

/// The message in the log for a request that has failed.
const FAILED: &str = "a request of a Nacos client has failed";

/// The gRPC service, without an address.
pub(crate) fn service(
    app: &App,
    documents: Nacos,
    naming: Naming,
    guard: Option<Arc<Guard>>,
) -> Service {
    let state = Arc::new(State::new(app, documents, naming, guard));
    Service::new("nacos-grpc")
        .grpc(Methods::<false>(state.clone()))
        .grpc(Methods::<true>(state))
        .audited(app)
        // Tokens are in the messages.
        .access(CALL_PATH, Access::Public)
        .access(STREAM_PATH, Access::Public)
        .map_access(|rules| rules.with_own_endpoint("/{*rest}"))
        .time_limit(REQUEST_TIMEOUT)
        .without_time_limit(STREAM_PATH)
        .connection_limits(ConnectionLimits::GRPC)
        .without_registration()
        // Each idle client sends a request every five seconds.
        .without_traces()
}

/// Serves both methods. Each belongs to another gRPC service, whose name is a part of the type.
#[derive(Clone)]
struct Methods<const IS_STREAM: bool>(Arc<State>);

impl<const IS_STREAM: bool> NamedService for Methods<IS_STREAM> {
    const NAME: &'static str = if IS_STREAM {
        "BiRequestStream"
    } else {
        "Request"
    };
}

impl<const IS_STREAM: bool> tower::Service<http::Request<Body>> for Methods<IS_STREAM> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, std::result::Result<Self::Response, Infallible>>;

    fn poll_ready(
        &mut self,
        _context: &mut Context<'_>,
    ) -> Poll<std::result::Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let state = self.0.clone();
        Box::pin(async move { Ok(route(state, request).await) })
    }
}

async fn route(state: Arc<State>, request: http::Request<Body>) -> http::Response<Body> {
    let grpc = Grpc::new(PayloadCodec);
    let peer = request.extensions().get().map(|Peer(peer)| *peer);
    match (request.uri().path(), peer) {
        (CALL_PATH, Some(peer)) => {
            let hosts = RequestHosts::new(request.uri(), request.headers());
            let method = service_fn(move |request: Request<Payload>| {
                let (state, hosts) = (state.clone(), hosts.clone());
                async move { Ok(Response::new(respond(&state, peer, &hosts, request).await)) }
            });
            let mut grpc = grpc.max_decoding_message_size(REQUEST_BYTES_MAX);
            grpc.unary(method, request).await
        }
        (STREAM_PATH, Some(peer)) => {
            let method = service_fn(move |request: Request<Streaming<Payload>>| {
                let pushes = open_stream(state.clone(), peer, request.into_inner());
                std::future::ready(Ok(Response::new(pushes)))
            });
            let mut grpc = grpc.max_decoding_message_size(STREAM_MESSAGE_BYTES_MAX);
            grpc.streaming(method, request).await
        }
        _ => Status::unimplemented("unknown method").into_http(),
    }
}

/// Starts the task of a connection, and returns its pushes. Dropping them ends the task.
fn open_stream(
    state: Arc<State>,
    peer: SocketAddr,
    messages: Streaming<Payload>,
) -> stream::BoxStream<'static, std::result::Result<Payload, Status>> {
    let (outbox, pushes) = mpsc::channel(PUSHES_MAX);
    let closing = state.app.closing().child_token();
    let task = connection::serve(state, peer, messages, Outbox(outbox));
    let task = AbortOnDropHandle::new(spawn(closing.run_until_cancelled_owned(task)));
    let pushes = ReceiverStream::new(pushes).map(Ok);
    // The client for Python connects again only after an error.
    let end = stream::once(task).filter_map(async |ended| {
        let is_ours = !matches!(ended, Ok(Some(EndedBy::Client)));
        is_ours.then(|| Err(Status::unavailable("the gateway has closed the connection")))
    });
    pushes.chain(end).boxed()
}

/// A request of a client that has a stream.
pub(super) struct Call<'a> {
    pub(super) state: &'a State,
    pub(super) connection: &'a Connection,
    pub(super) payload: &'a Payload,
    hosts: &'a RequestHosts,
    extensions: &'a Extensions,
}

impl Call<'_> {
    /// The account of the request's token, or else the certificate of its connection.
    pub(super) fn author(&self, rights: &Rights) -> Option<VerifiedAuthor> {
        rights.author().or_else(|| verified_author(self.extensions))
    }

    /// The rights of the request, which has the same effect as `route`.
    pub(super) async fn rights(&self, route: FixedRoute) -> Result<Rights> {
        let Some(guard) = &self.state.guard else {
            return Ok(Rights::All);
        };
        let method = Method::from_bytes(route.method.as_bytes()).map_err(Error::internal)?;
        let token = self.payload.token();
        let rights = guard.rights(&method, route.path, self.hosts, token).await?;
        *self.connection.token.lock() = token.map(str::to_owned);
        if let Some(token) = token
            && let Ok(identity) = guard.authenticator.verify(token).await
        {
            self.connection.identity.send_replace(Some(identity));
        }
        Ok(rights)
    }
}

async fn respond(
    state: &State,
    peer: SocketAddr,
    hosts: &RequestHosts,
    request: Request<Payload>,
) -> Payload {
    let (_, extensions, payload) = request.into_parts();
    if payload.kind() == "ServerCheckRequest" {
        return check_server(state, peer);
    }

    let Some(connection) = find_connection(state, peer).await else {
        // For the clients for Go and Python, a health check with a code from 300 to 399 has succeeded.
        let is_health_check = payload.kind() == "HealthCheckRequest";
        let code = if is_health_check {
            503
        } else {
            UNKNOWN_CONNECTION
        };
        return Payload::error(code, "the connection has no stream");
    };
    connection.mark_alive();

    let call = &Call {
        state,
        connection: &connection,
        payload: &payload,
        hosts,
        extensions: &extensions,
    };

    let (kind, result) = match payload.kind() {
        "HealthCheckRequest" => ("HealthCheckResponse", Ok(Fields::default())),
        "InstanceRequest" | "PersistentInstanceRequest" => {
            ("InstanceResponse", naming::register(call).await)
        }
        "BatchInstanceRequest" => ("BatchInstanceResponse", naming::register(call).await),
        "SubscribeServiceRequest" => ("SubscribeServiceResponse", naming::subscribe(call).await),
        "ServiceQueryRequest" => ("QueryServiceResponse", naming::query(call).await),
        "ServiceListRequest" => ("ServiceListResponse", naming::list(call).await),
        "ConfigQueryRequest" => match config::query(call).await.transpose() {
            Some(result) => ("ConfigQueryResponse", result),
            None => return config::not_found(),
        },
        "ConfigPublishRequest" => ("ConfigPublishResponse", config::publish(call).await),
        "ConfigRemoveRequest" => ("ConfigRemoveResponse", config::remove(call).await),
        "ConfigBatchListenRequest" => (
            "ConfigChangeBatchListenResponse",
            config::listen(call).await,
        ),
        _ => return Payload::error(UNKNOWN_REQUEST, "this type of request is not supported"),
    };

    match result.map_err(Error::from) {
        Ok(fields) => Payload::success(kind, fields),
        Err(error) => {
            if matches!(error.code(), 401 | 403) {
                catena_app::audit::note_refusal(payload.kind(), error.reason());
            }
            if error.is(&TOKEN_EXPIRED) && SENT_ONCE.contains(&payload.kind()) {
                connection.has_missed_request.store(true, Relaxed);
            }
            if !catena_telemetry::log::skips_repetition(FAILED) {
                let (request, reason, cause) = (payload.kind(), error.reason(), error.causes());
                tracing::info!(%peer, request, reason, cause, "{FAILED}");
            }
            Payload::of_error(kind, &error)
        }
    }
}

fn check_server(state: &State, peer: SocketAddr) -> Payload {
    if state.connections.lock().len() >= CONNECTIONS_MAX {
        let message = format!("the gateway has reached the limit of {CONNECTIONS_MAX} connections");
        return Payload::error(503, &message);
    }
    let fields = Fields::default()
        .with(
            "connectionId",
            format!("{}_{}_{}", now_ms(), peer.ip(), peer.port()),
        )
        .with("supportAbilityNegotiation", true);
    Payload::success("ServerCheckResponse", fields)
}

async fn find_connection(state: &State, peer: SocketAddr) -> Option<Arc<Connection>> {
    for _ in 0..SETUP_ATTEMPTS {
        let found = state.connections.lock().get(&peer).cloned();
        if found.is_some() {
            return found;
        }
        sleep(SETUP_PAUSE).await;
    }
    None
}
