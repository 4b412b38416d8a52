//! HTTP/2 connections: one for each instance, and further ones while the others are nearly full.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use foldhash::HashMap;
use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use http::{
    Request, Response, Uri, header,
    uri::{self, Authority, PathAndQuery},
};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout},
};
use tracing::debug;

use super::{
    FailureKind, ReceivedBody, SendFailure,
    connector::{Connector, retirement},
    error_chain,
    first_frame::{FirstFrame, FirstFrameReader},
    pool::PoolKey,
    tls::HTTP2,
};
use crate::{
    Endpoint,
    balance::InstanceKey,
    channel::{ChannelOptions, replay_body::RequestBody, timeout::GRPC_TIMEOUT},
};

/// The kernel probes a connection after this time without traffic, and then at the same interval.
const TCP_KEEPALIVE: Duration = Duration::from_secs(10);

/// The kernel closes a connection if the other side acknowledges nothing for this time.
#[cfg(target_os = "linux")]
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(30);

/// A connection with a quiet stream is pinged at this interval, to find processes that hang. gRPC
/// servers in Go close a connection that is pinged more often than every 5 minutes.
const PING_INTERVAL: Duration = Duration::from_secs(330);

/// A connection is closed if a ping is not answered within this time.
const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// HTTP/2 flow control: how much data an instance may send on one stream before it is read.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;

/// How much data an instance may send on all streams together. An unread stream can fill only its
/// own window. Even 255 unread streams leave room for another one.
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;

/// The most connections to one instance for calls with a deadline. More connections would only
/// overload the instance, which limits the streams of each connection for that reason. The balancer
/// can use other instances.
const CONNECTIONS_MAX: usize = 2;

/// The most connections to one instance for calls without a deadline. These are mostly idle
/// streams, such as chats, and a client can have thousands of them.
const STREAM_CONNECTIONS_MAX: usize = 64;

/// Another connection is opened when more than this percentage of the streams is in use, before
/// calls have to wait.
const BUSY_PERCENT: u64 = 80;

/// After a connection timed out, no further attempt is made for this time, because each would cost
/// a call the full connect timeout. (A refused connection fails at once and is retried at once.)
/// The same pause applies after a further connection was refused.
const RECONNECT_PAUSE: Duration = Duration::from_secs(2);

/// Sends requests on a connection.
type Sender = http2::SendRequest<RequestBody>;

/// A connection being opened, shared by the calls that wait for it.
type Connecting = Shared<BoxFuture<'static, Result<OpenConnection, ConnectError>>>;

/// An open connection.
#[derive(Clone, Debug)]
struct OpenConnection {
    sender: Sender,
    /// The authority of requests without `Host`.
    authority: Authority,
    /// The instance's limit of concurrent streams on this connection.
    streams_max: u32,
}

/// Why a connection could not be opened.
#[derive(Clone, Debug, thiserror::Error)]
enum ConnectError {
    #[error("{0}")]
    Refused(String),
    #[error("no response within {0:?}")]
    Timeout(Duration),
}

/// The connections of a channel.
#[derive(Debug)]
pub(super) struct Http2Pool {
    connector: Connector,
    instances: Mutex<HashMap<PoolKey, InstanceConnections>>,
}

/// The connections to one instance.
#[derive(Debug, Default)]
struct InstanceConnections {
    connections: Vec<PooledConnection>,
    /// When a connection timed out.
    unresponsive_since: Option<Instant>,
    /// When a further connection was refused, although another one is open.
    refused_further_since: Option<Instant>,
}

#[derive(Debug)]
struct PooledConnection {
    connecting: Connecting,
    streams: Arc<AtomicU32>,
    used_at: Instant,
    /// From when on it gets no new calls.
    retirement: Option<Instant>,
}

/// Counts an open stream of a connection until it is dropped.
#[derive(Debug)]
pub(in crate::channel) struct StreamGuard(Arc<AtomicU32>);

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// How full a connection is. Ordered by preference for the next call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Load {
    /// At most [`BUSY_PERCENT`] of the streams are in use.
    Available,
    /// More than [`BUSY_PERCENT`] of the streams are in use.
    Busy,
    /// The connection is still being opened, so its limit is unknown.
    Unknown,
    /// All streams are in use. Further calls wait.
    Full,
}

impl PooledConnection {
    fn new(connecting: Connecting, endpoint: &Endpoint) -> Self {
        Self {
            connecting,
            streams: Arc::default(),
            used_at: Instant::now(),
            retirement: retirement(endpoint),
        }
    }

    /// Whether the connection has ended, is retired or could not be opened.
    fn is_closed(&self) -> bool {
        let is_retired = || self.retirement.is_some_and(|end| end <= Instant::now());
        match self.connecting.peek() {
            None => false,
            Some(Ok(open)) => open.sender.is_closed() || is_retired(),
            Some(Err(_)) => true,
        }
    }

    fn is_in_use(&self) -> bool {
        self.streams.load(Ordering::Relaxed) > 0
    }

