//! The server side of the transport.

use std::{future::ready, io, pin::Pin, sync::Arc};

use bytes::Bytes;
use catena_api::peer::{
    Frame,
    door_server::DoorServer,
    peer_server::{Peer, PeerServer},
};
use catena_runtime::{Duplex, STREAM_FRAMES_MAX, Service};
use futures_util::{Stream, StreamExt};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
    task::JoinSet,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Request, Response, Status, Streaming,
    transport::{Server, server::Connected},
};

use super::{
    CONNECTION_WINDOW_BYTES, FRAME_BYTES_MAX, KEEPALIVE, METHOD_KEY, SESSION_KEY,
    STREAM_WINDOW_BYTES, Transport, grpc_session::forward, handshake::HandshakeService, link,
    network::TransportShared, peer_socket::PeerSocket, rejoin::RejoinService, sessions::Sessions,
    status::to_status,
};
use crate::{Node, Observer, runtime::timeout, wire::method};

/// Largest handshake message: it has a few numbers.
pub(super) const HANDSHAKE_BYTES_MAX: usize = 4 << 10;

/// Maximum number of open calls and streams on one connection. Further ones wait.
const STREAMS_MAX: u32 = 256;

/// Maximum number of calls that a client has reset before they were processed. With more, the
/// connection is closed (CVE-2023-44487). This is h2's default.
const RESET_STREAMS_MAX: usize = 20;

/// Largest HTTP/2 frame. With the default of 16 KiB, a snapshot needs 16 times as many system calls.
const HTTP2_FRAME_BYTES_MAX: u32 = 256 << 10;

/// Largest header list of a call: it has a session id and a method.
const HEADER_LIST_BYTES_MAX: u32 = 4 << 10;

/// The id of the calling member, found by its session before the message is decoded.
#[derive(Clone, Copy)]
struct Caller(u64);

impl Transport {
    /// Serves the other members on the connections in `incoming`, until the member stops or the
    /// future is dropped. If other hosts can connect, the caller must limit the number of
    /// connections, and the time until their first byte.
    pub async fn serve<S: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static>(
        self: Arc<Self>,
        incoming: impl Stream<Item = io::Result<S>>,
        node: Node,
    ) -> Result<(), tonic::transport::Error> {
        let _greeting = self.spawn_greeting(node.clone());
        let sessions = Arc::new(Sessions::default());
        let handshake = HandshakeService {
            shared: self.shared.clone(),
            sessions: sessions.clone(),
            node: node.clone(),
        };

        let incoming = self.without_links(incoming, sessions.clone(), node.clone());

        let peers = PeerServer::new(PeerRpcService {
            node: node.clone(),
            service: node.service(),
            observer: self.shared.observer.clone(),
        })
        .max_decoding_message_size(FRAME_BYTES_MAX)
        .max_encoding_message_size(FRAME_BYTES_MAX);
        let peers = tonic::service::interceptor::InterceptedService::new(
            peers,
            move |request: Request<()>| authenticate(&sessions, request),
        );

        let rejoin = RejoinService::Running(self.shared.clone(), node.clone());
        let stopped = async move {
            let reason = node.stopped().await;
            tracing::debug!(%reason, "closing peer port");
        };
        Server::builder()
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_frame_size(HTTP2_FRAME_BYTES_MAX)
            .max_concurrent_streams(STREAMS_MAX)
            .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
            .http2_max_header_list_size(HEADER_LIST_BYTES_MAX)
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE))
            .add_service(DoorServer::new(handshake).max_decoding_message_size(HANDSHAKE_BYTES_MAX))
            .add_service(rejoin.into_server())
            .add_service(peers)
            .serve_with_incoming_shutdown(incoming, stopped)
            .await
    }

    /// Serves the links among these connections, as long as the returned stream of the others exists.
    fn without_links<
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
        I: Stream<Item = io::Result<S>>,
    >(
        &self,
        incoming: I,
        sessions: Arc<Sessions>,
        node: Node,
    ) -> impl Stream<Item = io::Result<PeerSocket<S>>> + use<S, I> {
        let sockets = incoming.map(|accepted| async { PeerSocket::new(accepted?).await });
        let shared = self.shared.clone();
        let mut links = JoinSet::new();
        sockets
            .buffer_unordered(usize::MAX)
            .filter_map(move |socket| {
                while links.try_join_next().is_some() {}
                ready(match socket {
                    Ok(socket) if socket.is_link() => {
                        links.spawn(serve_link(
                            Box::new(socket),
                            shared.clone(),
                            sessions.clone(),
                            node.clone(),
                        ));
                        None
                    }
                    Ok(socket) => Some(Ok(socket)),
                    // Such as a connection that only tests whether the port is open.
                    Err(_) => None,
                })
            })
    }
}

