//! One connection to one peer.
//!
//! ```text
//!            call                   handshake
//!   idle ───────────► connecting ───────────► connected
//!    ▲  (after a pause)    │                      │
//!    └──── failed ─────────┴────── closed ────────┘
//! ```
//!
//! Calls wait while a connection is being established, within their own timeouts. During the pause
//! after a failure they fail at once with the last error. Any handshake with the peer, in either
//! direction, ends the pause.
//!
//! A call that finds its connection closed was not sent, so it is repeated once on a new connection.
//! The same holds if a peer has restarted, and refuses the old session of a gRPC connection.
//!
//! tonic reconnects by itself, always to the same URL. If the peer has got another URL, the old port
//! may still accept connections, for example with TLS in place of plain HTTP. So any failure closes
//! a connection whose URL is outdated.

use std::{
    fmt::Display,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use catena_api::peer::{HelloRequest, door_client::DoorClient};
use catena_runtime::{Duplex, NetError, watch};
use parking_lot::Mutex;
use tonic::transport::Endpoint;

use super::{
    CONNECTION_WINDOW_BYTES, KEEPALIVE, PROTOCOL_VERSION, STREAM_WINDOW_BYTES,
    dial::{dial, open_socket, uses_tls},
    grpc_session::GrpcSession,
    incarnations::IncarnationCheck,
    link::Link,
    network::TransportShared,
    status::from_status,
};
use crate::{CUSTOM_METHOD_MIN, runtime::timeout, wire::method};

/// Longest time to open a socket.
const SOCKET_MAX: Duration = Duration::from_secs(1);

/// Longest time to connect to one URL, including the handshake and the reports.
const CONNECT_MAX: Duration = Duration::from_secs(2);

/// The same with TLS, which needs more round trips. The peer may also resolve the names in the
/// certificate of this member.
const CONNECT_TLS_MAX: Duration = Duration::from_secs(5);

/// Pause after the first failure. Each further failure doubles it.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// Longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Calls in a row without an answer after which the connection is closed. Packets may be lost for
/// long before TCP notices.
const SILENT_CALLS_MAX: u32 = 5;

/// The kind of traffic that a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TrafficClass {
    /// Small messages that must not wait: votes, heartbeats, read indexes, and calls that other
    /// parts of a member send to the leader.
    Urgent,
    /// Entries, proposals and everything else.
    Bulk,
    /// Snapshots.
    Snapshot,
}

impl TrafficClass {
    /// The connection for a method.
    pub(super) fn of(method: u32) -> Self {
        match method {
            method::VOTE
            | method::PRE_VOTE
            | method::TRANSFER
            | method::TAKEOVER
            | method::REPORT
            | method::HEARTBEAT
            | method::READ_INDEX
            | method::GET_VOTE
            | CUSTOM_METHOD_MIN.. => TrafficClass::Urgent,
            method::SNAPSHOT => TrafficClass::Snapshot,
            _ => TrafficClass::Bulk,
        }
    }
}

/// An open connection with a session.
struct OpenConnection {
    url: String,
    carrier: Carrier,
    silent_calls: AtomicU32,
}

/// What carries the calls and streams of a connection.
enum Carrier {
    Link(Link),
    Grpc(Box<GrpcSession>),
}

#[derive(Clone)]
enum State {
    Idle {
        retry_at: Duration,
        /// The handshakes with the peer before the failure.
        handshakes: u64,
        error: NetError,
    },
    Connecting,
    Connected(Arc<OpenConnection>),
}

/// A connection to one peer, in any state. Clones share it.
#[derive(Clone)]
pub(super) struct PeerConnection {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<TransportShared>,
    to: u64,
    state: watch::Sender<State>,
    failures: AtomicU32,
    /// The task that connects.
    attempt: Mutex<Option<catena_runtime::Task>>,
}