    fn load(&self) -> Load {
        let Some(Ok(open)) = self.connecting.peek() else {
            return Load::Unknown;
        };
        let (used, max) = (self.streams.load(Ordering::Relaxed), open.streams_max);
        if used >= max {
            Load::Full
        } else if u64::from(used) * 100 > u64::from(max) * BUSY_PERCENT {
            Load::Busy
        } else {
            Load::Available
        }
    }

    fn begin(&mut self) -> (Connecting, StreamGuard) {
        self.used_at = Instant::now();
        self.streams.fetch_add(1, Ordering::Relaxed);
        (
            self.connecting.clone(),
            StreamGuard(Arc::clone(&self.streams)),
        )
    }
}

impl InstanceConnections {
    /// Removes connections that have ended.
    fn remove_closed(&mut self) {
        let is_refused =
            |connection: &PooledConnection| matches!(connection.connecting.peek(), Some(Err(_)));
        let was_refused = self.connections.iter().any(is_refused);
        self.connections
            .retain(|connection| !connection.is_closed());
        if was_refused && !self.connections.is_empty() {
            self.refused_further_since = Some(Instant::now());
        }
    }

    /// The connection for the next call: the one with the lowest load or, if equal, the first.
    fn choose(&mut self) -> Option<&mut PooledConnection> {
        self.connections
            .iter_mut()
            .min_by_key(|connection| connection.load())
    }

    /// Whether to open another connection: all existing ones are open and busy, and there are fewer
    /// than `connections_max`.
    fn wants_another(&self, connections_max: usize) -> bool {
        let is_busy =
            |connection: &PooledConnection| matches!(connection.load(), Load::Busy | Load::Full);
        self.connections.len() < connections_max
            && self.connections.iter().all(is_busy)
            && !is_recent(self.refused_further_since)
    }
}

fn is_recent(since: Option<Instant>) -> bool {
    since.is_some_and(|since| since.elapsed() < RECONNECT_PAUSE)
}

impl Http2Pool {
    pub(super) fn new(options: &ChannelOptions) -> Self {
        Self {
            connector: Connector::new(options, HTTP2),
            instances: Mutex::default(),
        }
    }

    pub(super) fn retain(&self, idle: Duration, is_listed: &dyn Fn(InstanceKey) -> bool) {
        let mut instances = self.instances.lock();
        instances.retain(|key, instance| {
            instance
                .connections
                .retain(|connection| connection.is_in_use() || connection.used_at.elapsed() < idle);
            is_listed(key.instance)
                && (!instance.connections.is_empty() || is_recent(instance.unresponsive_since))
        });
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        let instances = self.instances.lock();
        instances
            .values()
            .map(|instance| instance.connections.len())
            .sum()
    }

    /// Returns an existing connection to the instance, or opens one.
    async fn sender(
        &self,
        key: PoolKey,
        endpoint: &Endpoint,
        connections_max: usize,
    ) -> Result<(OpenConnection, StreamGuard), ConnectError> {
        loop {
            let (connecting, stream) = self.pick_connection(key, endpoint, connections_max)?;
            match connecting.await {
                Ok(open) => return Ok((open, stream)),
                Err(error) if self.record_failure(key, &error) => return Err(error),
                // Another connection is open. Use that one.
                Err(_refused) => {}
            }
        }
    }

    fn pick_connection(
        &self,
        key: PoolKey,
        endpoint: &Endpoint,
        connections_max: usize,
    ) -> Result<(Connecting, StreamGuard), ConnectError> {
        let mut instances = self.instances.lock();
        let instance = instances.entry(key).or_default();
        instance.remove_closed();
        if instance.connections.is_empty() {
            if is_recent(instance.unresponsive_since) {
                return Err(ConnectError::Timeout(self.connector.limit));
            }
            instance.unresponsive_since = None;
            instance
                .connections
                .push(PooledConnection::new(self.connect(endpoint), endpoint));
        } else if instance.wants_another(connections_max) {
            instance
                .connections
                .push(PooledConnection::new(self.connect(endpoint), endpoint));
        }
        let connection = instance
            .choose()
            .expect("a connection existed or was just added");
        Ok(connection.begin())
    }

    /// Records that a connection could not be opened. Returns whether the instance has no other
    /// connection.
    fn record_failure(&self, key: PoolKey, error: &ConnectError) -> bool {
        let mut instances = self.instances.lock();
        let Some(instance) = instances.get_mut(&key) else {
            return true;
        };
        instance.remove_closed();
        let now = Instant::now();
        if !instance.connections.is_empty() {
            instance.refused_further_since = Some(now);
            return false;
        }
        if let ConnectError::Timeout(_) = error {
            instance.unresponsive_since.get_or_insert(now);
        }
        true
    }

    /// Starts a task that opens a connection. The task is limited by the connect timeout.
    ///
    /// The calls that wait for the connection do not open it themselves, because all of them may be
    /// cancelled. Nothing would then poll the connection until the next call, which would get a
    /// timeout although the instance responds.
    fn connect(&self, endpoint: &Endpoint) -> Connecting {
        let connecting = connect(self.connector.clone(), endpoint.clone());
        let connecting = connecting.boxed().shared();
        tokio::spawn(connecting.clone());
        connecting
    }

