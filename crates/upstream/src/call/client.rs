//! [`ProtectedClient`]: a client whose calls are protected.

use std::{
    mem,
    task::{Context, Poll},
};

use bytes::Bytes;
use catena_middleware::{
    Error, RequestContext, Result, context::STALE, future::boxed, headers::contains,
    outbound::BoxError, protocol::Protocol,
};
use catena_registry::channel::{Call, CallOptions};
use catena_telemetry::trace::{Span, SpanKind};
use futures_util::future::BoxFuture;
use http::{Request, Response};
use tonic::body::Body;
use tower::Service;

use super::{ProtectedCall, ResponseDeadline, idempotency::idempotency_level};
use crate::{Upstream, settings::IdempotencyLevel};

/// Sends requests to the instances of a service.
pub(crate) trait RequestSender: Clone + Send + Sync + 'static {
    /// The protocol of the requests.
    const PROTOCOL: Protocol;

    /// Begins a call, without sending anything.
    fn begin(&self, request: Request<Body>, options: CallOptions) -> Call;

    /// Sends the request to one instance, and waits for the head of the response.
    fn send_once(&self, call: &Call) -> impl Future<Output = Result<Response<Body>>> + Send;
}

/// A client of a service whose calls are protected. Clones share connections and state.
#[derive(Clone, Debug)]
pub(crate) struct ProtectedClient<S> {
    upstream: Upstream,
    sender: S,
}

impl<S: RequestSender> ProtectedClient<S> {
    pub(crate) fn new(upstream: Upstream, sender: S) -> Self {
        Self { upstream, sender }
    }

    /// Makes a call, with the options in the extensions of the request.
    pub(crate) async fn send(&self, mut request: Request<Body>) -> Result<Response<Body>> {
        let (options, deadline) = take_options(&mut request);
        self.send_with(&mut request, options, deadline).await
    }

    /// Makes a call. Takes the request out of the reference.
    pub(crate) async fn send_with<B>(
        &self,
        request: &mut Request<B>,
        mut options: CallOptions,
        response_deadline: Option<ResponseDeadline>,
    ) -> Result<Response<Body>>
    where
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Default + Send + 'static,
    {
        if let Some(loaded) = self.upstream.settings_loaded() {
            // Boxed, like other rare steps, so that the futures of all other calls stay small.
            Box::pin(loaded).await;
        }
        self.upstream.add_balancing(request, &mut options);

        let method = self.upstream.method(match S::PROTOCOL {
            Protocol::Grpc => request.uri().path().trim_start_matches('/'),
            Protocol::Http => request.method().as_str(),
        });
        let level = idempotency_level(S::PROTOCOL, request, method.settings.idempotency);
        let mut call = ProtectedCall {
            method: &method,
            sender: &self.sender,
            call: self
                .sender
                .begin(mem::take(request).map(Body::new), options),
            level,
            response_deadline,
        };

        if let Some(timeout) = method.settings.timeout {
            call.call.limit(timeout);
        }

        let span = Span::current().and_then(|span| span.child(SpanKind::Internal));
        let response = match span.is_none() && method.cache.is_none() {
            true => call.with_retries().await?,
            false => Box::pin(call.with_span_and_fallback(span)).await?,
        };
        if contains(response.headers(), &STALE)
            && let Some(context) = RequestContext::current()
        {
            // The response of this process then contains cached data too.
            context.set_stale();
        }
        Ok(response)
    }
}

impl<S: RequestSender> ProtectedCall<'_, S> {
    /// Makes a call that has a span of its own, a fallback, or both.
    async fn with_span_and_fallback(&mut self, span: Option<Span>) -> Result<Response<Body>> {
        let method = self.method;
        if let Some(span) = &span {
            span.set_name(&format!("call {}", method.service.name));
        }

        let response = Span::scope_of(span.clone().or_else(Span::current), async {
            match &method.cache {
                // After a failed write, a cached response would report a success.
                Some(cache) if self.level == IdempotencyLevel::ReadOnly => {
                    Box::pin(self.with_fallback(cache)).await
                }
                Some(_) | None => self.with_retries().await,
            }
        });

        let response = response.await;
        if let (Some(span), Err(error)) = (span, &response) {
            span.fail(error.reason());
        }
        response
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

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let client = self.clone();
        boxed(|| async move {
            let (options, deadline) = take_options(&mut request);
            client.send_with(&mut request, options, deadline).await
        })
    }
}

/// Removes the options of a call from the extensions of its request.
fn take_options(request: &mut Request<Body>) -> (CallOptions, Option<ResponseDeadline>) {
    let extensions = request.extensions_mut();
    (extensions.remove().unwrap_or_default(), extensions.remove())
}
