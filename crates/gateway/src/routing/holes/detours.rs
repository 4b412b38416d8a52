//! Finds the routes that lead to a restricted path of an upstream, by another path or on another host.
//!
//! | routes | the request that escapes |
//! |---|---|
//! | a restricted `/admin/{*rest}`, and `/v2/{*rest}` rewritten to `/{*rest}` | `/v2/admin/x` |
//! | a restricted `/in/{*rest}` rewritten to `/admin/{*rest}`, and `/{*rest}` | `/admin/x` |
//! | a restricted `/tasks` with `grpc: todo.Tasks/List`, and `/{*rest}` to the same service | `/todo.Tasks/List` |
//! | a restricted `/admin/{*rest}` on one host, and `/{*rest}` to the same service on another | `/admin/x` on that host |

use std::collections::HashMap;

use catena_middleware::path::{
    HostMap, PathPattern,
    holes::{Entry, Holes, ListedRule, Requests, Role, RuleList},
};
use catena_registry::Scheme;
use http::Method;

use super::{
    routes::{RouteEntry, Routes},
    upstream_paths::PathMapping,
};
use crate::routing::settings::Target;

pub(super) fn find_detours<R: ListedRule>(
    list: &RuleList<'_, R>,
    routes: &Routes<'_>,
    holes: &mut Holes,
) {
    let ways: Vec<_> = routes.list.entries().iter().filter_map(Way::of).collect();
    let mut search = Search::new(list, routes, &ways);
    let mut all_routes = routes.list.entries().iter();
    let mut upstreams = search.by_upstream.values();
    if !all_routes.any(|route| route.rule.changes_path())
        && !upstreams.any(|ways| ways.has_different_hosts)
    {
        return;
    }

    for strict in list.restrictions() {
        for host in list.hosts_within(strict.scope(), routes) {
            for route in routes.list.intersecting(&strict.path, host) {
                search.follow(strict, host, route, holes);
            }
        }
    }
}

/// A route that passes requests on to an upstream.
struct Way<'l, 'r> {
    route: &'l RouteEntry<'r>,
    paths: PathMapping,
}

impl<'l, 'r> Way<'l, 'r> {
    fn of(route: &'l RouteEntry<'r>) -> Option<Self> {
        if !matches!(route.rule.target, Target::Services(_) | Target::Url(_)) {
            return None;
        }
        let paths = PathMapping::of(route.rule)?;
        Some(Self { route, paths })
    }
}

/// The ways to one upstream.
#[derive(Default)]
struct Ways<'l, 'r> {
    all: HostMap<&'l Way<'l, 'r>>,
    with_other_path: HostMap<&'l Way<'l, 'r>>,
    /// The ways for named hosts that hide the host from the upstream. With `preserve-host`, the upstream
    /// can have another site for each host.
    for_named_hosts: Vec<&'l Way<'l, 'r>>,
    first: Option<&'l RouteEntry<'r>>,
    has_different_hosts: bool,
}

impl<'l, 'r> Ways<'l, 'r> {
    fn add(&mut self, way: &'l Way<'l, 'r>) {
        let hosts = way.route.scope().hosts;
        self.all.add(hosts, way);
        if way.route.rule.changes_path() {
            self.with_other_path.add(hosts, way);
        }
        if !hosts.is_empty() && !way.route.rule.forwarding.preserve_host {
            self.for_named_hosts.push(way);
        }
        let first = self.first.get_or_insert(way.route);
        self.has_different_hosts |= first.scope().hosts != hosts;
    }
}

/// Requests with which a route reaches some paths of its upstream.
#[derive(Clone)]
struct Detour<'l, 'r> {
    route: &'l RouteEntry<'r>,
    host: String,
    path: PathPattern,
}

struct Search<'l, 'a, 'r, R> {
    list: &'l RuleList<'a, R>,
    routes: &'l Routes<'r>,
    by_upstream: HashMap<String, Ways<'l, 'r>>,
    /// The results of [`Search::on_any_host`], by the upstream, its paths and the method. With thousands of
    /// tenants on one upstream, each restriction must not try all hosts again.
    unrestricted: HashMap<(String, String, Method), Vec<Detour<'l, 'r>>>,
}

impl<'l, 'a, 'r, R: ListedRule> Search<'l, 'a, 'r, R> {
    fn new(list: &'l RuleList<'a, R>, routes: &'l Routes<'r>, ways: &'l [Way<'l, 'r>]) -> Self {
        let mut by_upstream = HashMap::<_, Ways<'_, '_>>::new();
        for way in ways {
            for upstream in way.route.rule.target.upstreams() {
                by_upstream.entry(upstream).or_default().add(way);
            }
        }
        Self {
            list,
            routes,
            by_upstream,
            unrestricted: HashMap::new(),
        }
    }

