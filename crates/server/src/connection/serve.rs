//! Accepts connections, and serves gRPC and HTTP on one port.
//!
//! The first bytes of a connection select the protocol, as in etcd: the preface of HTTP/2 selects
//! gRPC, anything else the HTTP endpoints. With TLS, programs such as curl also use HTTP/2, so the
//! content type of each request decides.
//!
//! Unlike etcd, a client that pings more often than `grpc-keepalive-min-time` allows is not
//! disconnected, unless it sends more than 1000 pings within 10 s while it receives no data; see
//! [`flood_guard`](super::flood_guard).

use std::{convert::Infallible, future::ready, pin::pin, sync::Arc, time::Duration};

use axum::{BoxError, Router, body::Body};
use bytes::Bytes;
use catena_json_gateway::ClientInfo;
use catena_raft::transport::Transport;
use catena_runtime::BoxFuture;
use catena_tls::Stream;
use futures_util::{StreamExt, stream};
use h2::server::SendResponse;
use http::{Request, Response, header::CONTENT_TYPE};
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

use super::{
    ClientCertificate, OverTls,
    client_threads::{ClientThread, ClientThreads},
    coalescing_writer::CoalescingWriter,
    flood_guard::FloodGuard,
    http2::{self, Incoming, Keepalive},
    limits::{ConnectionLimit, ConnectionPermit},
    listener::{Connection, Port},
    tls::{Opened, Remote, Security},
    wake_batch,
};
use crate::{
    clients::ClientConnection,
    config::ServerConfig,
    server::{Server, StartStage},
    v3rpc::Services,
};

/// An HTTP/1 client must send the complete head of a request within this time.
const HEADER_TIMEOUT: Duration = Duration::from_secs(300);

/// Flow control window of a stream. A request of the default size limit fits in two windows.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;

/// Flow control window of a connection, for all its streams together.
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;

/// Bytes of responses that are buffered per stream until the client reads them.
const SEND_BUFFER_BYTES: usize = 1 << 20;

/// Number of calls that were reset because of protocol errors of the client. With more, the
/// connection is closed.
const ERROR_RESET_STREAMS_MAX: usize = 1024;

/// Limit of the memory for small frames that calls have not read yet. h2 counts up to 256 bytes for
/// each. With more, the connection is closed. A client may renew tens of thousands of leases at
/// once, with one small frame for each, so this is higher than h2's default of 2 MiB.
const SMALL_FRAMES_BYTES_MAX: usize = 16 << 20;

/// Size limit of a request's headers, as HTTP/2 counts them. A larger request is answered with
/// status 431, and a much larger one closes the connection. The limit leaves room for
/// authentication tokens; etcd allows 16 MiB.
const HEADER_LIST_BYTES_MAX: u32 = 16 << 10;

/// Time to complete open requests when a member stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// What the handshake has established about a client connection.
struct ConnectionInfo {
    is_tls: bool,
    certificate: Option<ClientCertificate>,
    client: ClientConnection,
    is_audited: bool,
}

impl ConnectionInfo {
    fn of(opened: &Opened, address: &str, server: &Server) -> Self {
        let client = Arc::new(ClientInfo {
            address: address.to_owned(),
            certificate: opened
                .client
                .as_ref()
                .map(|names| names.common_name.clone()),
            ..ClientInfo::default()
        });

        let certificate = opened.client.as_ref().map(|names| ClientCertificate {
            common_name: names.common_name.as_str().into(),
        });
        Self {
            is_tls: opened.is_tls,
            certificate,
            client: ClientConnection::new(client),
            is_audited: server.audit.is_some(),
        }
    }

    /// Adds the extensions that handlers read. Each costs an allocation, so gRPC calls get only
    /// those that they need.
    fn extend<B>(&self, request: &mut Request<B>, is_grpc: bool) {
        if self.is_tls && !is_grpc {
            request.extensions_mut().insert(OverTls);
        }
        if let Some(certificate) = &self.certificate {
            request.extensions_mut().insert(certificate.clone());
        }
        if self.is_audited || !is_grpc {
            request.extensions_mut().insert(self.client.info.clone());
        }
    }