    pub(super) async fn send(
        &self,
        key: PoolKey,
        endpoint: &Endpoint,
        mut request: Request<RequestBody>,
    ) -> Result<Response<ReceivedBody>, SendFailure> {
        let connections_max = match request.headers().contains_key(GRPC_TIMEOUT) {
            true => CONNECTIONS_MAX,
            false => STREAM_CONNECTIONS_MAX,
        };
        let connected = self.sender(key, endpoint, connections_max).await;
        let (mut open, stream) = connected.map_err(|error| SendFailure {
            kind: FailureKind::Unreachable,
            reason: error.to_string(),
        })?;
        set_origin(&mut request, endpoint, open.authority);
        let sent = open.sender.try_send_request(request).await;
        let response = sent.map_err(|mut error| {
            let unsent = error.take_message().is_some();
            let error = error.into_error();
            let kind = match unsent || is_unprocessed(&error) {
                true => FailureKind::Refused,
                false => FailureKind::Lost,
            };
            let reason = error_chain(&error);
            SendFailure { kind, reason }
        })?;
        Ok(response.map(|body| ReceivedBody::Hyper(body, Some(stream))))
    }
}

/// Sets the scheme and the authority of a request. Its `Host` takes precedence over `authority`.
fn set_origin(request: &mut Request<RequestBody>, endpoint: &Endpoint, authority: Authority) {
    let host = request.headers_mut().remove(header::HOST);
    let host = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let mut parts = std::mem::take(request.uri_mut()).into_parts();
    parts.scheme = Some(match endpoint.scheme.is_secure() {
        true => uri::Scheme::HTTPS,
        false => uri::Scheme::HTTP,
    });
    parts.authority = Some(host.unwrap_or(authority));
    let path = &mut parts.path_and_query;
    path.get_or_insert(PathAndQuery::from_static("/"));
    *request.uri_mut() = Uri::from_parts(parts).expect("the URI has all three parts");
}

/// The HTTP/2 error among the sources of an error.
fn h2_error<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a h2::Error> {
    let mut source = Some(error);
    while let Some(cause) = source {
        if let Some(error) = cause.downcast_ref() {
            return Some(error);
        }
        source = cause.source();
    }
    None
}

/// Whether the instance reported that it has not processed the stream (RFC 9113, section 8.7):
/// GOAWAY names the last stream that was processed and fails only later streams, and a refused
/// stream has not been processed.
fn is_unprocessed(error: &hyper::Error) -> bool {
    let Some(error) = h2_error(error) else {
        // The request was still queued when the connection closed.
        return error.is_canceled();
    };
    let refused = error.is_reset() && error.reason() == Some(h2::Reason::REFUSED_STREAM);
    error.is_remote() && (error.is_go_away() || refused)
}

fn set_socket_options(stream: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(stream);
    let keepalive = TcpKeepalive::new().with_time(TCP_KEEPALIVE);
    socket.set_tcp_keepalive(&keepalive.with_interval(TCP_KEEPALIVE))?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))?;
    Ok(())
}

/// Opens a connection and waits for the instance's first frame. The TCP handshake alone proves
/// nothing: the kernel completes it even if the process never accepts the connection.
async fn connect(connector: Connector, endpoint: Endpoint) -> Result<OpenConnection, ConnectError> {
    let limit = connector.limit;
    let connected = timeout(limit, async {
        let authority = Authority::try_from(endpoint.address());
        let authority = authority.map_err(|error| error_chain(&error))?;
        let stream = connector.connect(&endpoint).await?;
        let configured = stream.tcp().with_socket(set_socket_options);
        configured.map_err(|error| error_chain(&error))?;
        let (io, first_frame) = FirstFrameReader::new(stream);
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .handshake(TokioIo::new(io))
            .await
            .map_err(|error| error_chain(&error))?;
        let mut connection = Box::pin(connection);
        let first_frame = tokio::select! {
            // The first frame explains why the connection ended, so it is checked first.
            biased;
            frame = first_frame => frame.map_err(|_closed| NOT_ACCEPTED.to_owned())?,
            ended = &mut connection => {
                let why = ended.err().map(|error| error_chain(&error));
                return Err(why.unwrap_or_else(|| NOT_ACCEPTED.to_owned()));
            }
        };
        let streams_max = match first_frame {
            FirstFrame::Settings { streams_max } => streams_max,
            FirstFrame::Tls => {
                return Err(format!(
                    "the instance expects TLS, but its endpoint is registered as {endpoint}"
                ));
            }
            FirstFrame::Other => return Err("the instance does not support HTTP/2".to_owned()),
        };
        // The task ends when the last sender and the last stream are gone.
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                debug!(%endpoint, reason = error_chain(&error), "connection lost");
            }
        });
        Ok(OpenConnection {
            sender,
            authority,
            streams_max,
        })
    });
    match connected.await {
        Ok(connected) => connected.map_err(ConnectError::Refused),
        Err(_elapsed) => Err(ConnectError::Timeout(limit)),
    }
}

const NOT_ACCEPTED: &str = "connection closed before the instance accepted it";
