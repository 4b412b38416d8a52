//! [`Pool`]: the connections of a channel, of either protocol.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use hyper::body::Body;
use tokio::runtime::{self, Handle};

use super::{Attempt, ReceivedBody, SendFailure, http1::Http1Pool, http2::Http2Pool};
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

/// Each tokio runtime has its own connections to an instance. The events of a connection go to the
/// runtime that has opened it, which would have to wake the thread of a call in another runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct PoolKey {
    runtime: runtime::Id,
    pub(super) instance: InstanceKey,
}

impl Pool {
    pub(in crate::channel) fn new(protocol: Protocol, options: &ChannelOptions) -> Self {
        Self(match protocol {
            Protocol::Http => Kind::Http1(Http1Pool::new(options)),
            Protocol::Grpc => Kind::Http2(Http2Pool::new(options)),
        })
    }

    /// Makes one attempt and waits for the response head.
    /// Dropping the future resets the stream or closes the connection.
    pub(in crate::channel) async fn send(
        &self,
        instance: InstanceKey,
        endpoint: &Endpoint,
        attempt: Attempt<'_>,
    ) -> Result<Response<ReceivedBody>, SendFailure> {
        let runtime = Handle::current().id();
        let key = PoolKey { runtime, instance };
        match &self.0 {
            Kind::Http1(pool) => pool.send(key, endpoint, attempt).await,
            Kind::Http2(pool) => pool.send(key, endpoint, attempt).await,
        }
    }

    /// Sends a health check.
    pub(crate) async fn probe(
        &self,
        instance: InstanceKey,
        endpoint: &Endpoint,
        request: Request<tonic::body::Body>,
    ) -> Result<Response<impl Body<Data = Bytes, Error = String> + use<>>, String> {
        let (head, body) = request.into_parts();
        let attempt = Attempt {
            trace: crate::health::unsampled_headers().collect(),
            head: &head,
            body: RequestBody::single_use(body),
            timeout: None,
        };
        let sent = self.send(instance, endpoint, attempt).await;
        sent.map_err(|failure| failure.reason)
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