impl PeerConnection {
    /// Creates an idle connection.
    pub(super) fn new(shared: Arc<TransportShared>, to: u64) -> Self {
        let idle = State::Idle {
            retry_at: Duration::ZERO,
            handshakes: 0,
            error: NetError::Unreachable("never connected".to_owned()),
        };
        Self {
            inner: Arc::new(Inner {
                shared,
                to,
                state: watch::Sender::new(idle),
                failures: AtomicU32::new(0),
                attempt: Mutex::default(),
            }),
        }
    }

    /// Sends one request and returns the answer.
    pub(super) async fn call(
        &self,
        method: u32,
        body: Bytes,
        limit: Duration,
    ) -> Result<Bytes, NetError> {
        let Inner { shared, to, .. } = self.inner.as_ref();
        let began = shared.runtime.clock.now();
        shared.observer.peer_sent(*to, body.len());

        let answer = self.request(method, body, limit).await;
        match &answer {
            Ok(body) => {
                shared.observer.peer_received(*to, body.len());
                if method == method::HEARTBEAT {
                    let took = shared.runtime.clock.now().saturating_sub(began);
                    shared.observer.peer_answered(*to, took);
                }
            }
            Err(_) => shared.observer.peer_failed(*to),
        }
        answer
    }

    async fn request(&self, method: u32, body: Bytes, limit: Duration) -> Result<Bytes, NetError> {
        let clock = self.inner.shared.runtime.clock.as_ref();
        let deadline = clock.now() + limit;
        let left = || deadline.saturating_sub(clock.now());
        let mut may_repeat = true;
        loop {
            let connected = timeout(clock, left(), self.connected()).await;
            let connection = connected
                .unwrap_or_else(|| Err(NetError::Unreachable("still connecting".to_owned())))?;
            let limit = left();
            let call = connection.call(method, body.clone(), limit);

            match timeout(clock, limit, call).await {
                Some(Ok(answer)) => {
                    connection.silent_calls.store(0, Ordering::Relaxed);
                    return Ok(answer);
                }
                Some(Err(error)) => {
                    self.call_failed(&connection, &error);
                    if !(may_repeat && matches!(error, NetError::Unreachable(_))) {
                        return Err(error);
                    }
                    may_repeat = false;
                }
                None => {
                    let silent = connection.silent_calls.fetch_add(1, Ordering::Relaxed) + 1;
                    if silent >= SILENT_CALLS_MAX {
                        self.disconnect(&connection, NetError::Timeout);
                    }
                    return Err(NetError::Timeout);
                }
            }
        }
    }

    /// Opens a stream.
    pub(super) async fn stream(&self, method: u32) -> Result<Duplex, NetError> {
        let mut may_repeat = true;
        loop {
            let connection = self.connected().await?;
            let error = match connection.stream(method).await {
                Ok(stream) => return Ok(stream),
                Err(error) => error,
            };
            self.call_failed(&connection, &error);
            if !(may_repeat && matches!(error, NetError::Unreachable(_))) {
                self.inner.shared.observer.peer_failed(self.inner.to);
                return Err(error);
            }
            may_repeat = false;
        }
    }

    /// Returns the open connection, or establishes one.
    async fn connected(&self) -> Result<Arc<OpenConnection>, NetError> {
        if let State::Connected(connection) = &*self.inner.state.borrow() {
            return Ok(connection.clone());
        }
        let mut state = self.inner.state.subscribe();
        loop {
            let now = state.borrow_and_update().clone();
            match now {
                State::Connected(connection) => return Ok(connection),
                State::Connecting => {}
                State::Idle {
                    retry_at,
                    handshakes,
                    error,
                } => {
                    let shared = &self.inner.shared;
                    let is_paused = shared.runtime.clock.now() < retry_at;
                    if is_paused && shared.handshakes.of(self.inner.to) == handshakes {
                        return Err(error);
                    }
                    self.connect();
                }
            }

            if state.changed().await.is_err() {
                return Err(NetError::Unreachable("transport is closed".to_owned()));
            }
        }
    }

