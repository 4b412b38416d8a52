//! [`Pool`]: the connections of a channel, of either protocol.

use std::time::Duration;

use http::{Request, Response};
use hyper::body::Incoming;
use tokio::runtime::{self, Handle};

use super::{
    http1_pool::{Http1Pool, Lease},
    http2_pool::{Http2Pool, StreamGuard},
};
use crate::{
    Endpoint,
    balance::InstanceKey,
    channel::{ChannelOptions, replay_body::RequestBody, timeout::Protocol},
};

/// The connections of a channel.
#[derive(Debug)]
pub(crate) struct Pool(Kind);

#[derive(Debug)]
enum Kind {
    Http1(Http1Pool),
    Http2(Http2Pool),
}

/// Each tokio runtime has its own connections to an instance. A connection is a task of the runtime
/// that has opened it, so a call from another runtime would have to wake another thread twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct PoolKey {
    runtime: runtime::Id,
    pub(super) instance: InstanceKey,
}

/// The response head of a successful attempt.
pub(in crate::channel) struct ResponseHead {
    pub(in crate::channel) response: Response<Incoming>,
    pub(in crate::channel) connection: ConnectionGuard,
}

/// Marks a connection as in use. Drop it at the end of the response.
#[derive(Debug)]
#[expect(dead_code, reason = "the fields act when they are dropped")]
pub(in crate::channel) enum ConnectionGuard {
    Http1(Lease),
    Http2(StreamGuard),
}

/// An attempt without a response.
#[derive(Debug)]
pub(in crate::channel) struct SendFailure {
    pub(in crate::channel) kind: FailureKind,
    pub(in crate::channel) reason: String,
}

/// What is known about a request without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::channel) enum FailureKind {
    /// No connection could be made.
    Unreachable,
    /// The instance has not processed the request.
    Refused,
    /// The instance may have processed the request.
    Lost,
    /// The response is not valid HTTP.
    InvalidResponse,
}

impl Pool {
    pub(in crate::channel) fn new(protocol: Protocol, options: &ChannelOptions) -> Self {
        Self(match protocol {
            Protocol::Http => Kind::Http1(Http1Pool::new(options)),
            Protocol::Grpc => Kind::Http2(Http2Pool::new(options)),
        })
    }

    /// Makes one attempt and waits for the response head. Only the path and the query of the
    /// request's URI are used. Dropping the future resets the stream or closes the connection.
    pub(in crate::channel) async fn send(
        &self,
        instance: InstanceKey,
        endpoint: &Endpoint,
        request: Request<RequestBody>,
    ) -> Result<ResponseHead, SendFailure> {
        let runtime = Handle::current().id();
        let key = PoolKey { runtime, instance };
        match &self.0 {
            Kind::Http1(pool) => pool.send(key, endpoint, request).await,
            Kind::Http2(pool) => pool.send(key, endpoint, request).await,
        }
    }

    /// Sends a health check.
    pub(crate) async fn probe(
        &self,
        instance: InstanceKey,
        endpoint: &Endpoint,
        request: Request<tonic::body::Body>,
    ) -> Result<Response<Incoming>, String> {
        let request = request.map(RequestBody::single_use);
        let sent = self.send(instance, endpoint, request).await;
        Ok(sent.map_err(|failure| failure.reason)?.response)
    }

    /// Removes connections that were `idle` for too long, and those of instances that are no longer
    /// listed. Running calls continue.
    pub(in crate::channel) fn retain(
        &self,
        idle: Duration,
        is_listed: &dyn Fn(InstanceKey) -> bool,
    ) {
        match &self.0 {
            Kind::Http1(pool) => pool.retain(is_listed),
            Kind::Http2(pool) => pool.retain(idle, is_listed),
        }
    }

    /// The number of connections in the pool.
    #[cfg(test)]
    pub(in crate::channel) fn len(&self) -> usize {
        match &self.0 {
            Kind::Http1(pool) => pool.len(),
            Kind::Http2(pool) => pool.len(),
        }
    }
}

/// An error's message with those of its sources, which hyper's own messages leave out.
pub(in crate::channel) fn error_chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}
