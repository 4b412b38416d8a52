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
//! also accept gRPC-web, which is translated to gRPC before the first step. `gateway/src/steps.rs` has
//! the order of all steps at a gateway.

mod service;
mod steps;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use axum::body::Body;
use futures_util::future::BoxFuture;
use http::{Request, Response};

use crate::{
    admit::{body::BodyLimits, host::Hosts},
    cors::Cors,
    error::Result,
    observe::RequestMetrics,
};

pub use self::service::ChainService;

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
    /// The web pages of other sites that may use the server.
    pub cors: Cors,
    /// Finds the rules for a request, if routes can change while requests are served.
    pub find_rules: Option<FindRules>,
    /// A path whose handler checks the content type itself.
    pub any_content_at: Option<&'static str>,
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
            cors: Cors::default(),
            find_rules: None,
            any_content_at: None,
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
