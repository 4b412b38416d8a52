//! [`Connection`]: opens a connection, keeps it alive, and sends requests on it.

use std::{
    future::poll_fn,
    io,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use catena_util::{error_chain, task::spawn};
use h2::{Ping, PingPong, client::SendRequest};
use http::{
    Response,
    uri::{Authority, Scheme},
};
use hyper::body::Body;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    net::TcpStream,
    sync::{Mutex, Notify},
    time::timeout,
};
use tracing::debug;

use super::{
    first_frame::{FirstFrame, FirstFrameReader},
    pool::{OpenStreams, StreamGuard},
    request::{self, EndsWithResponse},
    response::Http2Body,
};
use crate::{Attempt, Endpoint, FailureKind, HEAD_BYTES_MAX, SendFailure, connector::Connector};

/// The kernel probes a connection after this time without traffic, and then at the same interval.
const TCP_KEEPALIVE: Duration = Duration::from_secs(10);

/// The kernel closes a connection if the other side acknowledges nothing for this time.
#[cfg(target_os = "linux")]
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection with an open stream is pinged at this interval, to find processes that hang. gRPC
/// servers in Go close a connection that is pinged more often than every 5 minutes.
const PING_INTERVAL: Duration = Duration::from_secs(330);

/// A connection is closed if a ping is not answered within this time.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// HTTP/2 flow control: how much data an instance may send on one stream before it is read.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;

/// How much data an instance may send on all streams together. An unread stream can fill only its
/// own window. Even 255 unread streams leave room for another one.
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;

/// The unsent bytes of a stream at which its body is no longer read.
const UNSENT_BYTES_MAX: usize = 1 << 20;

const NOT_ACCEPTED: &str = "connection closed before the instance accepted it";

/// Why a connection could not be opened.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum ConnectError {
    #[error("{0}")]
    Refused(String),
    #[error("no response within {0:?}")]
    Timeout(Duration),
}

/// An open connection. It is closed when this value and its last stream are gone.
#[derive(Debug)]
pub(super) struct Connection {
    /// While all streams are in use, further calls wait for this lock. So a call that is cancelled in
    /// the meantime is never sent.
    sender: Mutex<SendRequest<Bytes>>,
    scheme: Scheme,
    /// The authority of requests without `Host`.
    authority: Authority,
    /// The instance's limit of concurrent streams on this connection.
    pub(super) streams_max: u32,
    /// Causes a ping before its usual time.
    pub(super) probe: Arc<Notify>,
}

impl Connection {
    /// Opens a connection and waits for the instance's first frame. The TCP handshake alone proves
    /// nothing: the kernel completes it even if the process never accepts the connection.
    pub(super) async fn open(
        connector: Connector,
        endpoint: Endpoint<'static>,
        streams: OpenStreams,
    ) -> Result<Arc<Self>, ConnectError> {
        let limit = connector.limit;
        match timeout(limit, Self::handshake(connector, endpoint, streams)).await {
            Ok(opened) => opened.map(Arc::new).map_err(ConnectError::Refused),
            Err(_elapsed) => Err(ConnectError::Timeout(limit)),
        }
    }

