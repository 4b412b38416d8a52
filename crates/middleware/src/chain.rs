//! The steps that a request passes before its handler, in this order:
//!
//! ```text
//!   recover ─ trace ─ log, metrics ─ host ─ target ─ origin ─ content ─ deadline ─ body limit ─ handler
//! ```
//!
//! For example, `POST /users` with an HTML form is refused at *content* with 415. The response has
//! a trace id, the refusal is logged and counted, and no handler runs. The step *origin* also
//! responds to the preflight requests of browsers ([`cors`](crate::cors)).
//!
//! All steps are plain or async functions in one service, so a request is a single future without
//! boxes or locks between the steps. The steps borrow the request, and inner futures are pinned in
//! place: passing them by value would store each of them twice and enlarge the outer future. The chain
//! wraps the router, so unknown paths pass it as well.
//!
//! A gateway has routes that change while it runs. The route of a request is found before *host*,
//! because its [rules](RouteRules) can replace the settings of *host* and the steps after it. Gateways
//! also accept gRPC-web, which is translated to gRPC before the first step.

use std::{
    convert::Infallible,
    mem,
    pin::pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use arc_swap::ArcSwap;
use axum::body::{Body, HttpBody};
use catena_telemetry::trace::Tracer;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Method, Request, Response, Version, header};
use tonic::Code;
use tower::{Layer, Service, ServiceExt};

use crate::{
    admit::{
        body::{self, BodyLimits},
        content,
        host::Hosts,
        origin, target,
    },
    client_address::TrustedProxies,
    cors::{Cors, CorsCheck},
    deadline::{self, Deadline},
    error::{Result, reasons},
    future::boxed,
    grpc_web::GrpcWebCall,
    observe::{RequestMetrics, RequestObserver},
    protocol::{Protocol, grpc_code},
    recover,
    request::{RequestContext, context::STALE},
    trace::TRACE_ID,
};

#[doc(hidden)]
#[allow(deprecated, reason = "old names still compile")]
pub use crate::deprecated::Chained;

/// The names of the steps, outermost first.
pub const ORDER: [&str; 10] = [
    "recover",
    "trace",
    "log",
    "metrics",
    "host",
    "target",
    "origin",
    "content",
    "deadline",
    "body limit",
];

/// The default time limit of a route.
pub const ROUTE_LIMIT: Duration = Duration::from_secs(3);

/// The settings of the chain. It is a [`tower::Layer`].
#[derive(Clone)]
pub struct Chain {
    /// The metrics of requests.
    pub metrics: Arc<RequestMetrics>,
    /// The hosts that are served over HTTP.
    pub hosts: Hosts,
    /// Whether gRPC is served, over HTTP/2. Other gRPC requests are refused with 415.
    pub grpc: bool,
    /// Below this path, writes may be HTML forms, as some third-party clients send them. Any web
    /// page can send forms, so requests from browsers are refused there.
    pub forms: Option<&'static str>,
    /// Limits of request bodies over HTTP. gRPC messages have limits of their own.
    pub body: BodyLimits,
    /// Time limits of routes.
    pub limits: RouteLimits,
}

impl Chain {
    /// The default settings: HTTP for programs on this machine, with the default limits.
    pub fn new(metrics: Arc<RequestMetrics>) -> Self {
        Self {
            metrics,
            hosts: Hosts::Loopback(Vec::new()),
            grpc: false,
            forms: None,
            body: BodyLimits::default(),
            limits: RouteLimits::default(),
        }
    }

    /// Sets the hosts that are served over HTTP.
    #[must_use]
    pub fn with_hosts(mut self, hosts: Hosts) -> Self {
        self.hosts = hosts;
        self
    }

    /// Sets whether gRPC is served.
    #[must_use]
    pub fn with_grpc(mut self, is_served: bool) -> Self {
        self.grpc = is_served;
        self
    }

    /// Sets the time limits of routes.
    #[must_use]
    pub fn with_route_limits(mut self, limits: RouteLimits) -> Self {
        self.limits = limits;
        self
    }
}

