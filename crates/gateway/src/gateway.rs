//! The gateway as a service of `catena-app`.

use std::sync::Arc;

use axum::{
    Router,
    body::Body,
    middleware::{Next, from_fn},
    response::{IntoResponse, Redirect, Response},
};
use catena_app::Service;
use catena_middleware::{
    error::{Error, reasons},
    lifecycle::record_route,
};
use futures_util::FutureExt;
use http::{Method, Request, StatusCode, Uri};
use tower::{ServiceExt, util::MapRequestLayer};

use crate::{
    LiveFeatures, access,
    endpoints::{self, Endpoint, Group, ServiceRoutes},
    handlers,
};

/// The names of the middleware: for all requests, for requests to gateways, for the gateway's own
/// routes, and for requests that a configured route passes on. `catena routes` prints the exact order
/// of all steps.
pub const MIDDLEWARE: [(&str, &[&str]); 4] = [
    ("all requests", &catena_middleware::chain::ORDER),
    ("gateway", &["web", "authentication", "policies", "routes"]),
    ("built-in route", &["idempotency keys"]),
    (
        "configured route",
        &["rewrite", "headers", "mirror", "weights"],
    ),
];

/// The gateway as a service, for [`App::start`](catena_app::App::start). `more` has the handlers of
/// `services`, and any further routes. `live` are the features that configuration documents can change. With
/// `live`, it must be called within a tokio runtime, and only the [admin port](crate::admin) serves `/metrics`.
pub fn definition(services: ServiceRoutes, more: Router, live: Option<LiveFeatures>) -> Service {
    let endpoints = services.with_own_endpoints();
    let more = match &live {
        Some(live) => {
            let more = more.merge(live.jobs.router());
            // The gateway's own handlers record their routes, but `more` can have others.
            more.route_layer(MapRequestLayer::new(record_route))
        }
        None => more,
    };

    let router: Router = handlers::ping::router().merge(more);
    let finder = route_finder(router.clone());
    if let Some(live) = &live {
        live.routing
            .served
            .get_or_init(|| served_groups(&finder, &endpoints));
    }

    let router = with_fallbacks(router, &endpoints);

    let mut service = Service::new("gateway");
    service = match live {
        None => service.http(router),
        Some(live) => service
            .http_handler(live.handler(router, &endpoints))
            .find_rules(live.find_rules())
            .cors(live.web.cors.clone())
            .compression(live.web.compression)
            .without_metrics(),
    };
    for stream in endpoints.iter().filter(|endpoint| endpoint.is_stream) {
        service = service.without_time_limit(stream.path);
    }
    service.map_access(|rules| access::with_defaults(rules, &services))
}

/// Adds the responses for unknown paths and methods.
pub(crate) fn with_fallbacks(router: Router, endpoints: &[Endpoint]) -> Router {
    let endpoints: Arc<[Endpoint]> = endpoints.into();
    let finder = route_finder(router.clone());
    router
        .fallback(move |method: Method, uri: Uri| {
            route_not_found(method, uri, finder.clone(), endpoints.clone())
        })
        .method_not_allowed_fallback(method_not_allowed)
}

/// The groups of the table in which a [`route_finder`] has a route.
fn served_groups(finder: &Router, endpoints: &[Endpoint]) -> Vec<Group> {
    let finder = finder.clone().fallback(async || StatusCode::NOT_FOUND);
    let served = endpoints.iter().filter_map(|route| {
        let request = Request::get(route.path.replace(['{', '}'], "")).method(route.method);
        let request = request.body(Body::empty()).ok()?;
        // The finder calls no handler, so it never waits.
        let Ok(response) = finder.clone().oneshot(request).now_or_never()?;
        (response.status() == StatusCode::NO_CONTENT).then_some(route.group)
    });
    let mut groups: Vec<_> = served.collect();
    groups.dedup();
    groups
}

/// A router that responds with 204 where the given one has a route, and otherwise with 404. It does
/// not call the handlers.
fn route_finder(router: Router) -> Router {
    let found = |_request: Request<Body>, _next: Next| async { StatusCode::NO_CONTENT };
    router.route_layer(from_fn(found))
}

/// Responds with 404, or with a redirect if a route exists that differs only in the trailing slash.
/// As in Gin, the redirect is 301 for reads and 307 for writes, which keeps the method.
async fn route_not_found(
    method: Method,
    uri: Uri,
    finder: Router,
    endpoints: Arc<[Endpoint]>,
) -> Response {
    match toggle_trailing_slash(&uri, finder, &endpoints).await {
        Some(target) if matches!(method, Method::GET | Method::HEAD) => {
            let mut response = Redirect::permanent(&target).into_response();
            *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
            response
        }
        Some(target) => Redirect::temporary(&target).into_response(),
        None => Error::of(&reasons::ROUTE_NOT_FOUND).into_response(),
    }
}

/// The target with a trailing slash added or removed, if the gateway serves a route that matches
/// the result.
async fn toggle_trailing_slash(
    uri: &Uri,
    finder: Router,
    endpoints: &[Endpoint],
) -> Option<String> {
    let path = uri.path();
    let other = match path.strip_suffix('/') {
        Some(shorter) => shorter.to_owned(),
        None => format!("{path}/"),
    };

    let mut known = endpoints.iter();
    let known = known.find(|route| endpoints::matches(route.path, &other))?;
    // Every gateway serves the routes of the process. `finder` does not have those that the
    // middleware serves before the router.
    if known.group != Group::Process {
        let request = Request::get(other.as_str()).body(Body::empty()).ok()?;
        let Ok(response) = finder.oneshot(request).await;
        if response.status() == StatusCode::NOT_FOUND {
            return None;
        }
    }

    let query = uri.query().map(|query| format!("?{query}"));
    Some(other + &query.unwrap_or_default())
}

/// Responds with 405, or with 204 to `OPTIONS`. The router adds `Allow`.
async fn method_not_allowed(request: Request<Body>) -> Response {
    // The handlers that record the route do not run.
    let request = record_route(request);
    if *request.method() == Method::OPTIONS {
        StatusCode::NO_CONTENT.into_response()
    } else {
        Error::of(&reasons::METHOD_NOT_ALLOWED).into_response()
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::post;

    use super::*;

    #[tokio::test]
    async fn redirects_lead_only_to_routes_that_are_served() {
        let router = Router::new().route("/auth/login", post(async || "not called"));
        let finder = route_finder(router);
        let endpoints = ServiceRoutes::default().with_own_endpoints();
        for (target, other) in [
            ("/auth/login/?a=5", Some("/auth/login?a=5")),
            ("/healthz/", Some("/healthz")),
            ("/docs/", None),
            ("/unknown/", None),
        ] {
            let uri = Uri::from_static(target);
            let found = toggle_trailing_slash(&uri, finder.clone(), &endpoints).await;
            assert_eq!(found.as_deref(), other);
        }
    }
}