    async fn handshake(
        connector: Connector,
        endpoint: Endpoint<'static>,
        streams: OpenStreams,
    ) -> Result<Self, String> {
        let authority = Authority::try_from(endpoint.address());
        let authority = authority.map_err(|error| error_chain(&error))?;
        let scheme = match endpoint.is_secure {
            true => Scheme::HTTPS,
            false => Scheme::HTTP,
        };
        let stream = connector.connect(&endpoint).await?;
        let configured = stream.tcp().with_socket(set_socket_options);
        configured.map_err(|error| error_chain(&error))?;

        let (io, mut first_frame) = FirstFrameReader::new(stream);
        let (sender, mut connection) = h2::client::Builder::new()
            .enable_push(false)
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_header_list_size(HEAD_BYTES_MAX as u32)
            .max_send_buffer_size(UNSENT_BYTES_MAX)
            .handshake(io)
            .await
            .map_err(|error| error_chain(&error))?;

        let first_frame = tokio::select! {
            // The first frame explains why the connection ended, so it is checked first.
            biased;
            frame = &mut first_frame => frame.ok(),
            ended = &mut connection => match (first_frame.try_recv(), ended) {
                (Ok(frame @ (FirstFrame::Tls | FirstFrame::Other)), _) => Some(frame),
                (_, Err(error)) if !error.is_io() => return Err(error_chain(&error)),
                _ => None,
            },
        };

        let streams_max = match first_frame.ok_or(NOT_ACCEPTED)? {
            FirstFrame::Settings { streams_max } => streams_max,
            FirstFrame::Tls => {
                return Err(format!(
                    "the instance expects TLS, but its endpoint is registered as {endpoint}"
                ));
            }
            FirstFrame::Other => return Err("the instance does not support HTTP/2".to_owned()),
        };

        let pings = connection.ping_pong().expect("nothing else takes it");
        let probe = Arc::new(Notify::new());
        let silence = ping_until_silent(pings, streams, probe.clone());
        spawn(async move {
            let reason = tokio::select! {
                biased;
                ended = connection => ended.err().map(|error| error_chain(&error)),
                () = silence => Some("a ping got no reply".to_owned()),
            };
            if let Some(reason) = reason {
                debug!(%endpoint, reason, "connection lost");
            }
        });

        Ok(Self {
            sender: Mutex::new(sender),
            scheme,
            authority,
            streams_max,
            probe,
        })
    }

    /// Whether the connection has ended, or the instance has announced its end.
    pub(super) fn is_closed(&self) -> bool {
        let cx = &mut Context::from_waker(Waker::noop());
        let sender = self.sender.try_lock();
        sender.is_ok_and(|mut sender| matches!(sender.poll_ready(cx), Poll::Ready(Err(_))))
    }

    /// Sends a request, and waits for the head of the response. Dropping the future resets the stream.
    /// `guard` counts the stream until the response ends.
    pub(super) async fn send(
        &self,
        attempt: Attempt<'_>,
        guard: StreamGuard,
    ) -> Result<Response<Http2Body>, SendFailure> {
        let failure = |kind, error| SendFailure {
            kind,
            reason: error_chain(&error),
        };
        let extensions = &attempt.head.extensions;
        let ends_with_response = extensions.get::<EndsWithResponse>().is_some();
        let (mut head, body) = (attempt.copy_head(), attempt.body);
        request::prepare(&mut head, &self.scheme, &self.authority);

        let has_body = !body.is_end_stream();
        let mut sender = self.sender.lock().await;
        let ready = poll_fn(|cx| sender.poll_ready(cx)).await;
        let begun = ready.and_then(|()| sender.send_request(head, !has_body));
        let (response, stream) = begun.map_err(|error| failure(FailureKind::Refused, error))?;

        // Waits until the stream is open. Until then, h2 has one waker for this and for the body.
        let _response_fails_too = poll_fn(|cx| sender.poll_ready(cx)).await;
        drop(sender);

        let mut upload = has_body.then(|| request::send_body(body, stream)).flatten();
        match response.await {
            Ok(response) => {
                if let Some(upload) = upload.take_if(|_| !ends_with_response) {
                    upload.detach();
                }
                Ok(response.map(|stream| Http2Body::new(stream, guard, upload)))
            }
            Err(error) if is_unprocessed(&error) => Err(failure(FailureKind::Refused, error)),
            Err(error) => Err(failure(FailureKind::Lost, error)),
        }
    }
}

/// Whether the instance reported that it has not processed the stream (RFC 9113, section 8.7):
/// GOAWAY names the last stream that was processed and fails only later streams, and a refused
/// stream has not been processed.
fn is_unprocessed(error: &h2::Error) -> bool {
    let refused = error.is_reset() && error.reason() == Some(h2::Reason::REFUSED_STREAM);
    error.is_remote() && (error.is_go_away() || refused)
}

/// Returns when the instance does not answer a ping.
async fn ping_until_silent(mut pings: PingPong, streams: OpenStreams, probe: Arc<Notify>) {
    loop {
        let _is_early = timeout(PING_INTERVAL, probe.notified()).await;
        if streams.count() > 0 {
            let Ok(Ok(_pong)) = timeout(PING_TIMEOUT, pings.ping(Ping::opaque())).await else {
                return;
            };
        }
    }
}

fn set_socket_options(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new().with_time(TCP_KEEPALIVE);
    socket.set_tcp_keepalive(&keepalive.with_interval(TCP_KEEPALIVE))?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))?;
    Ok(())
}
