//! [`Steps`]: what the chain does with a request.

use std::{convert::Infallible, mem, pin::pin, sync::Arc};

use arc_swap::ArcSwap;
use axum::body::{Body, HttpBody};
use catena_telemetry::trace::Tracer;
use http::{HeaderValue, Method, Request, Response, Version, header};
use tonic::Code;
use tower::{Service, ServiceExt};

use super::{Chain, Limits, RequestHandler, RouteRules};
use crate::{
    admit::{
        body::{self, BodyLimits},
        content,
        host::Hosts,
        origin, target,
    },
    client_address::{self, TrustedProxies},
    cors::CorsCheck,
    deadline::{self, Deadline},
    error::{Result, reasons},
    future::boxed,
    grpc_web::GrpcWebCall,
    observe::{AccessLog, RequestObserver},
    protocol::{Protocol, grpc_code},
    recover,
    request::{RequestContext, context::STALE},
    trace::TRACE_ID,
};

/// The chain, and what a [`ChainService`](super::ChainService) adds to it.
#[derive(Clone)]
pub(super) struct Steps {
    pub(super) chain: Chain,
    /// Shared by all clones.
    pub(super) limits: Arc<ArcSwap<Limits>>,
    pub(super) trusted_proxies: Option<TrustedProxies>,
    pub(super) tracer: Tracer,
    /// A prefix of paths, and the tracer for them.
    pub(super) quiet: Option<(&'static str, Tracer)>,
    pub(super) handler: Option<RequestHandler>,
    pub(super) access_log: Option<AccessLog>,
}

impl Steps {
    pub(super) async fn respond<S>(
        &self,
        inner: Option<S>,
        request: &mut Request<Body>,
    ) -> Response<Body>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Send,
        S::Future: Send,
    {
        match &self.trusted_proxies {
            Some(proxies) => proxies.resolve(request),
            None if self.chain.find_rules.is_some() => {
                client_address::resolve_without_list(request)
            }
            // The handlers of a service need the headers that the gateway has set.
            None => {}
        }

        // Only gateways accept gRPC-web, because they check `Host` and `Origin`. Other servers skip these
        // checks for gRPC.
        let grpc_web = match self.chain.find_rules {
            Some(_) => GrpcWebCall::begin(request),
            None => None,
        };

        let tracer = match &self.quiet {
            Some((prefix, tracer)) if request.uri().path().starts_with(prefix) => tracer,
            Some(_) | None => &self.tracer,
        };
        let context = RequestContext::received(request, tracer, self.chain.find_rules.is_some());
        let cors = self.chain.cors.check(request);
        let peer = request.extensions().get().copied();
        let mut observer =
            RequestObserver::start(context.clone(), self.chain.metrics.clone(), peer);
        observer.access_log.clone_from(&self.access_log);

        let work = pin!(context.clone().scope(async {
            let mut response = match self.admit(&context, cors.as_ref(), inner, request).await {
                Ok(response) => response,
                Err(error) => {
                    let accepted = content::accepted(&context, &error);
                    let mut response = context.protocol().error_response(error);
                    response.headers_mut().extend(accepted);
                    response
                }
            };
            if let Some(request) = context.gateway() {
                request.show_error_page(&mut response);
            }
            observer.observe(without_body_for_head(context.method(), response))
        }));

        let mut response = match recover::catch(work).await {
            Ok(response) => response,
            Err(error) => {
                let protocol = context.protocol();
                // The panic was caught outside the context, which determines the language.
                let message = reasons::INTERNAL.message(context.language());
                let error = error.with_message(message);
                let mut response = context
                    .clone()
                    .scope(async { protocol.error_response(error) })
                    .await;
                if let Some(request) = context.gateway() {
                    request.show_error_page(&mut response);
                }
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
        if let Some(request) = context.gateway() {
            request.finish(&mut response);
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
        let rules = match &self.chain.find_rules {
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

        let is_forwarded = rules.is_some_and(|rules| rules.is_forwarded);
        if is_forwarded {
            target::admit_forwarded(request)?;
        } else {
            target::admit(request)?;
        }
        if let Some(cors) = cors
            && let Some(response) = cors.preflight(request)?
        {
            return Ok(Some(response));
        }

        let has_listed_origin = cors.is_some_and(CorsCheck::has_listed_origin);
        if is_forwarded {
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
        if !accepts_forms && self.chain.any_content_at != Some(path) {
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