    /// Follows the restricted requests of `route` to its upstream, and looks for other ways there.
    fn follow(
        &mut self,
        strict: &Entry<'a, R>,
        host: &str,
        route: &RouteEntry<'r>,
        holes: &mut Holes,
    ) {
        let Some(restricted) = strict.path.intersection(&route.path) else {
            return;
        };
        let Some(at_upstream) = route.rule.protected_paths(&restricted) else {
            return;
        };
        let is_grpc = route.rule.grpc_method().is_some();

        for method in strict.scope().shared_methods(route.scope()) {
            let direct = Requests {
                path: &restricted,
                host,
                method: method.clone(),
            };
            if !self.protects(strict, route, &direct) {
                continue;
            }

            let method = if is_grpc { Method::POST } else { method };
            let mut detours = self.on_host(route, host, &at_upstream);
            detours.retain(|detour| !strict.path.covers(&detour.path));
            for upstream in route.rule.target.upstreams() {
                let elsewhere = self.on_any_host(upstream, &at_upstream, &method).iter();
                detours.extend(elsewhere.filter(|detour| detour.host != host).cloned());
            }

            for detour in detours {
                let other = detour.route;
                let requests = Requests {
                    path: &detour.path,
                    host: &detour.host,
                    method: method.clone(),
                };
                let is_usable = !(is_grpc && other.rule.protocol == Some(Scheme::Http));
                if is_usable && self.lets_in(strict, other, &requests) {
                    let cause = format!("{} leads to {}", other.identity(), strict.identity());
                    let message = message(strict, other, &requests);
                    holes.add(other.rule.key(), cause, &requests, message);
                }
            }
        }
    }

    /// The other paths of one host that lead to these paths of the upstream of `route`.
    fn on_host(
        &self,
        route: &RouteEntry<'r>,
        host: &str,
        at_upstream: &PathPattern,
    ) -> Vec<Detour<'l, 'r>> {
        let mut detours = Vec::new();
        for upstream in route.rule.target.upstreams() {
            let Some(ways) = self.by_upstream.get(&upstream) else {
                continue;
            };
            let ways = if route.rule.changes_path() {
                &ways.all
            } else {
                &ways.with_other_path
            };
            detours.extend(ways.matching(host).filter_map(|way| {
                Some(Detour {
                    route: way.route,
                    path: way.paths.paths_to(at_upstream)?,
                    host: host.to_owned(),
                })
            }));
        }
        detours
    }

    /// The requests on named hosts that lead to these paths of an upstream, and have no restriction of
    /// their own.
    fn on_any_host(
        &mut self,
        upstream: String,
        at_upstream: &PathPattern,
        method: &Method,
    ) -> &[Detour<'l, 'r>] {
        let ways = self.by_upstream.get(&upstream);
        let Some(ways) = ways.filter(|ways| ways.has_different_hosts) else {
            return &[];
        };

        let list = self.list;
        let has_restriction = |path: &PathPattern, host: &str| {
            let method = method.clone();
            let matching = list.matching(&Requests { path, host, method });
            let deciding = matching.iter().find(|rule| !rule.has_conditions());
            deciding.is_some_and(|rule| rule.is_within(path) && rule.rule.role() == Role::Restricts)
        };

        let key = (upstream, at_upstream.shape(), method.clone());
        self.unrestricted.entry(key).or_insert_with(|| {
            let mut detours = Vec::new();
            for way in &ways.for_named_hosts {
                let Some(path) = way.paths.paths_to(at_upstream) else {
                    continue;
                };
                let hosts = way.route.scope().hosts.iter();
                let open_hosts = hosts.filter(|host| !has_restriction(&path, host));
                detours.extend(open_hosts.map(|host| Detour {
                    route: way.route,
                    host: host.to_owned(),
                    path: path.clone(),
                }));
            }
            detours
        })
    }

    /// Whether the restriction holds for these requests, and `route` would serve them.
    fn protects(
        &self,
        strict: &Entry<'a, R>,
        route: &RouteEntry<'r>,
        requests: &Requests<'_>,
    ) -> bool {
        let reached = self.routes.behind_blocks(requests);
        reached.iter().any(|other| other.is(route))
            && !self.list.escapes(strict, requests, |_| false)
    }

    /// Whether `route` serves these requests without the restriction, and without an exception.
    fn lets_in(
        &self,
        strict: &Entry<'a, R>,
        route: &RouteEntry<'r>,
        requests: &Requests<'_>,
    ) -> bool {
        let is_exception = |rule: &Entry<'a, R>| {
            rule.is_within(requests.path) && strict.rule.is_answered_by(rule.rule)
        };
        self.routes
            .serving(requests)
            .iter()
            .any(|other| other.is(route))
            && self.list.escapes(strict, requests, is_exception)
    }
}

fn message<R: ListedRule>(
    strict: &Entry<'_, R>,
    route: &RouteEntry<'_>,
    requests: &Requests<'_>,
) -> String {
    format!(
        "{requests} escapes {} for {}, because {} leads to the same path of the upstream: \
         restrict {} too; if that is intended, {}",
        strict.rule.name(),
        strict.scope().hosts.qualify(strict.rule.written_path()),
        route.rule.place,
        requests.path.as_str(),
        strict.rule.exception_for(requests.path)
    )
}