    /// Starts to connect, unless an attempt is in progress.
    fn connect(&self) {
        let is_idle = self.inner.state.send_if_modified(|state| {
            let is_idle = matches!(state, State::Idle { .. });
            if is_idle {
                *state = State::Connecting;
            }
            is_idle
        });
        if !is_idle {
            return;
        }

        let inner = self.inner.clone();
        let attempt = Box::pin(async move { inner.attempt().await });

        // The lock is held until the task handle is stored. This attempt may fail and the next one
        // start before `spawn` returns. Storing the old handle then would replace and so abort the
        // new attempt, and all callers would wait forever.
        let mut task = self.inner.attempt.lock();
        *task = Some(self.inner.shared.runtime.tasks.spawn("connect", attempt));
    }

    /// Handles the failure of a call on this connection.
    fn call_failed(&self, connection: &Arc<OpenConnection>, error: &NetError) {
        // The connection is closed or the session is unknown, so further calls would fail too.
        let is_unreachable = matches!(error, NetError::Unreachable(_));
        let urls = self.inner.shared.addresses.urls(self.inner.to);
        if is_unreachable || !urls.contains(&connection.url) {
            self.disconnect(connection, error.clone());
        }
    }

    fn disconnect(&self, connection: &Arc<OpenConnection>, error: NetError) {
        let shared = &self.inner.shared;
        let retry_at = shared.runtime.clock.now();
        let handshakes = shared.handshakes.of(self.inner.to);
        self.inner.state.send_if_modified(|state| {
            let is_current = matches!(state, State::Connected(now) if Arc::ptr_eq(now, connection));
            if is_current {
                *state = State::Idle {
                    retry_at,
                    handshakes,
                    error,
                };
            }
            is_current
        });
    }
}

impl OpenConnection {
    async fn call(&self, method: u32, body: Bytes, limit: Duration) -> Result<Bytes, NetError> {
        match &self.carrier {
            Carrier::Link(link) => link.call(method, body, limit).await,
            // Boxed to keep the future of every call small.
            Carrier::Grpc(session) => Box::pin(session.call(method, body)).await,
        }
    }

    async fn stream(&self, method: u32) -> Result<Duplex, NetError> {
        match &self.carrier {
            Carrier::Link(link) => link.stream(method).await,
            Carrier::Grpc(session) => session.stream(method).await,
        }
    }
}

impl Inner {
    /// Tries each URL of the peer once.
    async fn attempt(&self) {
        let handshakes = self.shared.handshakes.of(self.to);
        let mut last = NetError::Unreachable(format!("no peer URL of {:x} is known", self.to));
        for url in self.shared.addresses.urls(self.to) {
            let clock = self.shared.runtime.clock.as_ref();
            let limit = match uses_tls(&url) {
                true => CONNECT_TLS_MAX,
                false => CONNECT_MAX,
            };
            let connected = timeout(clock, limit, self.open_session(&url)).await;
            let connected = connected
                .unwrap_or_else(|| Err(NetError::Unreachable(format!("{url} does not answer"))));
            match connected {
                Ok(connection) => {
                    self.failures.store(0, Ordering::Relaxed);
                    self.shared.handshakes.count(self.to);
                    tracing::debug!(peer = format_args!("{:x}", self.to), url, "connected");
                    self.state
                        .send_replace(State::Connected(Arc::new(connection)));
                    return;
                }
                Err(error) => last = error,
            }
        }

        let failures = self.failures.fetch_add(1, Ordering::Relaxed);
        let pause = PAUSE_MIN
            .saturating_mul(1 << failures.min(5))
            .min(PAUSE_MAX);

        if failures == 0 {
            tracing::warn!(
                peer = format_args!("{:x}", self.to),
                error = %last,
                "cannot connect to peer"
            );
        }

        self.state.send_replace(State::Idle {
            retry_at: self.shared.runtime.clock.now() + pause,
            handshakes,
            error: last,
        });
    }

