//! [`Restrictions`]: applies `allow`, `deny`, `auth-request` and blocks to the requests of other routes.
//!
//! A block is a route with a fixed 4xx `status`. A restriction holds although another route has got
//! the request, if
//!
//! - the routes overlap in part, as `/{app}/actuator` and `/api/{*rest}` do;
//! - the service may read the request as one for the restricted route, such as `//admin` or `/ADMIN`;
//! - or the request is for a file that the restricted path serves too.

use std::sync::Arc;

use catena_middleware::{
    Error, Reason, Result,
    admit::target::normalize,
    client_address::{UnknownClient, known_client},
    path::{FileAlias, PathPattern, PathRules, Spelling, host},
    reasons,
};
use http::Request;

use super::{RouteSettings, decision::Sender, settings::Target};

static ADDRESS_NOT_ALLOWED: Reason = Reason::new(
    403,
    "ADDRESS_NOT_ALLOWED",
    "不允许来自此地址的请求",
    "requests from this address are not allowed",
);

/// All routes; none if no route is a restriction.
#[derive(Default)]
pub(super) struct Restrictions(PathRules<Rule>);

struct Rule {
    /// The position in the settings.
    index: usize,
    /// Without empty segments.
    path: PathPattern,
    route: Arc<RouteSettings>,
}

impl Rule {
    /// A redirect such as that from `/a/` to `/a` reveals nothing of its twin.
    fn is_twin_of(&self, route: &RouteSettings) -> bool {
        matches!(route.target, Target::Reply(_))
            && self.path.as_str() == normalize(route.path.as_str())
    }
}

impl Restrictions {
    pub(super) fn new(routes: &[Arc<RouteSettings>]) -> Self {
        let mut rules = PathRules::default();
        if routes.iter().any(|route| route.is_restriction()) {
            // Of equal rules, the last applies.
            let mut routes = Vec::from_iter(routes.iter().cloned().enumerate());
            routes.sort_by_key(|(_, route)| route.is_restriction());

            for (index, route) in routes {
                let path = PathPattern::parse(&normalize(route.path.as_str()));
                let path = path.unwrap_or_else(|| route.path.clone());
                let hosts = route.conditions.hosts.clone();
                let methods = route.conditions.methods.clone();
                rules.push(&path.clone(), &hosts, methods, Rule { index, path, route });
            }
        }
        Self(rules)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Fails unless the client may send a request that `route` has got. Returns the position of a block
    /// that answers in its place.
    pub(super) fn check<B>(
        &self,
        sender: Sender,
        route: &RouteSettings,
        request: &mut Request<B>,
    ) -> Result<Option<usize>> {
        if self.is_empty() {
            return Ok(None);
        }

        // The spellings depend on the rules.
        request.extensions_mut().insert(route.rules());
        let holding = self.find(request)?;

        let client = known_client(request.extensions());
        let admits =
            |route: &RouteSettings| sender != Sender::Client || route.networks.admits(client);
        if !admits(route) || !holding.iter().all(|rule| admits(&rule.route)) {
            let refusal = Error::of(&ADDRESS_NOT_ALLOWED);
            return Err(match request.extensions().get::<UnknownClient>() {
                Some(unknown) => refusal.with_source(unknown.cause()),
                None => refusal,
            });
        }
        if route.is_block() {
            return Ok(None);
        }

        for rule in holding.into_iter().filter(|rule| !rule.is_twin_of(route)) {
            if rule.route.is_block() {
                return Ok(Some(rule.index));
            }
            if rule
                .route
                .auth_request()
                .is_some_and(|needed| Some(needed) != route.auth_request())
            {
                let cause = format!("the route lacks the `auth-request` of {}", rule.route.place);
                return Err(Error::of(&reasons::PERMISSION_DENIED).with_source(cause));
            }
        }
        Ok(None)
    }

    /// The routes whose restrictions [`check`](Self::check) applies.
    pub(super) fn holding<B>(
        &self,
        route: &RouteSettings,
        request: &mut Request<B>,
    ) -> Result<Vec<&Arc<RouteSettings>>> {
        if self.is_empty() {
            return Ok(Vec::new());
        }
        request.extensions_mut().insert(route.rules());
        let rules = self.find(request)?.into_iter();
        let rules = rules.filter(|rule| !rule.is_twin_of(route) || rule.route.networks.restricts());
        Ok(rules.map(|rule| &rule.route).collect())
    }

    /// The rules that hold for a request.
    fn find<B>(&self, request: &Request<B>) -> Result<Vec<&Rule>> {
        let host = host(request).unwrap_or_default();
        let rank = |rule: &Rule| rule.route.conditions.rank(&host, request.headers());
        let host_rank = |rule: &Rule| rule.route.conditions.hosts.rank(&host);
        let find = |spelling| self.0.find_overlapping(&spelling, &host, rank, host_rank);

        let spellings = Spelling::others(request, self.0.has_capitals())?;
        let of_spellings = spellings.into_iter().flat_map(|spelling| {
            // A catch-all names no path that a service could mistake, but it can refuse a method.
            let has_other_method = spelling.method() != request.method();
            let rules = find(spelling).into_iter();
            rules.filter(move |rule| {
                has_other_method || !(rule.route.is_block() && rule.route.path.is_catch_all())
            })
        });
        let of_file = FileAlias::of(request).iter().flat_map(|alias| {
            let rules = find(Spelling::new(request.method(), &alias.path)).into_iter();
            rules.filter(move |rule| alias.passes_on(&rule.path, request))
        });

        let mut holding = find(Spelling::of(request));
        holding.extend(of_spellings.chain(of_file));
        Ok(holding)
    }
}
