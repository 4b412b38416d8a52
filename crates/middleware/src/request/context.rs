//! [`RequestContext`]: the properties of the request that the current task handles.
//!
//! The context is created before any step that can fail. Its route is set when the router has found
//! a route, and its error when the response is an error. Handlers get it with
//! [`RequestContext::current`]. Spawned tasks do not inherit it.

use std::{
    future::Future,
    panic::AssertUnwindSafe,
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Instant,
};

use catena_telemetry::trace::{Span, SpanKind, Tracer};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request};

use super::{Language, Protocol, Trace, gateway_request::GatewayRequest, trace};
use crate::error::Error;

/// The header of responses that contain cached data, because a call to another service has failed. Its
/// value is `1`.
pub const STALE: HeaderName = HeaderName::from_static("x-stale");

/// The paths of health checks and scrapes. They are not traced, and logged only if they fail.
const QUIET: [&str; 3] = ["/healthz", "/readyz", "/metrics"];

tokio::task_local! {
    static CURRENT: Arc<RequestContext>;
}

/// The context of one request.
#[derive(Debug)]
pub struct RequestContext {
    protocol: Protocol,
    method: Method,
    started: Instant,
    trace: Trace,
    span: Span,
    /// The language that the client has asked for.
    language: Option<Language>,
    route: OnceLock<Arc<str>>,
    /// The `Authorization` header that calls to other services pass on.
    authorization: OnceLock<HeaderValue>,
    is_stale: AtomicBool,
    /// Whether the route is for streams or long polls, whose duration is no latency.
    is_long: AtomicBool,
    /// For a call within this process: the request that makes the call.
    caller: Option<Arc<Self>>,
    /// The last error that was sent.
    error: Mutex<Option<LoggedError>>,
    gateway: Option<AssertUnwindSafe<GatewayRequest>>,
}

/// An error as it is logged.
#[derive(Clone, Debug)]
pub struct LoggedError {
    /// The reason.
    pub reason: String,
    /// The causes, if there are any.
    pub causes: Option<String>,
}

impl RequestContext {
    /// The context of a request that was just received.
    pub fn new<B>(request: &Request<B>) -> Arc<Self> {
        Self::with_tracer(request, &Tracer::default())
    }

    /// Like [`new`](Self::new), with a span of this tracer.
    #[doc(hidden)]
    pub fn with_tracer<B>(request: &Request<B>, tracer: &Tracer) -> Arc<Self> {
        Self::received(request, tracer, false)
    }

    pub(crate) fn received<B>(
        request: &Request<B>,
        tracer: &Tracer,
        is_gateway: bool,
    ) -> Arc<Self> {
        let span = server_span(request.uri().path(), request.headers(), tracer);
        Self::with_span(request, span, is_gateway)
    }

    /// The context of a call that this process passes on for a program. Its span is not that of a server,
    /// because the program makes the request, and does not handle it.
    #[doc(hidden)]
    pub fn of_outgoing<B>(request: &Request<B>, tracer: &Tracer) -> Arc<Self> {
        let span = tracer.accept(trace::parent(request.headers()), SpanKind::Internal);
        Self::with_span(request, span, true)
    }

    fn with_span<B>(request: &Request<B>, span: Span, is_gateway: bool) -> Arc<Self> {
        Arc::new(Self {
            protocol: Protocol::of(request),
            method: request.method().clone(),
            started: Instant::now(),
            trace: Trace::of(&span),
            span,
            language: Language::requested(request.headers()),
            route: OnceLock::new(),
            authorization: OnceLock::new(),
            is_stale: AtomicBool::new(false),
            is_long: AtomicBool::new(false),
            caller: None,
            gateway: is_gateway.then(|| AssertUnwindSafe(GatewayRequest::of(request))),
            error: Mutex::new(None),
        })
    }

    /// The context of a call within this process.
    pub(crate) fn for_local_call(method: &'static str, span: Span) -> Arc<Self> {
        let caller = Self::current();
        let caller_authorization = caller
            .as_ref()
            .map(|caller| caller.authorization.clone())
            .unwrap_or_default();
        Arc::new(Self {
            protocol: Protocol::Grpc,
            method: Method::POST,
            started: Instant::now(),
            trace: Trace::of(&span),
            span,
            language: caller.as_ref().and_then(|caller| caller.language),
            route: OnceLock::from(Arc::from(method)),
            authorization: caller_authorization,
            is_stale: AtomicBool::new(false),
            is_long: AtomicBool::new(false),
            caller,
            gateway: None,
            error: Mutex::new(None),
        })
    }

    /// The context of the current task, if it handles a request.
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    /// `None` unless a gateway has received the request.
    #[doc(hidden)]
    pub fn gateway(&self) -> Option<&GatewayRequest> {
        self.gateway.as_deref()
    }

    /// Calls a function if the current task handles a request to a gateway.
    #[doc(hidden)]
    pub fn at_gateway<T>(call: impl FnOnce(&GatewayRequest) -> T) -> Option<T> {
        CURRENT
            .try_with(|context| context.gateway().map(call))
            .ok()?
    }