    /// Whether a request over HTTP/2 is a gRPC call.
    fn is_grpc(&self, request: &Request<Incoming>) -> bool {
        let content_type = || Some(request.headers().get(CONTENT_TYPE)?.as_bytes());
        !self.is_tls || content_type().is_some_and(|text| text.starts_with(b"application/grpc"))
    }
}

/// The handlers of a port.
pub(crate) struct PortHandlers {
    /// gRPC services; `None` on an HTTP-only port.
    pub(crate) grpc: Option<Services>,
    /// HTTP endpoints. The router is empty on a gRPC-only port.
    pub(crate) http: Router,
}

impl PortHandlers {
    /// Handles a call over HTTP/2.
    #[allow(
        clippy::manual_async_fn,
        reason = "the future of an async fn stores its arguments twice, and this one is moved"
    )]
    fn call(
        &self,
        request: Request<Incoming>,
        connection: &ClientConnection,
        is_grpc: bool,
        mut stream: SendResponse<Bytes>,
    ) -> impl Future<Output = ()> + Send {
        async move {
            match self.grpc.as_ref().filter(|_| is_grpc) {
                Some(services) => {
                    let response = {
                        let response = pin!(services.call(request, connection));
                        http2::response_or_reset(response, &mut stream).await
                    };
                    if let Some(response) = response {
                        http2::send_response(response, stream).await;
                    }
                }
                None => {
                    let mut response = Box::pin(self.route(request));
                    let response = http2::response_or_reset(response.as_mut(), &mut stream).await;
                    if let Some(response) = response {
                        http2::send_response(response, stream).await;
                    }
                }
            }
        }
    }

    /// Handles a request to an HTTP endpoint.
    async fn route<B>(&self, request: Request<B>) -> Response<Body>
    where
        B: hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let Ok(response) = self.http.clone().oneshot(request.map(Body::new)).await;
        response
    }
}

/// Accepts and serves connections until the member stops. Then waits up to [`DRAIN_TIMEOUT`] for
/// them to finish, and aborts the rest.
pub(crate) async fn serve_clients(
    Port { listener, security }: Port,
    handlers: Arc<PortHandlers>,
    server: Arc<Server>,
    limit: ConnectionLimit,
    threads: Arc<ClientThreads>,
) {
    let mut connections = JoinSet::new();
    loop {
        let (connection, permit) = tokio::select! {
            biased;
            () = server.stopping.cancelled() => break,
            Some(_ended) = connections.join_next() => continue,
            accepted = listener.accept_within_limit(&server, &limit) => accepted,
        };

        let thread = threads.least_loaded();
        let served = serve_on_thread(
            thread.clone(),
            connection,
            permit,
            security.clone(),
            &handlers,
            &server,
        );
        connections.spawn_on(served, thread.handle());
    }

    drop(listener);
    let drained = tokio::time::timeout(DRAIN_TIMEOUT, async {
        while connections.join_next().await.is_some() {}
    });
    if drained.await.is_err() {
        tracing::debug!(
            left = connections.len(),
            "connections did not finish in time and are aborted"
        );
    }
}

/// Serves a connection on `thread`. The returned future must be polled on that thread.
fn serve_on_thread(
    thread: ClientThread,
    connection: Connection,
    permit: ConnectionPermit,
    security: Security,
    handlers: &Arc<PortHandlers>,
    server: &Arc<Server>,
) -> impl Future<Output = ()> + Send + 'static {
    let (handlers, server) = (handlers.clone(), server.clone());
    async move {
        let _counted_as_load = thread;
        let peer = connection.peer();
        let connection = match connection.move_to_current_runtime() {
            Ok(connection) => connection,
            Err(error) => return tracing::warn!(%error, "failed to take over a connection"),
        };
        let opened = tokio::select! {
            opened = security.open(connection, Remote::Client, &server) => opened,
            () = server.stopping.cancelled() => None,
        };
        let Some(opened) = opened else { return };

        let info = ConnectionInfo::of(&opened, &peer, &server);
        let stream = FloodGuard::new(opened.stream, server.clone(), peer, permit);
        let served = serve_connection(stream, info, handlers, server);
        wake_batch::with_batched_wakes(Box::pin(served)).await;
    }
}