    async fn open_session(&self, url: &str) -> Result<OpenConnection, NetError> {
        let configure = |endpoint: Endpoint| {
            endpoint
                .initial_stream_window_size(STREAM_WINDOW_BYTES)
                .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
                .http2_keep_alive_interval(KEEPALIVE)
                .keep_alive_timeout(KEEPALIVE)
                .keep_alive_while_idle(true)
        };

        let channel = dial(url, &self.shared.tls, SOCKET_MAX, configure).await?;
        let own = self.shared.identity;
        let hello = HelloRequest {
            protocol_version: PROTOCOL_VERSION + self.shared.level.get(),
            cluster_id: own.cluster_id,
            from: own.member_id,
            to: self.to,
            incarnation: own.incarnation,
        };

        let hello = super::level::announcing(hello);
        let answer = DoorClient::new(channel.clone()).hello(hello).await;
        let answer = answer.map_err(|status| match status.code() {
            // A member that waits for its place serves no handshakes.
            tonic::Code::Unimplemented => {
                NetError::Unreachable(format!("{url} has no running member"))
            }
            _ => from_status(&status),
        });

        let answer = match answer {
            Err(NetError::Refused(text)) if self.shared.ignores_refusal(self.to, &text) => {
                self.shared.introducer.note_old_member(self.to);
                return Err(NetError::Refused(format!(
                    "{url} has data from before the restore"
                )));
            }
            answer => answer?.into_inner(),
        };

        let carrier = if answer.has_links {
            drop(channel);
            Carrier::Link(self.open_link(url, &answer.session).await?)
        } else {
            let observer = self.shared.observer.clone();
            Carrier::Grpc(Box::new(GrpcSession::new(
                channel,
                &answer.session,
                self.to,
                observer,
            )?))
        };
        let connection = OpenConnection {
            url: url.to_owned(),
            carrier,
            silent_calls: AtomicU32::new(0),
        };
        self.check_peer(&connection, answer.incarnation).await?;
        Ok(connection)
    }

    async fn open_link(&self, url: &str, session: &str) -> Result<Link, NetError> {
        let unreachable = |error: &dyn Display| NetError::Unreachable(format!("{url}: {error}"));
        let socket = open_socket(url.to_owned(), self.shared.tls.clone(), SOCKET_MAX).await;
        let socket = socket.map_err(|error| unreachable(&error))?;

        let clock = self.shared.runtime.clock.clone();
        let link = Link::open(
            socket,
            session,
            self.to,
            clock,
            self.shared.observer.clone(),
        );
        link.await.map_err(|error| unreachable(&error))
    }

    /// Refuses a peer that has another history, or has lost its data. Otherwise it could receive
    /// entries under an id that has acknowledged others before.
    async fn check_peer(
        &self,
        connection: &OpenConnection,
        incarnation: u64,
    ) -> Result<(), NetError> {
        let check = self.shared.incarnations.check(self.to, incarnation);
        let call = |method, body| async move {
            let answer = connection.call(method, body, CONNECT_TLS_MAX).await;
            // The call that waits for this connection has certainly not been sent.
            answer.map_err(|error| match error {
                refused @ NetError::Refused(_) => refused,
                error => NetError::Unreachable(error.to_string()),
            })
        };
        let is_stranger = check == IncarnationCheck::Differs;
        self.shared
            .introducer
            .introduce(self.to, is_stranger, call)
            .await?;

        match check {
            IncarnationCheck::Matches => Ok(()),
            // Without the prefix, this member would conclude that it was refused itself, and stop.
            IncarnationCheck::Differs => Err(NetError::Refused(format!(
                "peer: {}",
                method::data_loss_refusal(self.to)
            ))),
            IncarnationCheck::Unknown => {
                let recorded = self.shared.record_incarnation(self.to, incarnation).await;
                recorded.map_err(|status| NetError::Unreachable(status.message().to_owned()))
            }
        }
    }
}
