//! The steps of a request through the gateway, in their order.
//!
//! [`STEPS`] lists all of them. Every kind of target passes the same steps: a service, a `url`, a gRPC
//! method, a folder, a fixed response and a built-in route. A refusal skips the steps up to the target,
//! and passes those of the response like any other response.
//!
//! The gateway shares some steps with all services. These run in the middleware, which calls the two
//! functions of this file:
//!
//! ```text
//!   middleware/src/chain/steps.rs    client address, trace
//!     choose_route                   route, restrictions, maintenance
//!   middleware/src/chain/steps.rs    host, path, CORS, deadline, body limit
//!   app/src/dispatcher.rs            token
//!     Steps::serve                   verified headers, rate limits, overload, auth-request, job, target
//!   app/src/dispatcher.rs            compression
//!   middleware/src/chain/steps.rs    error page, cookies, response headers
//! ```
//!
//! The route comes first, because it can replace the host check, the timeout and the body limit.

use std::{mem, ops::ControlFlow, pin::pin, sync::Arc, time::Instant};

use axum::{Router, extract::Request, response::Response};
use catena_middleware::{
    Deadline, Error, Result,
    chain::{RequestHandler, RouteRules},
    future::boxed,
    headers::contains,
    protocol::Protocol,
    reasons,
};
use futures_util::future::BoxFuture;
use http::HeaderName;
use tower::ServiceExt;

use crate::{
    endpoints::RESERVED_PATHS,
    idempotency,
    jobs::{JobHandler, Jobs},
    policies::{Policies, Quota, hold_during},
    routing::{FoundRoute, Routing, Sender},
};

/// The name of each step, and what it does. A test checks the order of those that can refuse a request.
pub const STEPS: [(&str, &str); 16] = [
    ("client address", "reads the report of a trusted proxy"),
    ("trace", "begins the trace, the log line and the metrics"),
    ("route", "finds the route and the site"),
    ("restrictions", "applies allow, deny and fixed 4xx statuses"),
    ("maintenance", "refuses the requests of a closed site"),
    ("host and path", "refuses unknown hosts and ambiguous paths"),
    ("CORS", "answers preflights, and checks the origin"),
    ("request limits", "sets the deadline, and limits the body"),
    ("token", "applies the access rules"),
    ("verified headers", "removes those that the client has sent"),
    ("rate limits", "counts the request for its policy"),
    (
        "overload",
        "limits open responses, sheds load, and waits for a worker",
    ),
    ("auth-request", "asks the route's service"),
    ("job", "stores a request with Prefer: respond-async"),
    ("target", "calls the upstream, or serves the response"),
    (
        "response",
        "compresses it, and sets its page and its headers",
    ),
];

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static(idempotency::HEADER);

/// The steps before the token is checked. Leaves a [`FoundRoute`] in the request, and returns its rules.
/// `None` means that the gateway's own router gets the request.
pub(crate) fn choose_route(
    routing: &Routing,
    sender: Sender,
    request: &mut Request,
) -> Result<Option<RouteRules>> {
    // Probes and the CA must reach the gateway whatever its routes are.
    if RESERVED_PATHS.contains(&request.uri().path()) {
        return Ok(None);
    }

    let routes = routing.current();
    if let Some(policies) = &routes.policies {
        request.extensions_mut().insert(policies.clone());
    }
    if let Some(auth) = &routes.auth {
        request.extensions_mut().insert(auth.clone());
    }
    if let Some(rules) = routing.find_challenge(request) {
        return Ok(Some(rules));
    }

    let mut decision = routing.decide(&routes, sender, request);
    decision.offer_error_pages(request);

    // A refusal is logged and counted for its route too.
    let verdict = decision.check_restrictions(request);
    routes.record(&decision.choice);
    verdict?;

    decision.check_maintenance(request)?;
    decision.check_metrics(request)?;
    routing.prepare(&routes, decision, request)
}

/// The steps after the token is checked.
pub(crate) struct Steps {
    pub(crate) routing: Routing,
    pub(crate) policies: Policies,
    pub(crate) jobs: Jobs,
    /// The gateway's own routes.
    pub(crate) router: Router,
    /// The same routes, for requests with an idempotency key.
    pub(crate) router_with_keys: Router,
}