/// Time limits of routes, by path prefix.
#[derive(Clone, Debug)]
pub struct RouteLimits {
    /// The limit of routes that match no prefix.
    pub default: Option<Duration>,
    /// Prefixes and limits; the first match applies. `None` means no limit, for streams and long
    /// polls.
    pub prefixes: Vec<(&'static str, Option<Duration>)>,
}

impl Default for RouteLimits {
    fn default() -> Self {
        Self {
            default: Some(ROUTE_LIMIT),
            prefixes: Vec::new(),
        }
    }
}

impl RouteLimits {
    /// The limit for a path. `default` applies to routes without a limit of their own.
    fn for_path(&self, path: &str, default: Option<Duration>) -> Option<Duration> {
        let found = self
            .prefixes
            .iter()
            .find(|(prefix, _)| path.starts_with(prefix));
        found.map_or(default, |(_, limit)| *limit)
    }
}

/// The rules of a route, which replace the settings of the chain.
#[derive(Clone, Copy, Debug)]
pub struct RouteRules {
    /// The time limit; `None` if there is none.
    pub timeout: Option<Duration>,
    /// The largest request body over HTTP, in bytes. `None` for the limit of the chain.
    pub body_bytes_max: Option<u64>,
    /// Whether the route has a condition on the host, which the request meets. That host is then
    /// accepted, even if it is not one of [`Chain::hosts`].
    pub is_for_host: bool,
    /// Whether the request is passed on to another service. Such a request can use gRPC and any content
    /// type.
    pub is_forwarded: bool,
}

impl RouteRules {
    /// The path of a request for another service, with `/` in place of `%2F`. Some services do not
    /// distinguish them, so the rules for both paths apply. `None` if the paths cannot differ.
    pub fn path_with_plain_slashes(request: &Request<Body>) -> Option<String> {
        let path = request.uri().path();
        let rules = || request.extensions().get::<Self>();
        let may_differ = path.contains("%2") && rules().is_some_and(|rules| rules.is_forwarded);
        may_differ.then(|| path.replace("%2F", "/").replace("%2f", "/"))
    }
}

/// Finds the rules for a request. `None` means that the settings of the chain apply.
pub type FindRules = Arc<dyn Fn(&mut Request<Body>) -> Result<Option<RouteRules>> + Send + Sync>;

/// A function that responds to requests.
pub type RequestHandler =
    Arc<dyn Fn(Request<Body>) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

/// The limits that can be changed while requests are served.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Limits of request bodies over HTTP.
    pub body: BodyLimits,
    /// The time limit of routes that have no limit of their own.
    pub route: Option<Duration>,
}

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
                cors: Cors::default(),
                find_rules: None,
                trusted_proxies: None,
                tracer: Tracer::default(),
                handler: None,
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

/// The chain, and settings that were added later. They are not fields of [`Chain`], because a new
/// public field would break programs that create it with a struct expression.
#[derive(Clone)]
struct Steps {
    chain: Chain,
    /// Shared by all clones.
    limits: Arc<ArcSwap<Limits>>,
    cors: Cors,
    find_rules: Option<FindRules>,
    trusted_proxies: Option<TrustedProxies>,
    tracer: Tracer,
    handler: Option<RequestHandler>,
}

impl<S> ChainService<S> {
    /// Sets the web pages of other sites that may use the server.
    #[must_use]
    pub fn with_cors(mut self, cors: Cors) -> Self {
        Arc::make_mut(&mut self.steps).cors = cors;
        self
    }

    /// Sets the function that finds the rules for a request, if routes can change while requests
    /// are served.
    #[must_use]
    pub fn with_rules(mut self, find: Option<FindRules>) -> Self {
        Arc::make_mut(&mut self.steps).find_rules = find;
        self
    }

    /// Sets the proxies that may report the client's address.
    #[doc(hidden)]
    #[must_use]
    pub fn with_trusted_proxies(mut self, proxies: Option<TrustedProxies>) -> Self {
        Arc::make_mut(&mut self.steps).trusted_proxies = proxies;
        self
    }

