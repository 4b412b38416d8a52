//! gRPC calls to other processes. They carry the remaining time of the deadline, the trace, the
//! language and the authorization.
//!
//! The timeout of a call is set with `tonic::Request::set_timeout`. The default is the time limit of the
//! [`Outbound`]. While a request is being handled, the call gets at most the remaining time of that
//! request.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use tonic::{Status, body::Body};
use tower::{Layer, Service};

use crate::{
    deadline::{self, Deadline, GRPC_TIMEOUT, grpc_timeout_value, header},
    error::{Error, reasons},
    future::boxed,
    protocol::Protocol,
    request::context,
};

/// Any error of a transport.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A connection to a service in another process, possibly load balanced.
///
/// Its errors are [`Error`]s already, so callers can return them unchanged.
pub type Transport = tower::util::BoxCloneSyncService<Request<Body>, Response<Body>, Error>;

/// The default time limit of a unary call.
pub const UNARY_LIMIT: Duration = Duration::from_secs(2);

/// The default time limit of a streaming call, from its start to the end of the response.
pub const STREAM_LIMIT: Duration = Duration::from_secs(30);

/// A [`tower::Layer`] that makes outgoing calls part of the current request. Clones, and the
/// transports created from them, share one time limit.
#[derive(Clone, Debug)]
pub struct Outbound {
    limit: Arc<ArcSwap<Duration>>,
}

impl Default for Outbound {
    fn default() -> Self {
        Self::new(UNARY_LIMIT)
    }
}

impl Outbound {
    /// Creates the layer with a time limit for each call.
    pub fn new(limit: Duration) -> Self {
        Self {
            limit: Arc::new(ArcSwap::from_pointee(limit)),
        }
    }

    /// Creates the layer for streaming calls, with [`STREAM_LIMIT`].
    pub fn for_streams() -> Self {
        Self::new(STREAM_LIMIT)
    }

    /// Creates the layer for long-lived streams, without a default time limit.
    pub fn without_limit() -> Self {
        Self::new(Duration::MAX)
    }

    /// Changes the time limit. Calls in progress keep theirs.
    pub fn set_limit(&self, limit: Duration) {
        self.limit.store(Arc::new(limit));
    }

    /// The current time limit.
    pub(crate) fn limit(&self) -> Duration {
        **self.limit.load()
    }

    /// Wraps a transport of any kind.
    pub fn transport<S>(&self, service: S) -> Transport
    where
        S: Service<Request<Body>> + Clone + Send + Sync + 'static,
        S::Response: IntoGrpc,
        S::Error: Into<BoxError>,
        S::Future: Send,
    {
        Transport::new(self.layer(service))
    }
}

/// A response of any transport.
pub trait IntoGrpc {
    /// Converts the body to tonic's.
    fn into_grpc(self) -> Response<Body>;
}

impl<B> IntoGrpc for Response<B>
where
    B: http_body::Body<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    fn into_grpc(self) -> Response<Body> {
        self.map(Body::new)
    }
}

impl<S> Layer<S> for Outbound {
    type Service = OutboundService<S>;

    fn layer(&self, inner: S) -> OutboundService<S> {
        OutboundService {
            limit: self.limit.clone(),
            inner,
        }
    }
}

/// A transport wrapped by [`Outbound`].
#[derive(Clone, Debug)]
pub struct OutboundService<S> {
    limit: Arc<ArcSwap<Duration>>,
    inner: S,
}

impl<S> Service<Request<Body>> for OutboundService<S>
where
    S: Service<Request<Body>> + Clone + Send + 'static,
    S::Response: IntoGrpc,
    S::Error: Into<BoxError>,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.inner
            .poll_ready(cx)
            .map_err(|error| transport_error(error.into()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        // `poll_ready` applies to this instance, so it is used for the call and replaced by a
        // clone.
        let clone = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, clone);

        let limit = **self.limit.load();
        boxed(|| async move {
            let headers = request.headers_mut();
            let requested = header::grpc_timeout(headers)?;
            let limit = deadline::outbound_timeout(requested.unwrap_or(limit))?;
            context::inject_headers(headers);

            let Some(deadline) = Deadline::after(Instant::now(), limit) else {
                // The call has no limit.
                let response = inner.call(request).await;
                let response = response.map_err(|error| transport_error(error.into()))?;
                return Ok(response.into_grpc());
            };

            // The callee gets the same limit in a header. The limit is enforced here as well, for
            // callees that ignore the header.
            if requested != Some(limit) {
                headers.insert(GRPC_TIMEOUT, grpc_timeout_value(limit));
            }

            let response = deadline.enforce(inner.call(request)).await?;
            let response = response
                .map_err(|error| transport_error(error.into()))?
                .into_grpc();
            Ok(response
                .map(|body| deadline::body::limit(body, Protocol::Grpc, deadline, Body::new)))
        })
    }
}

/// Converts the error of a transport.
fn transport_error(error: BoxError) -> Error {
    match error.downcast::<Error>() {
        Ok(error) => *error,
        Err(error) => match error.downcast::<Status>() {
            Ok(status) => Error::from(*status),
            // tonic's channel also enforces the timeout header, and reports it as another error.
            Err(error) if is_timeout(error.as_ref()) => {
                Error::of(&reasons::DEADLINE_EXCEEDED).with_source(error)
            }
            Err(error) => Error::of(&reasons::UPSTREAM_UNAVAILABLE).with_source(error),
        },
    }
}

fn is_timeout(error: &(dyn std::error::Error + 'static)) -> bool {
    error.is::<tonic::TimeoutExpired>() || error.source().is_some_and(is_timeout)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use tower::{ServiceExt, service_fn};

    use super::*;

    /// The timeout in the header that the callee receives, in whole seconds.
    async fn timeout_sent(outbound: &Outbound, own: Option<Duration>) -> Option<u64> {
        let (sender, mut seen) = tokio::sync::mpsc::channel(1);
        let callee = service_fn(move |request: Request<Body>| {
            let timeout = header::grpc_timeout(request.headers()).unwrap();
            sender.try_send(timeout).unwrap();
            async { Ok::<_, Infallible>(Response::new(Body::empty())) }
        });
        let mut request = Request::new(Body::empty());
        if let Some(own) = own {
            let value = grpc_timeout_value(own);
            request.headers_mut().insert(GRPC_TIMEOUT, value);
        }
        outbound.transport(callee).oneshot(request).await.unwrap();
        let timeout = seen.recv().await.unwrap();
        timeout.map(|timeout| timeout.as_millis().div_ceil(1000) as u64)
    }

    #[tokio::test]
    async fn the_callers_own_timeout_replaces_the_default() {
        let own = Some(Duration::from_secs(7));
        for (outbound, default) in [
            (Outbound::default(), Some(2)),
            (Outbound::for_streams(), Some(30)),
            (Outbound::without_limit(), None),
        ] {
            assert_eq!(timeout_sent(&outbound, None).await, default);
            assert_eq!(timeout_sent(&outbound, own).await, Some(7));
            let request = Deadline::after(Instant::now(), Duration::from_secs(1)).unwrap();
            let nested = request.enforce(timeout_sent(&outbound, own)).await;
            assert_eq!(nested.unwrap(), Some(1));
        }
    }
}