impl Steps {
    /// The steps are one function instead of layers of axum. A layer would run only after the router has
    /// matched a route, and each layer clones all layers below it for every request.
    pub(crate) fn into_handler(self: Arc<Self>) -> RequestHandler {
        Arc::new(move |mut request| {
            let steps = self.clone();
            boxed(|| async move {
                let protocol = Protocol::of(&request);
                let mut quota = None;
                let served = steps.serve(&mut request, protocol, &mut quota).await;

                let mut response = served.unwrap_or_else(|error| protocol.error_response(error));
                if let Some(quota) = quota {
                    quota.write(response.headers_mut());
                }
                response
            })
        })
    }

    /// `quota` gets what is left of the rate limits, which a refusal reports too.
    ///
    /// The futures of optional steps are boxed, so that the future of a plain request stays small.
    async fn serve(
        &self,
        request: &mut Request,
        protocol: Protocol,
        quota: &mut Option<Quota>,
    ) -> Result<Response> {
        // This comes first, so that neither a rate limit nor `auth-request` sees a forged value.
        let found = request.extensions_mut().remove::<FoundRoute>();
        if let Some(route) = &found {
            route.remove_verified_headers(request.headers_mut());
        }

        let mut admission = None;
        let mut places = None;
        let mut becomes_job = false;
        if let Some(policies) = self.policies.find(request)? {
            policies.limit_rate(request, quota).await?;

            // A job waits for its worker when it runs.
            becomes_job = policies.permit_jobs() && self.jobs.accepts(request);
            if becomes_job {
                // The router of the gateway's own routes sees only the job.
                policies.name_request();
            } else {
                places = policies.take_places(request)?;
                admission = Some(policies.admit(places.clone()).await?);
            }
        }

        let work = pin!(self.serve_admitted(request, found.as_ref(), protocol, becomes_job));
        let response = match admission {
            Some(admission) => admission.run(work).await?,
            None => work.await?,
        };
        Ok(match places {
            Some(places) => response.map(|body| hold_during(body, places)),
            None => response,
        })
    }

    /// The steps that a request passes while it occupies its worker.
    async fn serve_admitted(
        &self,
        request: &mut Request,
        found: Option<&FoundRoute>,
        protocol: Protocol,
        becomes_job: bool,
    ) -> Result<Response> {
        let mut verified = None;
        if let Some(gatekeeper) = found.and_then(FoundRoute::gatekeeper) {
            match boxed(|| gatekeeper.ask(request, protocol)).await? {
                ControlFlow::Continue(headers) => verified = Some(headers),
                ControlFlow::Break(refusal) => return Ok(refusal),
            }
        }

        if becomes_job {
            return Ok(boxed(|| self.jobs.accept(mem::take(request))).await);
        }

        match found {
            Some(route) => route.serve(request, protocol, verified.as_ref()).await,
            None => Ok(self.call_router(mem::take(request)).await),
        }
    }

    fn call_router(&self, request: Request) -> BoxFuture<'static, Response> {
        let router = if contains(request.headers(), &IDEMPOTENCY_KEY) {
            self.router_with_keys.clone()
        } else {
            self.router.clone()
        };
        Box::pin(async move {
            let Ok(response) = router.oneshot(request).await;
            response
        })
    }
}

#[tonic::async_trait]
impl JobHandler for Steps {
    /// The address, the token and the rate limits were checked when the job was stored. The service of
    /// `auth-request` is asked again, because its headers are not stored.
    async fn run_job(&self, mut request: Request, has_configured_route: bool) -> Result<Response> {
        let admission = self.policies.wait_for_admission(&request).await;
        let work = async move {
            if !has_configured_route {
                return Ok(self.call_router(request).await);
            }

            // The routes can have changed since the job was stored.
            let rules = choose_route(&self.routing, Sender::Job, &mut request)?;
            let rules = rules.ok_or_else(|| Error::of(&reasons::ROUTE_NOT_FOUND))?;
            let found = request.extensions_mut().remove::<FoundRoute>();
            let response = self.serve_admitted(&mut request, found.as_ref(), Protocol::Http, false);

            // For other requests, the middleware enforces the timeout of the route.
            let start = Instant::now();
            match rules
                .timeout
                .and_then(|limit| Deadline::after(start, limit))
            {
                Some(deadline) => deadline.enforce(response).await?,
                None => response.await,
            }
        };
        admission.run(work).await
    }
}