    /// Sets the tracer that records the spans of requests.
    #[doc(hidden)]
    #[must_use]
    pub fn with_tracer(mut self, tracer: Tracer) -> Self {
        Arc::make_mut(&mut self.steps).tracer = tracer;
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

impl Steps {
    async fn respond<S>(&self, inner: Option<S>, request: &mut Request<Body>) -> Response<Body>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Send,
        S::Future: Send,
    {
        if let Some(proxies) = &self.trusted_proxies {
            proxies.resolve(request);
        }
        // Only gateways accept gRPC-web, because they check `Host` and `Origin`. Other servers skip these
        // checks for gRPC.
        let grpc_web = match self.find_rules {
            Some(_) => GrpcWebCall::begin(request),
            None => None,
        };
        let context = RequestContext::with_tracer(request, &self.tracer);
        let cors = self.cors.check(request);
        let peer = request.extensions().get().copied();
        let observer = RequestObserver::start(context.clone(), self.chain.metrics.clone(), peer);
        let work = pin!(context.clone().scope(async {
            let response = match self.admit(&context, cors.as_ref(), inner, request).await {
                Ok(response) => response,
                Err(error) => {
                    let accepted = content::accepted(&context, &error);
                    let mut response = context.protocol().error_response(error);
                    response.headers_mut().extend(accepted);
                    response
                }
            };
            observer.observe(without_body_for_head(context.method(), response))
        }));
        let mut response = match recover::catch(work).await {
            Ok(response) => response,
            Err(error) => {
                let protocol = context.protocol();
                // The panic was caught outside the context, which determines the language.
                let message = reasons::INTERNAL.message(context.language());
                let error = error.with_message(message);
                let response = context
                    .clone()
                    .scope(async { protocol.error_response(error) })
                    .await;
                without_body_for_head(context.method(), response)
            }
        };
        let trace_id = context.trace().id().header_value();
        response.headers_mut().insert(TRACE_ID, trace_id);
        if context.is_stale() {
            let headers = response.headers_mut();
            headers.insert(STALE, HeaderValue::from_static("1"));
        }
        if let Some(cors) = &cors {
            cors.set_headers(response.headers_mut());
        }
        match grpc_web {
            Some(call) => call.response(response),
            None => response,
        }
    }

    /// Checks the request, then runs the handler within its deadline.
    async fn admit<S>(
        &self,
        context: &RequestContext,
        cors: Option<&CorsCheck>,
        inner: Option<S>,
        request: &mut Request<Body>,
    ) -> Result<Response<Body>>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Send,
        S::Future: Send,
    {
        let protocol = context.protocol();
        let limits = **self.limits.load();
        let rules = match &self.find_rules {
            Some(find) => find(request)?,
            None => None,
        };
        if let Some(rules) = rules {
            // The authentication reads the rules from here.
            request.extensions_mut().insert(rules);
        }
        let is_forwarded = rules.is_some_and(|rules| rules.is_forwarded);
        // gRPC needs HTTP/2, which browsers use only with TLS. Over HTTP/1.1, a web page can send the
        // content type of gRPC, so the checks below must apply.
        let is_served = self.chain.grpc && request.version() == Version::HTTP_2;
        let is_grpc = protocol == Protocol::Grpc && (is_served || is_forwarded);
        if (!is_grpc || is_forwarded)
            && let Some(preflight) = self.check(request, rules, cors)?
        {
            return Ok(preflight);
        }
        let deadline = self.deadline(context, request, rules, limits)?;
        let grpc_method = is_grpc.then(|| request.uri().path().trim_start_matches('/').to_owned());
        // A known method is recorded now, because a late or cancelled call does not get to the end
        // of this function.
        if let Some(method) = &grpc_method
            && !is_forwarded
            && let Some(route) = self.chain.metrics.known_route(method)
        {
            context.set_route(route);
        }
        let bytes_max = rules.and_then(|rules| rules.body_bytes_max);
        let body_limits = BodyLimits {
            bytes_max: bytes_max.unwrap_or(limits.body.bytes_max),
            ..limits.body
        };
        if !is_grpc && !request.body().is_end_stream() {
            *request = body::admit(mem::take(request), body_limits)?;
        }
        let work = pin!(async {
            if let Some(service) = inner {
                let Ok(response) = boxed(|| service.oneshot(mem::take(request))).await;
                return response;
            }
            let handler = self.handler.as_ref();
            handler.expect("it has replaced the service")(mem::take(request)).await
        });
        let response = match deadline {
            None => work.await,
            Some(deadline) => {
                let response = deadline.enforce(work).await?;
                response.map(|body| deadline::body::limit(body, protocol, deadline, Body::new))
            }
        };
        // With these codes, the method may not exist. It is not recorded, because otherwise clients
        // could create any number of metric labels.
        let may_not_exist = matches!(
            grpc_code(response.headers()),
            Some(Code::Unimplemented | Code::Unauthenticated | Code::PermissionDenied)
        );
        if let Some(method) = grpc_method
            && !may_not_exist
        {
            context.set_route(method);
        }
        Ok(response)
    }

    /// The earlier of the client's timeout and the route's limit; `None` if there is neither.
    fn deadline(
        &self,
        context: &RequestContext,
        request: &Request<Body>,
        rules: Option<RouteRules>,
        limits: Limits,
    ) -> Result<Option<Deadline>> {
        let requested = deadline::header::read(request.headers())?;
        let route_limit = match rules {
            Some(rules) => rules.timeout,
            None => self
                .chain
                .limits
                .for_path(request.uri().path(), limits.route),
        };
        if rules.is_none() && route_limit.is_none() {
            context.set_long();
        }
        let limit = requested.into_iter().chain(route_limit).min();
        Ok(limit.and_then(|limit| Deadline::after(context.started(), limit)))
    }

    /// The steps from *host* to *content*. Returns a response if the request is a preflight request
    /// of a browser.
    fn check(
        &self,
        request: &Request<Body>,
        rules: Option<RouteRules>,
        cors: Option<&CorsCheck>,
    ) -> Result<Option<Response<Body>>> {
        let Chain { hosts, forms, .. } = &self.chain;
        match rules.is_some_and(|rules| rules.is_for_host) {
            true => Hosts::Any.admit(request)?,
            false => hosts.admit(request)?,
        }
        target::admit(request)?;
        if let Some(cors) = cors
            && let Some(response) = cors.preflight(request)?
        {
            return Ok(Some(response));
        }
        let has_listed_origin = cors.is_some_and(CorsCheck::has_listed_origin);
        if rules.is_some_and(|rules| rules.is_forwarded) {
            if matches!(hosts, Hosts::Loopback(_)) && !has_listed_origin {
                origin::admit_forwarded(request)?;
            }
            return Ok(None);
        }
        if content::is_postponed(request) {
            if !has_listed_origin {
                origin::admit_forwarded(request)?;
            }
            return Ok(None);
        }
        let path = request.uri().path();
        let accepts_forms = forms.is_some_and(|forms| path.starts_with(forms));
        if !has_listed_origin {
            match accepts_forms {
                true => origin::refuse_browsers(request)?,
                false => origin::admit(request)?,
            }
        }
        if !accepts_forms {
            content::admit(request)?;
        }
        Ok(None)
    }
}

/// Removes the body of a response to `HEAD`, and keeps its length in the headers. Routes of axum do
/// the same, but refusals do not come from a route, and hyper would send their body over HTTP/2.
fn without_body_for_head(method: &Method, mut response: Response<Body>) -> Response<Body> {
    if *method == Method::HEAD
        && let Some(bytes @ 1..) = response.body().size_hint().exact()
    {
        let length = response.headers_mut().entry(header::CONTENT_LENGTH);
        length.or_insert_with(|| bytes.into());
        *response.body_mut() = Body::empty();
    }
    response
}

#[cfg(test)]
mod tests {
    use catena_telemetry::metrics::Registry;
    use http_body_util::BodyExt;
    use tower::service_fn;

    use super::*;

    async fn panics(_request: Request<Body>) -> Result<Response<Body>, Infallible> {
        panic!("a handler's secret")
    }

    /// A gRPC method that returns the status in the header `x-status`, or never if that is empty.
    async fn grpc_method(request: Request<Body>) -> Result<Response<Body>, Infallible> {
        let status = request.headers()["x-status"].clone();
        if status.is_empty() {
            std::future::pending::<()>().await;
        }
        let mut response = Response::new(Body::empty());
        response.headers_mut().insert("grpc-status", status);
        Ok(response)
    }

    #[tokio::test]
    async fn grpc_calls_are_counted_by_method_once_it_is_known() {
        let registry = Registry::new().unwrap();
        let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
        let chain = Chain::new(metrics).with_grpc(true);
        let service = chain.layer(service_fn(grpc_method));
        for (sent, counted) in [
            ("12", r#"route="unmatched",status="501""#),
            ("16", r#"route="unmatched",status="401""#),
            ("0", r#"route="shop.Orders/Get",status="200""#),
            ("16", r#"route="shop.Orders/Get",status="401""#),
            ("", r#"route="shop.Orders/Get",status="504""#),
        ] {
            let request = Request::post("/shop.Orders/Get")
                .version(Version::HTTP_2)
                .header("content-type", "application/grpc")
                .header("grpc-timeout", "100m")
                .header("x-status", sent);
            let request = request.body(Body::empty()).unwrap();
            service.clone().oneshot(request).await.unwrap();
            let text = registry.render().unwrap();
            assert!(text.contains(counted), "{counted} in {text}");
        }
    }

    /// With DNS rebinding, a web page can send any content type to this machine, but not HTTP/2.
    #[tokio::test]
    async fn grpc_methods_cannot_be_called_over_http1() {
        let registry = Registry::new().unwrap();
        let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
        let chain = Chain::new(metrics).with_grpc(true);
        let service = chain.layer(service_fn(grpc_method));
        for (version, host, code) in [
            (Version::HTTP_2, "shop", Code::Ok),
            (Version::HTTP_11, "evil.example", Code::Unknown),
            (Version::HTTP_11, "localhost", Code::InvalidArgument),
        ] {
            let request = Request::post("/shop.Orders/Get")
                .version(version)
                .header("host", host)
                .header("content-type", "application/grpc")
                .header("x-status", "0");
            let request = request.body(Body::empty()).unwrap();
            let response = service.clone().oneshot(request).await.unwrap();
            assert_eq!(
                grpc_code(response.headers()),
                Some(code),
                "{version:?} {host}"
            );
        }
    }

    #[tokio::test]
    async fn errors_have_no_body_for_head() {
        let registry = Registry::new().unwrap();
        let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
        let service = Chain::new(metrics).layer(service_fn(panics));
        // Without a host, the request is refused.
        for (host, status) in [(None, 400), (Some("localhost"), 500)] {
            let mut request = Request::head("/").body(Body::empty()).unwrap();
            if let Some(host) = host {
                let host = HeaderValue::from_static(host);
                request.headers_mut().insert(header::HOST, host);
            }
            let response = service.clone().oneshot(request).await.unwrap();
            assert_eq!(response.status(), status);
            assert_ne!(response.headers()["content-length"], "0");
            assert!(response.body().is_end_stream());
        }
    }

    #[tokio::test]
    async fn the_error_after_a_panic_is_in_the_language_of_the_client() {
        let registry = Registry::new().unwrap();
        let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
        let service = Chain::new(metrics).layer(service_fn(panics));
        for (language, message) in [("en", reasons::INTERNAL.en), ("zh", reasons::INTERNAL.zh)] {
            let request = Request::get("/")
                .header("host", "localhost")
                .header("accept-language", language);
            let request = request.body(Body::empty()).unwrap();
            let response = service.clone().oneshot(request).await.unwrap();
            assert_eq!(response.status(), 500);
            let body = response.into_body().collect().await.unwrap().to_bytes();
            let text = String::from_utf8(body.to_vec()).unwrap();
            assert!(text.contains(message), "{text}");
        }
    }
}
