//! [`ChainService`]: the chain as a service of tower.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use arc_swap::ArcSwap;
use axum::body::Body;
use catena_telemetry::trace::Tracer;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use tower::{Layer, Service};

use super::{Chain, Limits, RequestHandler, steps::Steps};
use crate::{client_address::TrustedProxies, future::boxed, observe::AccessLog};

impl<S> Layer<S> for Chain {
    type Service = ChainService<S>;

    fn layer(&self, inner: S) -> ChainService<S> {
        ChainService {
            steps: Arc::new(Steps {
                chain: self.clone(),
                limits: Arc::new(ArcSwap::from_pointee(Limits {
                    body: self.body,
                    route: self.limits.default,
                })),
                trusted_proxies: None,
                tracer: Tracer::default(),
                quiet: None,
                handler: None,
                access_log: None,
            }),
            inner: Some(inner),
        }
    }
}

/// A service behind the chain.
#[derive(Clone)]
pub struct ChainService<S> {
    steps: Arc<Steps>,
    /// `None` if a handler replaces the service. Each request then clones only one `Arc`.
    inner: Option<S>,
}

impl<S> ChainService<S> {
    /// Sets the proxies that may report the client's address.
    #[doc(hidden)]
    #[must_use]
    pub fn with_trusted_proxies(mut self, proxies: Option<TrustedProxies>) -> Self {
        Arc::make_mut(&mut self.steps).trusted_proxies = proxies;
        self
    }

    /// Writes the requests to a gateway to this log. The log of the process then has only the failures.
    #[doc(hidden)]
    #[must_use]
    pub fn with_access_log(mut self, log: Option<AccessLog>) -> Self {
        Arc::make_mut(&mut self.steps).access_log = log;
        self
    }

    /// Sets the tracer that records the spans of requests.
    #[doc(hidden)]
    #[must_use]
    pub fn with_tracer(mut self, tracer: Tracer) -> Self {
        Arc::make_mut(&mut self.steps).tracer = tracer;
        self
    }

    /// Requests whose paths have this prefix are not traced, and logged only if they fail. Call it after
    /// [`with_tracer`](Self::with_tracer).
    #[doc(hidden)]
    #[must_use]
    pub fn with_quiet_paths(mut self, prefix: Option<&'static str>) -> Self {
        let steps = Arc::make_mut(&mut self.steps);
        steps.quiet = prefix.map(|it| (it, Tracer::quiet(steps.tracer.origin().service())));
        self
    }

    /// Sets a function that responds to requests instead of the inner service. It is faster than a
    /// [`Router`](axum::Router) whose fallback calls the function.
    #[must_use]
    pub fn with_handler(mut self, handler: RequestHandler) -> Self {
        Arc::make_mut(&mut self.steps).handler = Some(handler);
        self.inner = None;
        self
    }

    /// Changes the limits of this service and all its clones. Requests in progress keep their
    /// limits.
    pub fn set_limits(&self, limits: Limits) {
        self.steps.limits.store(Arc::new(limits));
    }
}

impl<S> Service<Request<Body>> for ChainService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + 'static,
    S::Future: Send,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // The chain itself is always ready. The inner service is polled for readiness when its
        // request arrives.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let (steps, inner) = (self.steps.clone(), self.inner.clone());
        boxed(|| async move { Ok(steps.respond(inner, &mut request).await) })
    }
}