async fn serve_connection(
    mut stream: FloodGuard<Box<dyn Stream>>,
    info: ConnectionInfo,
    handlers: Arc<PortHandlers>,
    server: Arc<Server>,
) {
    let keepalive = Keepalive {
        clock: server.runtime.clock.clone(),
        activity: stream.activity(),
        interval: server.config.keepalive_interval,
        timeout: server.config.keepalive_timeout,
    };

    let is_http2 = tokio::select! {
        detected = stream.detect_http2() => detected,
        () = server.stopping.cancelled() => return,
    };
    let ended: Result<(), BoxError> = match is_http2 {
        Ok(true) => {
            // As in etcd, gRPC calls wait while the member starts.
            if handlers.grpc.is_some() {
                tokio::select! {
                    () = server.admits_clients(StartStage::Serving) => {}
                    () = server.stopping.cancelled() => return,
                }
            }

            let call = |mut request, stream| {
                let is_grpc = info.is_grpc(&request);
                info.extend(&mut request, is_grpc);
                handlers.call(request, &info.client, is_grpc, stream)
            };

            let (settings, stopping) = (http2_settings(&server.config), server.stopping.clone());
            http2::serve(
                CoalescingWriter::new(stream),
                &settings,
                keepalive,
                stopping,
                call,
            )
            .await
            .map_err(Into::into)
        }
        Ok(false) => serve_http1(stream, info, handlers, &server.stopping)
            .await
            .map_err(Into::into),
        Err(error) => Err(error.into()),
    };

    if let Err(error) = ended {
        tracing::debug!(error, "connection ended");
    }
}

async fn serve_http1(
    stream: FloodGuard<Box<dyn Stream>>,
    info: ConnectionInfo,
    handlers: Arc<PortHandlers>,
    stopping: &CancellationToken,
) -> Result<(), hyper::Error> {
    let route = service_fn(move |mut request: Request<hyper::body::Incoming>| {
        info.extend(&mut request, false);
        let handlers = handlers.clone();
        async move { Ok::<_, Infallible>(handlers.route(request).await) }
    });
    let mut connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .serve_connection(TokioIo::new(stream), route)
        .with_upgrades();

    tokio::select! {
        ended = &mut connection => return ended,
        () = stopping.cancelled() => Pin::new(&mut connection).graceful_shutdown(),
    }
    connection.await
}

fn http2_settings(config: &ServerConfig) -> h2::server::Builder {
    let mut settings = h2::server::Builder::new();
    settings
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_send_buffer_size(SEND_BUFFER_BYTES)
        .max_concurrent_streams(config.max_concurrent_streams)
        // `http2::serve` drops and counts these calls.
        .max_pending_accept_reset_streams(usize::MAX)
        .max_local_error_reset_streams(Some(ERROR_RESET_STREAMS_MAX))
        .data_frame_budget(SMALL_FRAMES_BYTES_MAX)
        .max_header_list_size(HEADER_LIST_BYTES_MAX);
    settings
}

/// Serves other members until this member stops. With `checks_address`, a member must connect from
/// a host that its certificate names.
pub(crate) async fn serve_peers(
    Port { listener, security }: Port,
    checks_address: bool,
    transport: Arc<Transport>,
    server: Arc<Server>,
    limit: ConnectionLimit,
) {
    let listener = match listener.move_to_current_runtime() {
        Ok(listener) => listener,
        Err(error) => {
            tracing::warn!(%error, "failed to serve peer traffic");
            return;
        }
    };
    let (port, remote) = (Port { listener, security }, Remote::Peer { checks_address });
    if let Err(error) = serve_peer_port(port, remote, transport, server, limit).await {
        tracing::warn!(%error, "peer traffic is no longer served");
    }
}