    /// The name of the route, if the current task handles a request for a configured route of a
    /// gateway.
    #[doc(hidden)]
    pub fn configured_route() -> Option<Arc<str>> {
        let route = |context: &Arc<Self>| {
            context.gateway()?.route.get()?;
            context.route()
        };
        CURRENT.try_with(route).ok()?
    }

    /// Runs a future with this as the current context.
    pub fn scope<F: Future>(self: Arc<Self>, future: F) -> impl Future<Output = F::Output> {
        let span = self.span.clone();
        CURRENT.scope(self, span.scope(future))
    }

    /// The protocol of the request.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// The HTTP method.
    pub fn method(&self) -> &Method {
        &self.method
    }

    /// When the request was received.
    pub fn started(&self) -> Instant {
        self.started
    }

    /// The span of the request.
    pub fn trace(&self) -> &Trace {
        &self.trace
    }

    #[doc(hidden)]
    pub fn span(&self) -> &Span {
        &self.span
    }

    /// The route for logs and spans.
    #[doc(hidden)]
    pub fn route_name(&self) -> &str {
        self.route.get().map_or("unmatched", |route| route)
    }

    pub(crate) fn set_long(&self) {
        self.is_long.store(true, Relaxed);
    }

    pub(crate) fn is_long(&self) -> bool {
        self.is_long.load(Relaxed)
    }

    /// The language of texts for people.
    pub fn language(&self) -> Language {
        self.language.unwrap_or_else(Language::of_process)
    }

    /// The template of the route, once it is found: `/users/{id}`.
    pub fn route(&self) -> Option<Arc<str>> {
        self.route.get().cloned()
    }

    /// Sets the route.
    pub fn set_route(&self, route: impl Into<Arc<str>>) {
        // Routers can be nested. The outermost router sets the route first, and later calls change
        // nothing.
        let _is_first = self.route.set(route.into());
    }

    /// Sets the value of `Authorization` that calls to other services pass on. The called
    /// service verifies it.
    pub fn set_authorization(&self, mut value: HeaderValue) {
        value.set_sensitive(true);
        // A request is authenticated only once, so there is no earlier value.
        let _is_first = self.authorization.set(value);
    }

    /// Marks the response as [`STALE`].
    pub fn set_stale(&self) {
        self.is_stale.store(true, Relaxed);
        if let Some(caller) = &self.caller {
            caller.set_stale();
        }
    }

    /// Whether the response contains cached data: see [`STALE`].
    pub fn is_stale(&self) -> bool {
        self.is_stale.load(Relaxed)
    }

    /// The error that was sent.
    pub fn error(&self) -> Option<LoggedError> {
        self.error
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Records the error that is sent.
    pub fn set_error(&self, error: &Error) {
        let error = LoggedError {
            reason: error.reason().to_owned(),
            causes: error.causes(),
        };
        *self.error.lock().unwrap_or_else(PoisonError::into_inner) = Some(error);
    }
}

fn server_span(path: &str, headers: &HeaderMap, tracer: &Tracer) -> Span {
    let parent = trace::parent(headers);
    let service = tracer.origin().service();
    if QUIET.contains(&path) || path.starts_with("/grpc.health.v1.") {
        Tracer::quiet(service).accept(parent, SpanKind::Server)
    } else if path.starts_with("/grpc.reflection.") {
        Tracer::off(service).accept(parent, SpanKind::Server)
    } else {
        tracer.accept(parent, SpanKind::Server)
    }
}

/// Adds the trace and the authorization of the current request to an outgoing call, and the language
/// if the client has asked for one. The call keeps its own `Authorization` and `Accept-Language`.
pub fn inject_headers(headers: &mut HeaderMap) {
    if let Some(context) = RequestContext::current() {
        context.trace.inject(headers);
        if let Some(language) = context.language {
            headers
                .entry(http::header::ACCEPT_LANGUAGE)
                .or_insert(HeaderValue::from_static(language.tag()));
        }
        if let Some(authorization) = context.authorization.get() {
            headers
                .entry(http::header::AUTHORIZATION)
                .or_insert_with(|| authorization.clone());
        }
    } else if let Some(span) = Span::current().filter(|span| span.context().trace != 0) {
        // The handler of a message makes the call.
        Trace::of(&span).inject(headers);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_has_only_a_language_that_the_client_has_asked_for() {
        for (accepted, expected) in [
            (None, None),
            (Some("fr"), None),
            (Some("zh-CN"), Some("zh")),
            (Some("en"), Some("en")),
        ] {
            let mut request = Request::builder();
            if let Some(accepted) = accepted {
                request = request.header("accept-language", accepted);
            }
            let context = RequestContext::new(&request.body(()).unwrap());

            let mut headers = HeaderMap::new();
            context.scope(async { inject_headers(&mut headers) }).await;
            let sent = headers.get("accept-language");
            assert_eq!(sent.map(|value| value.to_str().unwrap()), expected);
        }
    }
}