/// Serves a link until it ends or the member stops. A link with an unknown session is closed.
async fn serve_link(
    mut socket: Box<dyn catena_tls::Stream>,
    shared: Arc<TransportShared>,
    sessions: Arc<Sessions>,
    node: Node,
) {
    let clock = &shared.runtime.clock;
    let serve = async {
        let session = timeout(clock.as_ref(), KEEPALIVE, link::read_session(&mut socket)).await;
        let from = sessions.caller(&session?.ok()?)?;
        let service = node.service();
        link::serve(socket, from, service.as_ref(), clock, &shared.observer)
            .await
            .err()
    };

    tokio::select! {
        biased;
        error = serve => tracing::debug!(?error, "connection of a peer ended"),
        _ = node.stopped() => {}
    }
}

/// Finds the calling member by its session.
#[allow(
    clippy::result_large_err,
    reason = "the signature of tonic's interceptors"
)]
fn authenticate(sessions: &Sessions, mut request: Request<()>) -> Result<Request<()>, Status> {
    let session = request.metadata().get(SESSION_KEY);
    let caller = session
        .and_then(|session| session.to_str().ok())
        .and_then(|session| sessions.caller(session));
    match caller {
        Some(from) => {
            request.extensions_mut().insert(Caller(from));
            Ok(request)
        }
        None => Err(Status::unauthenticated(
            "the session is unknown: start with a handshake",
        )),
    }
}

/// Passes calls to the service of the member.
#[derive(Clone)]
struct PeerRpcService {
    node: Node,
    service: Arc<dyn Service>,
    observer: Arc<dyn Observer>,
}

impl PeerRpcService {
    async fn answer(&self, from: u64, Frame { method, body }: Frame) -> Result<Frame, Status> {
        self.observer.peer_received(from, body.len());
        let answer = self.service.call(from, method, body).await;
        let body = answer.map_err(to_status)?;
        self.observer.peer_sent(from, body.len());
        Ok(Frame { method, body })
    }

    /// The stream ends when the member stops, because the server waits for all of its streams.
    fn answer_all(&self, from: u64, calls: Streaming<Frame>) -> <Self as Peer>::StreamStream {
        let (this, node) = (Arc::new(self.clone()), self.node.clone());
        let calls = calls.take_until(async move { node.stopped().await });
        Box::pin(calls.then(move |call| {
            let this = this.clone();
            async move { this.answer(from, call?).await }
        }))
    }
}

#[allow(clippy::result_large_err, reason = "statuses are what tonic returns")]
fn caller<T>(request: &Request<T>) -> Result<u64, Status> {
    let caller = request.extensions().get::<Caller>();
    caller
        .map(|caller| caller.0)
        .ok_or_else(|| Status::unauthenticated("the session is unknown: start with a handshake"))
}

#[tonic::async_trait]
impl Peer for PeerRpcService {
    async fn call(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        let from = caller(&request)?;
        Ok(Response::new(
            self.answer(from, request.into_inner()).await?,
        ))
    }

    type StreamStream = Pin<Box<dyn Stream<Item = Result<Frame, Status>> + Send>>;

    async fn stream(
        &self,
        request: Request<Streaming<Frame>>,
    ) -> Result<Response<Self::StreamStream>, Status> {
        let from = caller(&request)?;
        let method = request
            .metadata()
            .get(METHOD_KEY)
            .and_then(|method| method.to_str().ok()?.parse().ok())
            .ok_or_else(|| Status::invalid_argument("the stream names no method"))?;
        if method == method::CALLS {
            return Ok(Response::new(self.answer_all(from, request.into_inner())));
        }

        let (tx, answers) = mpsc::channel::<Bytes>(STREAM_FRAMES_MAX);
        let (frames, rx) = mpsc::channel(STREAM_FRAMES_MAX);
        // Both tasks end with the stream: the first when the caller drops it, the second when the
        // service has finished.
        tokio::spawn(forward(
            request.into_inner(),
            frames,
            from,
            self.observer.clone(),
        ));
        tokio::spawn(self.service.stream(from, method, Duplex { tx, rx }));

        let observer = self.observer.clone();
        let answers = ReceiverStream::new(answers).map(move |body: Bytes| {
            observer.peer_sent(from, body.len());
            Ok(Frame { method: 0, body })
        });
        Ok(Response::new(Box::pin(answers)))
    }
}
