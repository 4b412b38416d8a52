//! HTTP/1.1 connections: as many for each instance as there are concurrent calls.
//!
//! The pool of hyper-util is not used, because it cannot end a connection at the time that the server
//! has announced, and because it shares connections between threads.

use std::{collections::HashMap, sync::Arc, time::Duration};

use http::{HeaderMap, HeaderName, HeaderValue, Request, Uri, header};
use hyper::{body::Body, client::conn::http1};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::{
    task::AbortHandle,
    time::{Instant, timeout},
};

use super::{
    connector::{Connector, retirement},
    pool::{ConnectionGuard, FailureKind, PoolKey, ResponseHead, SendFailure, error_chain},
    stream::ReadAfterReset,
    tls::HTTP1,
};
use crate::{
    Endpoint,
    balance::InstanceKey,
    channel::{ChannelOptions, replay_body::RequestBody},
};

/// The most idle connections of a runtime to one instance. With fewer than there are concurrent
/// calls, connections would be opened and closed all the time.
const IDLE_CONNECTIONS_MAX: usize = 256;

/// A connection is given up this long before the server closes it, so that no request meets the close.
const KEEP_ALIVE_MARGIN: Duration = Duration::from_secs(1);

const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");

/// The idle connections. The last one of a list was used last, and is used next, so that surplus
/// connections expire.
type IdleConnections = Mutex<HashMap<PoolKey, Vec<Connection>>>;

/// The pool.
#[derive(Debug)]
pub(super) struct Http1Pool {
    connector: Connector,
    idle_limit: Duration,
    idle: Arc<IdleConnections>,
}

#[derive(Debug)]
struct Connection {
    sender: http1::SendRequest<RequestBody>,
    /// The `Host` of requests that have none.
    host: HeaderValue,
    task: AbortHandle,
    /// From when on it gets no requests, however busy it is.
    retirement: Option<Instant>,
    /// From when on it gets no requests, unless it is used before.
    expiry: Option<Instant>,
}

/// A connection that is in use. It returns to the pool when this is dropped.
#[derive(Debug)]
pub(in crate::channel) struct Lease {
    idle: Arc<IdleConnections>,
    key: PoolKey,
    connection: Option<Connection>,
    /// Whether the server has refused a request with a body, which it may never read.
    is_upload_refused: bool,
}

impl Connection {
    fn is_usable(&self, now: Instant) -> bool {
        let mut ends = self.retirement.into_iter().chain(self.expiry);
        ends.all(|end| now < end) && !self.sender.is_closed()
    }
}

impl Http1Pool {
    pub(super) fn new(options: &ChannelOptions) -> Self {
        Self {
            connector: Connector::new(options, HTTP1),
            idle_limit: options.idle,
            idle: Arc::default(),
        }
    }

    pub(super) async fn send(
        &self,
        key: PoolKey,
        endpoint: &Endpoint,
        mut request: Request<RequestBody>,
    ) -> Result<ResponseHead, SendFailure> {
        let now = Instant::now();
        let mut connection = match self.take_idle(key, now) {
            Some(connection) => connection,
            // Boxed, so that the futures of all other calls stay small.
            None => Box::pin(self.connect(endpoint)).await?,
        };
        if request.uri().authority().is_some() {
            let target = request.uri().path_and_query().cloned();
            *request.uri_mut() = target.map(Uri::from).unwrap_or_default();
        }
        let host = request.headers_mut().entry(header::HOST);
        host.or_insert_with(|| connection.host.clone());
        let has_body = !request.body().is_end_stream();
        let sent = connection.sender.try_send_request(request).await;
        let response = sent.map_err(|mut error| {
            let is_unsent = error.take_message().is_some();
            send_failure(&error.into_error(), is_unsent)
        })?;
        connection.expiry = match keep_alive(response.headers()) {
            Some(announced) => Instant::now().checked_add(announced.min(self.idle_limit)),
            None => now.checked_add(self.idle_limit),
        };
        let lease = Lease {
            idle: self.idle.clone(),
            key,
            connection: Some(connection),
            is_upload_refused: has_body && response.status().as_u16() >= 400,
        };
        Ok(ResponseHead {
            response,
            connection: ConnectionGuard::Http1(lease),
        })
    }

