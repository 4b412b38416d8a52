//! Finds the restrictions for some hosts that a client avoids by naming another host of the same site.
//!
//! A client can send any `Host`. Two hosts are the same site if one route serves both. They also are if their
//! routes have the same upstream, and the second route is for all hosts, or for the first host with or
//! without `www.`. [`super::detours`] finds the other routes to the same upstream.

use std::collections::HashMap;

use catena_middleware::path::{
    PathPattern,
    holes::{Entry, Holes, ListedRule, Requests, RuleKind, RuleList},
};
use http::Method;

use super::routes::{RouteEntry, Routes};
use crate::routing::RouteSettings;

/// A host that no rule names.
const OTHER_HOST: &str = "other.invalid";

/// `is_meant_for` tells whether a restriction is meant to protect the upstream of a route.
pub(super) fn find_other_hosts<R: ListedRule>(
    list: &RuleList<'_, R>,
    routes: &Routes<'_>,
    is_meant_for: fn(&R, &RouteSettings) -> bool,
    holes: &mut Holes,
) {
    let mut search = Search {
        list,
        routes,
        open_hosts: HashMap::new(),
    };
    for strict in list.restrictions() {
        for host in strict.scope().hosts.iter() {
            for route in routes.list.intersecting(&strict.path, host) {
                if route.rule.has_content() && is_meant_for(strict.rule, route.rule) {
                    search.compare(strict, host, route, holes);
                }
            }
        }
    }
}

struct Search<'l, 'a, 'r, R> {
    list: &'l RuleList<'a, R>,
    routes: &'l Routes<'r>,
    /// The results of [`Search::hosts_without_rule`], by the route, the restricted path and the method. With
    /// thousands of tenants on one route, each restriction must not try all hosts again.
    open_hosts: HashMap<(usize, String, Method), Vec<String>>,
}

impl<'a, R: ListedRule> Search<'_, 'a, '_, R> {
    /// Adds a hole for each method with which a client gets the restricted paths of `route` on another host.
    fn compare(
        &mut self,
        strict: &Entry<'a, R>,
        host: &str,
        route: &RouteEntry<'_>,
        holes: &mut Holes,
    ) {
        let Some(path) = strict.path.intersection(&route.path) else {
            return;
        };
        for method in strict.scope().shared_methods(route.scope()) {
            let restricted = Requests {
                path: &path,
                host,
                method,
            };
            if let Some((key, message)) = self.escape(strict, route, &restricted) {
                let cause = format!("{} beside {}", route.identity(), strict.identity());
                holes.add(key, cause, &restricted, message);
            }
        }
    }

    /// The key of the route that serves the restricted requests on another host, and a message.
    fn escape(
        &mut self,
        strict: &Entry<'a, R>,
        route: &RouteEntry<'_>,
        restricted: &Requests<'_>,
    ) -> Option<(String, String)> {
        let (list, routes) = (self.list, self.routes);
        let is_same_site =
            |other: &&RouteEntry<'_>| other.is(route) || other.rule.has_target_of(route.rule);
        let on_own_host = routes
            .behind_blocks(restricted)
            .into_iter()
            .find(is_same_site)?;
        if list.escapes(strict, restricted, |_| false) {
            // An exception inside the restriction has these requests.
            return None;
        }

        let related = [OTHER_HOST.to_owned(), twin_of(restricted.host)];
        let others = related
            .iter()
            .chain(self.hosts_without_rule(strict, route, restricted));
        others
            .filter(|other| strict.scope().hosts.rank(other).is_none())
            .find_map(|other| {
                let requests = Requests {
                    host: other,
                    ..restricted.clone()
                };
                let serving = routes.serving(&requests).into_iter().find(is_same_site)?;
                let is_exception = |rule: &Entry<'a, R>| {
                    is_written_for(rule, &strict.path, serving.is(on_own_host))
                        && strict.rule.is_answered_by(rule.rule)
                };
                let escapes = list.escapes(strict, &requests, is_exception);
                escapes.then(|| (serving.rule.key(), message(strict, serving, &requests)))
            })
    }

    /// The named hosts on which `route` serves the requests, without a rule for the restricted paths.
    fn hosts_without_rule(
        &mut self,
        strict: &Entry<'a, R>,
        route: &RouteEntry<'_>,
        restricted: &Requests<'_>,
    ) -> &[String] {
        let (list, routes) = (self.list, self.routes);
        let is_open = |host: &&str| {
            let requests = Requests {
                host,
                ..restricted.clone()
            };
            // Whether a route is an exception depends on the restriction.
            let has_rule = R::KIND != RuleKind::Route
                && list
                    .matching(&requests)
                    .first()
                    .is_some_and(|rule| is_written_for(rule, &strict.path, true));
            !has_rule
                && routes
                    .serving(&requests)
                    .iter()
                    .any(|other| other.is(route))
        };

        let key = (
            route.rule.position,
            strict.path.shape(),
            restricted.method.clone(),
        );
        self.open_hosts.entry(key).or_insert_with(|| {
            let hosts = list.hosts_within(route.scope(), routes).into_iter();
            hosts.filter(is_open).map(str::to_owned).collect()
        })
    }
}

/// Whether a rule says what other hosts get for the restricted paths. An access rule that opens a whole host
/// is meant for that host's site, and says nothing about a route that the restricted host shares.
fn is_written_for<R: ListedRule>(
    rule: &Entry<'_, R>,
    restricted: &PathPattern,
    shares_route: bool,
) -> bool {
    let opens_host = R::KIND == RuleKind::Access
        && rule.path.is_catch_all()
        && !rule.rule.is_stricter_than(None);
    rule.is_within(restricted) && !(opens_host && shares_route)
}

fn twin_of(host: &str) -> String {
    match host.strip_prefix("www.") {
        Some(domain) => domain.to_owned(),
        None => format!("www.{host}"),
    }
}

fn message<R: ListedRule>(
    strict: &Entry<'_, R>,
    route: &RouteEntry<'_>,
    requests: &Requests<'_>,
) -> String {
    let remedy = if route.scope().hosts.is_empty() {
        "give that route its `hosts`, or restrict all hosts"
    } else {
        "take that host out of the route, or restrict it too"
    };
    let exception = if R::KIND == RuleKind::Access && requests.path.is_catch_all() {
        "give each host a route and an access rule of its own".to_owned()
    } else {
        strict.rule.exception_for(requests.path) + " on the other hosts"
    };
    format!(
        "{} also serves {requests}, which escapes {} for {}: {remedy}; if that is intended, \
         {exception}",
        route.rule.place,
        strict.rule.name(),
        strict.scope().hosts.qualify(strict.rule.written_path())
    )
}
