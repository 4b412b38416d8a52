//! [`ProtectedClient`]: a client whose calls are protected.

use std::task::{Context, Poll};

use catena_middleware::{Error, RequestContext, Result, context::STALE, protocol::Protocol};
use futures_util::future::BoxFuture;
use http::{Request, Response};
use tonic::body::Body;
use tower::Service;

use super::Call;
use crate::upstream::Upstream;

/// Sends requests to the instances of a service.
pub(crate) trait RequestSender: Clone + Send + Sync + 'static {
    /// The protocol of the requests.
    const PROTOCOL: Protocol;

    /// Sends a request, and waits for the head of the response.
    fn send_once(
        &self,
        request: Request<Body>,
    ) -> impl Future<Output = Result<Response<Body>>> + Send;
}

/// A client of a service whose calls are protected. Clones share connections and state.
#[derive(Clone, Debug)]
pub(crate) struct ProtectedClient<S> {
    upstream: Upstream,
    sender: S,
}

impl<S: RequestSender> ProtectedClient<S> {
    pub(in crate::upstream) fn new(upstream: Upstream, sender: S) -> Self {
        Self { upstream, sender }
    }

    /// Makes a call.
    pub(crate) async fn send(&self, mut request: Request<Body>) -> Result<Response<Body>> {
        self.upstream.wait_for_settings().await;
        self.upstream.add_balancing(&mut request);
        let method = self.upstream.method(match S::PROTOCOL {
            Protocol::Grpc => request.uri().path().trim_start_matches('/'),
            Protocol::Http => request.method().as_str(),
        });
        let sender = &self.sender;
        let response = Call { method, sender }.run(request).await?;
        if response.headers().contains_key(STALE)
            && let Some(context) = RequestContext::current()
        {
            // The response of this process then contains cached data too.
            context.set_stale();
        }
        Ok(response)
    }
}

impl<S: RequestSender> Service<Request<Body>> for ProtectedClient<S> {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<Body>>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<()>> {
        // The future of each call waits until the call can be sent.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let client = self.clone();
        Box::pin(async move { client.send(request).await })
    }
}