    fn take_idle(&self, key: PoolKey, now: Instant) -> Option<Connection> {
        let mut idle = self.idle.lock();
        let connections = idle.get_mut(&key)?;
        for index in (0..connections.len()).rev() {
            if !connections[index].is_usable(now) {
                connections.remove(index);
            // Otherwise, it is still finishing its last request.
            } else if connections[index].sender.is_ready() {
                return Some(connections.remove(index));
            }
        }
        None
    }

    async fn connect(&self, endpoint: &Endpoint) -> Result<Connection, SendFailure> {
        let connecting = async {
            let host = host_header(endpoint)?;
            let stream = ReadAfterReset(self.connector.connect(endpoint).await?);
            let handshake = http1::handshake(TokioIo::new(stream)).await;
            let (sender, connection) = handshake.map_err(|error| error_chain(&error))?;
            Ok(Connection {
                sender,
                host,
                // The task ends when the sender is gone and the response has ended. Errors are
                // reported to the request.
                task: tokio::spawn(connection.with_upgrades()).abort_handle(),
                retirement: retirement(endpoint),
                expiry: None,
            })
        };
        let limit = self.connector.limit;
        let connected = timeout(limit, connecting).await;
        let connected = connected.unwrap_or_else(|_| Err(format!("no response within {limit:?}")));
        connected.map_err(|reason| SendFailure {
            kind: FailureKind::Unreachable,
            reason,
        })
    }

    pub(super) fn retain(&self, is_listed: &dyn Fn(InstanceKey) -> bool) {
        let now = Instant::now();
        self.idle.lock().retain(|key, connections| {
            connections.retain(|connection| connection.is_usable(now));
            is_listed(key.instance) && !connections.is_empty()
        });
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.idle.lock().values().map(Vec::len).sum()
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let Some(connection) = self.connection.take() else {
            return;
        };
        if self.is_upload_refused && !connection.sender.is_ready() {
            connection.task.abort();
        } else if !connection.sender.is_closed() {
            let mut idle = self.idle.lock();
            let connections = idle.entry(self.key).or_default();
            if connections.len() == IDLE_CONNECTIONS_MAX {
                connections.remove(0);
            }
            connections.push(connection);
        }
    }
}

fn send_failure(error: &hyper::Error, is_unsent: bool) -> SendFailure {
    let kind = if error.is_parse() {
        FailureKind::InvalidResponse
    } else if is_unsent {
        FailureKind::Refused
    } else {
        FailureKind::Lost
    };
    let reason = error_chain(error);
    SendFailure { kind, reason }
}

/// The address, without the default port of the scheme.
fn host_header(endpoint: &Endpoint) -> Result<HeaderValue, String> {
    let default_port = match endpoint.scheme.is_secure() {
        true => ":443",
        false => ":80",
    };
    let address = endpoint.address();
    let host = address.strip_suffix(default_port).unwrap_or(&address);
    HeaderValue::from_str(host).map_err(|error| error_chain(&error))
}

/// How long the connection may be idle, if the server has sent `Keep-Alive: timeout=SECONDS`.
fn keep_alive(headers: &HeaderMap) -> Option<Duration> {
    let parameters = headers.get(KEEP_ALIVE)?.to_str().ok()?.split(',');
    let mut parameters = parameters.filter_map(|parameter| parameter.split_once('='));
    let (_, seconds) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("timeout"))?;
    let announced = Duration::from_secs(seconds.trim().trim_matches('"').parse().ok()?);
    Some(announced - KEEP_ALIVE_MARGIN.min(announced / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_is_given_up_before_the_announced_time() {
        for (value, millis) in [
            ("timeout=5, max=100", Some(4000)),
            ("max=100, Timeout = \"2\"", Some(1000)),
            ("timeout=1", Some(500)),
            ("timeout=0", Some(0)),
            ("timeout=-1", None),
            ("max=100", None),
        ] {
            let headers = HeaderMap::from_iter([(KEEP_ALIVE, value.parse().unwrap())]);
            assert_eq!(keep_alive(&headers), millis.map(Duration::from_millis));
        }
    }
}
