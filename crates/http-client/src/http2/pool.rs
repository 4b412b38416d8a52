//! HTTP/2 connections: one for each instance, and further ones while the others are nearly full.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use catena_util::task::spawn;
use foldhash::HashMap;
use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use http::Response;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::connection::{ConnectError, Connection};
use crate::{
    Attempt, Endpoint, FailureKind, Options, ReceivedBody, SendFailure,
    connector::{Connector, retirement},
    pool::PoolKey,
    tls::HTTP2,
};

/// The most connections to one instance for calls with a near deadline. More connections would only
/// overload the instance, which limits the streams of each connection for that reason. The balancer
/// can use other instances.
const CONNECTIONS_MAX: usize = 2;

/// The most connections to one instance for all other calls. These are mostly idle
/// streams, such as chats, and a client can have thousands of them.
const STREAM_CONNECTIONS_MAX: usize = 64;

/// Another connection is opened when more than this percentage of the streams is in use, before
/// calls have to wait.
const BUSY_PERCENT: u64 = 80;

/// After a connection timed out, no further attempt is made for this time, because each would cost
/// a call the full connect timeout. (A refused connection fails at once and is retried at once.)
/// The same pause applies after a further connection was refused.
const RECONNECT_PAUSE: Duration = Duration::from_secs(2);

/// A connection being opened, shared by the calls that wait for it.
type Connecting = Shared<BoxFuture<'static, Result<Arc<Connection>, ConnectError>>>;

/// The connections of a channel.
#[derive(Debug)]
pub(crate) struct Http2Pool {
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
    streams: OpenStreams,
    used_at: Instant,
    /// From when on it gets no new calls.
    retirement: Option<Instant>,
}

/// The number of open streams of a connection. Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenStreams(Arc<AtomicU32>);

impl OpenStreams {
    pub(super) fn count(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    fn add(&self) -> StreamGuard {
        self.0.fetch_add(1, Ordering::Relaxed);
        StreamGuard(Arc::clone(&self.0))
    }
}

/// Counts an open stream of a connection until it is dropped.
#[derive(Debug)]
pub(super) struct StreamGuard(Arc<AtomicU32>);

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
    /// Starts a task that opens a connection. The task is limited by the connect timeout.
    ///
    /// The calls that wait for the connection do not open it themselves, because all of them may be
    /// cancelled. Nothing would then poll the connection until the next call, which would get a
    /// timeout although the instance responds.
    fn open(connector: &Connector, endpoint: &Endpoint<'_>) -> Self {
        let streams = OpenStreams::default();
        let connecting = Connection::open(
            connector.clone(),
            endpoint.clone().into_owned(),
            streams.clone(),
        );
        let connecting = connecting.boxed().shared();
        spawn(connecting.clone());
        Self {
            connecting,
            streams,
            used_at: Instant::now(),
            retirement: retirement(endpoint),
        }
    }

    /// Whether the connection has ended, is retired or could not be opened.
    fn is_closed(&self) -> bool {
        let is_retired = || self.retirement.is_some_and(|end| end <= Instant::now());
        match self.connecting.peek() {
            None => false,
            Some(Ok(open)) => open.is_closed() || is_retired(),
            Some(Err(_)) => true,
        }
    }

    fn is_in_use(&self) -> bool {
        self.streams.count() > 0
    }

    fn load(&self) -> Load {
        let Some(Ok(open)) = self.connecting.peek() else {
            return Load::Unknown;
        };
        let (used, max) = (self.streams.count(), open.streams_max);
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
        (self.connecting.clone(), self.streams.add())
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
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            connector: Connector::new(options, HTTP2),
            instances: Mutex::default(),
        }
    }

    pub(crate) fn retain(&self, idle: Duration, is_listed: &dyn Fn(u64) -> bool) {
        let mut instances = self.instances.lock();
        instances.retain(|key, instance| {
            instance
                .connections
                .retain(|connection| connection.is_in_use() || connection.used_at.elapsed() < idle);

            if !is_listed(key.instance) {
                // A frozen process loses its lease. Its streams end if it does not answer a ping.
                let opened = instance
                    .connections
                    .iter()
                    .filter_map(|pooled| pooled.connecting.peek());
                opened
                    .flatten()
                    .for_each(|connection| connection.probe.notify_one());
                return false;
            }
            !instance.connections.is_empty() || is_recent(instance.unresponsive_since)
        });
    }

    pub(crate) fn connections(&self) -> usize {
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
        endpoint: &Endpoint<'_>,
        connections_max: usize,
    ) -> Result<(Arc<Connection>, StreamGuard), ConnectError> {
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
        endpoint: &Endpoint<'_>,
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
                .push(PooledConnection::open(&self.connector, endpoint));
        } else if instance.wants_another(connections_max) {
            instance
                .connections
                .push(PooledConnection::open(&self.connector, endpoint));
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

    pub(crate) async fn send(
        &self,
        key: PoolKey,
        endpoint: &Endpoint<'_>,
        attempt: Attempt<'_>,
    ) -> Result<Response<ReceivedBody>, SendFailure> {
        let connections_max = if attempt.may_be_stream {
            STREAM_CONNECTIONS_MAX
        } else {
            CONNECTIONS_MAX
        };
        let connected = self.sender(key, endpoint, connections_max).await;
        let (connection, guard) = connected.map_err(|error| SendFailure {
            kind: FailureKind::Unreachable,
            reason: error.to_string(),
        })?;
        let response = connection.send(attempt, guard).await?;
        Ok(response.map(ReceivedBody::Http2))
    }
}
