//! The paths that a route gets only if it names them.
//!
//! - Logins carry passwords, so a [broad](is_broad) route does not take them over. Other paths of the
//!   gateway, such as `/ping` and `/docs`, are common in web sites, so any route can have them.
//! - Many upstreams serve `/metrics` to everyone. Unless a route names that path, it gets 404.

use std::sync::LazyLock;

use catena_app::auth::{AuthSettings, is_broad};
use catena_middleware::{
    Error, Result,
    chain::RouteRules,
    path::{PathPattern, PathRules, PathTree, Spelling},
    reasons,
};
use http::{Method, Request, Uri};

use super::{
    RouteSettings,
    decision::{Choice, Decision},
};
use crate::endpoints::{Endpoint, Group, METRICS, PUBLIC_KEYS, RESERVED_PATHS, ServiceRoutes};

/// One of the gateway's own routes on the public port for each path.
static ENDPOINTS: LazyLock<PathTree<Option<Endpoint>>> = LazyLock::new(|| {
    let mut tree = PathTree::default();
    for route in ServiceRoutes::default().with_own_endpoints() {
        let path = PathPattern::parse(route.path).expect("the paths of the table are valid");
        *tree.entry(&path) = Some(route);
    }
    tree
});

/// A rule for `/metrics` alone.
static METRICS_RULE: LazyLock<PathRules<()>> = LazyLock::new(|| {
    let mut rules = PathRules::default();
    let _is_valid = rules.set(METRICS.path, ());
    rules
});

/// Whether the gateway answers a path without a built-in service.
pub(super) fn is_own_path(target: &Uri, served: &[Group]) -> bool {
    let endpoint = ENDPOINTS.find(target.path(), |endpoint| *endpoint);
    let is_served = endpoint.is_some_and(|endpoint| served.contains(&endpoint.group));
    is_served || may_mean_metrics(target)
}

/// Whether an upstream may read a path as `/metrics`, as many do with `/metrics/` or `/Metrics;a`.
fn may_mean_metrics(target: &Uri) -> bool {
    // No other byte can begin such a spelling, so most requests end here.
    let first = target.path().bytes().find(|byte| *byte != b'/');
    if !matches!(first, Some(b'm' | b'M' | b'%' | b';' | b'\\')) {
        return false;
    }

    let mut request = Request::new(());
    request.uri_mut().clone_from(target);
    request.extensions_mut().insert(RouteRules {
        timeout: None,
        body_bytes_max: None,
        is_for_host: false,
        is_forwarded: true,
    });
    let Ok(others) = Spelling::others(&request, false) else {
        return true;
    };

    let mut spellings = others.into_iter().chain([Spelling::of(&request)]);
    spellings.any(|spelling| {
        let mut rules = METRICS_RULE.find_ranked(&spelling, "", |_| Some(0));
        rules.next().is_some()
    })
}

impl Decision<'_> {
    /// Fails for `/metrics` unless a route has got it. No access rule applies, since there is nothing to
    /// open.
    pub(crate) fn check_metrics<B>(&self, request: &Request<B>) -> Result<()> {
        if matches!(self.choice, Choice::BuiltIn) && may_mean_metrics(request.uri()) {
            return Err(Error::of(&reasons::ROUTE_NOT_FOUND));
        }
        Ok(())
    }
}

impl RouteSettings {
    /// Whether a gateway that serves these groups answers a request itself, although the route matches.
    pub(super) fn yields<B>(
        &self,
        request: &Request<B>,
        served: &[Group],
        auth: Option<&AuthSettings>,
    ) -> bool {
        RESERVED_PATHS.contains(&request.uri().path())
            || self.would_expose_metrics(request.uri())
            || auth.is_some_and(|auth| {
                is_broad(&self.path) && served.contains(&Group::Login) && is_login(request, auth)
            })
    }

    /// A folder has no other spellings, and can have a page at `/metrics/`.
    fn would_expose_metrics(&self, target: &Uri) -> bool {
        !self.path.starts_with_literal()
            && may_mean_metrics(target)
            && (self.rules().is_forwarded || target.path() == METRICS.path)
    }
}

/// Whether a request is for the logins or the public keys that these settings turn on.
fn is_login<B>(request: &Request<B>, auth: &AuthSettings) -> bool {
    let endpoint = ENDPOINTS.find(request.uri().path(), |endpoint| *endpoint);
    match endpoint.filter(|endpoint| endpoint.group == Group::Login) {
        Some(endpoint) if endpoint.path == PUBLIC_KEYS.path => auth.can_sign(),
        // A web site can have its page for logins at the same path.
        Some(_) => !matches!(*request.method(), Method::GET | Method::HEAD) && auth.has_login(),
        None => false,
    }
}