/// Not an async function, because the compiler could not prove that its future is `Send`.
fn serve_peer_port(
    Port { listener, security }: Port,
    remote: Remote,
    transport: Arc<Transport>,
    server: Arc<Server>,
    limit: ConnectionLimit,
) -> BoxFuture<'static, Result<(), tonic::transport::Error>> {
    let node = server.node.clone();
    let accepted = stream::unfold((listener, server.clone(), limit), |state| async {
        let (listener, server, limit) = &state;
        let accepted = listener.accept_within_limit(server, limit).await;
        Some((accepted, state))
    });

    let handshakes = accepted.map(move |(connection, permit): (Connection, _)| {
        let (security, server) = (security.clone(), server.clone());
        async move {
            let peer = connection.peer();
            let opened = security.open(connection, remote, &server).await?;
            let mut guard = FloodGuard::new(opened.stream, server, peer, permit);
            guard.certificate.0 = opened.client.map(Arc::new);
            Some(Ok(guard))
        }
    });

    // `limit` bounds the number of handshakes.
    let incoming = handshakes.buffer_unordered(usize::MAX).filter_map(ready);
    Box::pin(transport.serve(incoming, node))
}

#[cfg(test)]
mod tests {
    use catena_runtime::SystemClock;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

    use super::*;
    use crate::connection::http2::{
        ActivityFlag,
        frames::{DATA, FrameHeader, HEADERS, PING, PREFACE, SETTINGS},
    };

    const RST_STREAM: u8 = 3;
    const WINDOW_UPDATE: u8 = 8;
    const ACK: u8 = 1;
    const END_HEADERS: u8 = 4;

    /// The header block of a POST request to `/`: three entries of HPACK's static table.
    const POST: &[u8] = &[0x83, 0x84, 0x86];

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        let length = (payload.len() as u32).to_be_bytes();
        let stream = stream.to_be_bytes();
        [&length[1..], &[kind, flags], &stream, payload].concat()
    }

    /// Reads frames up to the next one of this type.
    async fn read_until(stream: &mut DuplexStream, kind: u8) {
        let mut header = FrameHeader::default();
        while header.kind() != kind {
            stream.read_exact(&mut header.0).await.unwrap();
            let mut payload = vec![0; header.length()];
            stream.read_exact(&mut payload).await.unwrap();
        }
    }

    /// Sends `frames` at once, and waits until the member has processed them. The calls do not end.
    /// Panics if the member closes the connection.
    async fn send_frames(frames: &[u8]) {
        let (ours, mut theirs) = tokio::io::duplex(4 << 20);
        let settings = http2_settings(&ServerConfig::new("a", "a.etcd"));
        let keepalive = Keepalive {
            clock: Arc::new(SystemClock::new()),
            activity: ActivityFlag::default(),
            interval: Duration::ZERO,
            timeout: Duration::ZERO,
        };

        let call = |request: Request<Incoming>, stream: SendResponse<Bytes>| async move {
            let _open = (request, stream);
            std::future::pending::<()>().await;
        };
        let served = http2::serve(ours, &settings, keepalive, CancellationToken::new(), call);

        let client = async {
            let greeting = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
            theirs.write_all(&greeting).await.unwrap();
            read_until(&mut theirs, WINDOW_UPDATE).await;
            let acknowledgement = frame(SETTINGS, ACK, 0, &[]);
            let ping = frame(PING, 0, 0, &[0; 8]);
            let rest = [&acknowledgement[..], frames, &ping].concat();
            theirs.write_all(&rest).await.unwrap();
            read_until(&mut theirs, PING).await;
        };

        tokio::select! {
            () = client => {}
            ended = served => panic!("the connection was closed: {ended:?}"),
        }
    }

    /// A9. For example, reads that have timed out while the member was paused.
    #[tokio::test]
    async fn client_that_cancels_many_calls_at_once_stays_connected() {
        let cancelled = (0..15_000).flat_map(|call| {
            let stream = 2 * call + 1;
            let request = frame(HEADERS, END_HEADERS, stream, POST);
            [request, frame(RST_STREAM, 0, stream, &[0, 0, 0, 8])].concat()
        });
        send_frames(&cancelled.collect::<Vec<u8>>()).await;
    }

    /// For example, 20,000 renewals on one stream, which are handled in batches.
    #[tokio::test]
    async fn client_that_sends_many_small_messages_at_once_stays_connected() {
        let request = frame(HEADERS, END_HEADERS, 1, POST);
        let messages = frame(DATA, 0, 1, &[0; 15]).repeat(20_000);
        send_frames(&[request, messages].concat()).await;
    }
}
