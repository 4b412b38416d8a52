//! The server side of the transport.

use std::{io, pin::Pin, sync::Arc};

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
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Request, Response, Status, Streaming,
    transport::{Server, server::Connected},
};

use super::{
    CONNECTION_WINDOW_BYTES, FRAME_BYTES_MAX, KEEPALIVE, METHOD_KEY, SESSION_KEY,
    STREAM_WINDOW_BYTES, Transport,
    handshake::HandshakeService,
    rejoin::RejoinService,
    sessions::Sessions,
    status::{from_status, to_status},
};
use crate::{Node, Observer, wire::method};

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
    /// connections and everything that is not a gRPC call.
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
        let frames = IncomingFrames {
            from,
            observer: self.observer.clone(),
            to_service: frames,
        };
        tokio::spawn(frames.forward(request.into_inner()));
        tokio::spawn(self.service.stream(from, method, Duplex { tx, rx }));

        let observer = self.observer.clone();
        let answers = ReceiverStream::new(answers).map(move |body: Bytes| {
            observer.peer_sent(from, body.len());
            Ok(Frame { method: 0, body })
        });
        Ok(Response::new(Box::pin(answers)))
    }
}

/// The incoming frames of a stream, reported to the observer.
struct IncomingFrames {
    from: u64,
    observer: Arc<dyn Observer>,
    to_service: mpsc::Sender<Result<Bytes, catena_runtime::NetError>>,
}

impl IncomingFrames {
    async fn forward(self, mut frames: Streaming<Frame>) {
        while let Some(frame) = frames.next().await {
            let is_last = frame.is_err();
            let frame = frame
                .map(|frame| frame.body)
                .map_err(|status| from_status(&status));
            if let Ok(body) = &frame {
                self.observer.peer_received(self.from, body.len());
            }
            if self.to_service.send(frame).await.is_err() || is_last {
                return;
            }
        }
    }
}
