//! [`Http1Pool`]: as many connections to each instance as there are concurrent calls.

use std::{fmt, sync::Arc, time::Duration};

use catena_util::{error_chain, task::spawn};
use foldhash::HashMap;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Response, Uri, header};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::connection::Connection;
use crate::{
    Attempt, Endpoint, FailureKind, Options, ReceivedBody, SendFailure,
    connector::{Connector, retirement},
    pool::PoolKey,
    stream::Stream,
    tls::HTTP1,
};

/// The most idle connections of a runtime to one instance. With fewer than there are concurrent
/// calls, connections would be opened and closed all the time.
const IDLE_CONNECTIONS_MAX: usize = 256;

/// The pool.
#[derive(Debug)]
pub(crate) struct Http1Pool {
    connector: Connector,
    idle_limit: Duration,
    idle: Mutex<HashMap<PoolKey, Arc<IdleConnections>>>,
}

/// The idle connections to one instance. The one that was used last is used next, so that surplus
/// connections expire.
#[derive(Default)]
#[expect(
    clippy::vec_box,
    reason = "a connection is large, and moves with each request"
)]
pub(super) struct IdleConnections(Mutex<Vec<Box<Connection>>>);

impl IdleConnections {
    pub(super) fn add(&self, connection: Box<Connection>) {
        let mut connections = self.0.lock();
        if connections.len() < IDLE_CONNECTIONS_MAX {
            connections.push(connection);
        }
    }

    fn take(&self, now: Instant) -> Option<Box<Connection>> {
        loop {
            let mut connection = self.0.lock().pop()?;
            if connection.is_usable(now) {
                return Some(connection);
            }
        }
    }
}

impl fmt::Debug for IdleConnections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdleConnections").finish_non_exhaustive()
    }
}

impl Http1Pool {
    pub(crate) fn new(options: &Options) -> Self {
        Self {
            connector: Connector::new(options, HTTP1),
            idle_limit: options.idle,
            idle: Mutex::default(),
        }
    }

    pub(crate) async fn send(
        &self,
        key: PoolKey,
        endpoint: &Endpoint<'_>,
        attempt: Attempt<'_>,
    ) -> Result<Response<ReceivedBody>, SendFailure> {
        // Rare steps are boxed, so that the futures of all other calls stay small.
        if attempt.head.headers.contains_key(header::UPGRADE) {
            return self.send_upgrade(endpoint, attempt).await;
        }

        let now = Instant::now();
        let idle = self.idle.lock().entry(key).or_default().clone();
        let connection = match idle.take(now) {
            Some(connection) => connection,
            None => {
                let (stream, host) = Box::pin(self.connect(endpoint)).await?;
                Connection::new(stream, host, Arc::downgrade(&idle), retirement(endpoint))
            }
        };
        let response = connection.send(attempt, now, self.idle_limit).await?;
        Ok(response.map(ReceivedBody::Http1))
    }

    /// Sends a request for another protocol, such as a WebSocket, on a connection of its own. Only
    /// hyper's client can give the caller that connection with `hyper::upgrade::on`.
    // Boxed, so that only this crate compiles the future.
    fn send_upgrade<'a>(
        &'a self,
        endpoint: &'a Endpoint<'a>,
        attempt: Attempt<'a>,
    ) -> BoxFuture<'a, Result<Response<ReceivedBody>, SendFailure>> {
        Box::pin(async move {
            let (stream, host) = self.connect(endpoint).await?;
            let mut request = attempt.copy_head().map(|()| attempt.body);
            let target = request.uri().path_and_query().cloned();
            *request.uri_mut() = target.map(Uri::from).unwrap_or_default();
            request.headers_mut().entry(header::HOST).or_insert(host);

            let failure = |error: hyper::Error| SendFailure {
                kind: match error.is_parse() {
                    true => FailureKind::InvalidResponse,
                    false => FailureKind::Lost,
                },
                reason: error_chain(&error),
            };

            let handshake = http1::Builder::new()
                .ignore_invalid_headers_in_responses(true)
                .handshake(TokioIo::new(stream))
                .await;
            let (mut sender, connection) = handshake.map_err(failure)?;
            // The task ends with the response, to which it also reports its errors.
            spawn(connection.with_upgrades());
            let response = sender.send_request(request).await.map_err(failure)?;
            Ok(response.map(ReceivedBody::Hyper))
        })
    }

    /// Returns a new connection, and the `Host` for it.
    async fn connect(&self, endpoint: &Endpoint<'_>) -> Result<(Stream, HeaderValue), SendFailure> {
        let limit = self.connector.limit;
        let stream = timeout(limit, self.connector.connect(endpoint)).await;
        let stream = stream.unwrap_or_else(|_| Err(format!("no response within {limit:?}")));
        let connected = stream.and_then(|stream| Ok((stream, host_header(endpoint)?)));
        connected.map_err(|reason| SendFailure {
            kind: FailureKind::Unreachable,
            reason,
        })
    }

    pub(crate) fn retain(&self, is_listed: &dyn Fn(u64) -> bool) {
        let now = Instant::now();
        self.idle.lock().retain(|key, idle| {
            let mut connections = idle.0.lock();
            connections.retain_mut(|connection| connection.is_usable(now));
            is_listed(key.instance)
        });
    }

    pub(crate) fn connections(&self) -> usize {
        let idle = self.idle.lock();
        idle.values().map(|idle| idle.0.lock().len()).sum()
    }
}

/// The address, without the default port of the scheme.
fn host_header(endpoint: &Endpoint<'_>) -> Result<HeaderValue, String> {
    let default_port = match endpoint.is_secure {
        true => ":443",
        false => ":80",
    };
    let address = endpoint.address();
    let host = address.strip_suffix(default_port).unwrap_or(&address);
    HeaderValue::from_str(host).map_err(|error| error_chain(&error))
}
