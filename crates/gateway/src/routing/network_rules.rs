//! [`NetworkRules`]: applies `allow` and `deny` to all spellings of a request.
//!
//! `/admin/{*rest}` may be restricted beside an open `/{*rest}` to the same service. The open route gets
//! `//admin` and `/ADMIN`, which the service may read as `/admin`. So the restriction applies to them too.
//! The same holds for a route that blocks its path with a `status` such as 403.

use std::sync::Arc;

use catena_middleware::{
    Error, Reason, Result,
    admit::target::normalize,
    observe::Peer,
    path::{PathPattern, PathRules, Spelling},
};
use http::Request;

use super::{RouteSettings, host, reply::Reply, settings::Target};

static ADDRESS_NOT_ALLOWED: Reason = Reason::new(
    403,
    "ADDRESS_NOT_ALLOWED",
    "不允许来自此地址的请求",
    "requests from this address are not allowed",
);

/// All routes; none if no route restricts its clients.
#[derive(Default)]
pub(super) struct NetworkRules(PathRules<Arc<RouteSettings>>);

impl NetworkRules {
    pub(super) fn new(routes: &[Arc<RouteSettings>]) -> Self {
        let mut rules = Self::default();
        if routes
            .iter()
            .any(|route| route.networks.restricts() || is_block(route))
        {
            // Of equal rules, the last applies.
            let mut routes = routes.to_vec();
            routes.sort_by_key(|route| route.networks.restricts() || is_block(route));
            for route in routes {
                let path = PathPattern::parse(&normalize(route.path.as_str()));
                let path = path.as_ref().unwrap_or(&route.path);
                rules
                    .0
                    .push(path, route.conditions.methods.clone(), route.clone());
            }
        }
        rules
    }

    /// Fails unless the client may use the route of its request, and the routes of other spellings.
    pub(super) fn check<B>(&self, route: &RouteSettings, request: &mut Request<B>) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }

        // The spellings depend on the rules.
        request.extensions_mut().insert(route.rules());

        let client = request.extensions().get().map(|Peer(address)| address.ip());
        let host = host(request).unwrap_or_default();
        let rank = |route: &Arc<RouteSettings>| route.conditions.rank(&host, request.headers());
        let is_reply = matches!(route.target, Target::Reply(_));
        let mut spellings = Spelling::others(request, self.0.has_capitals())?;
        spellings.push(Spelling::of(request));

        let mut others = spellings
            .iter()
            .flat_map(|spelling| self.0.find_ranked(spelling, rank));
        match route.networks.admits(client)
            && others.all(|other| other.networks.admits(client) && (is_reply || !is_block(other)))
        {
            true => Ok(()),
            false => Err(Error::of(&ADDRESS_NOT_ALLOWED)),
        }
    }
}

/// A catch-all only answers what is left, and blocks nothing.
fn is_block(route: &RouteSettings) -> bool {
    route.path.starts_with_literal()
        && matches!(&route.target, Target::Reply(Reply::Text(status, _)) if status.is_client_error())
}
