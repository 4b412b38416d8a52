//! Finds the routes that lead a request somewhere else than their author has probably meant.
//!
//! | routes | what happens |
//! |---|---|
//! | a restricted `/admin/{*rest}`, and `/v2/{*rest}` rewritten to `/{*rest}` | `/v2/admin/x` avoids the restriction |
//! | a `login` that needs a login itself | browsers are redirected without end |

use std::collections::HashMap;

use catena_middleware::path::{ListedRule, PathPattern, Role, ScopeIndex};

use super::{RouteSettings, RoutingSettings};

/// The most routes that are compared with one route.
const CANDIDATES_MAX: usize = 16;

impl RoutingSettings {
    /// The positions of the routes with a detour, each with its warning.
    pub(crate) fn detours(&self) -> Vec<(usize, String)> {
        let routes = Routes::new(self.listed());
        let mut warnings = Vec::new();
        for route in &routes.all {
            let found = [routes.other_way_in(route), routes.login_loop(route)];
            warnings.extend(
                found
                    .into_iter()
                    .flatten()
                    .map(|text| (route.position, text)),
            );
        }
        warnings
    }
}

struct Routes<'a> {
    all: Vec<&'a RouteSettings>,
    index: ScopeIndex<'a>,
    /// The routes without a restriction, by their upstream and their first host.
    open: HashMap<(String, Option<&'a str>), Vec<&'a RouteSettings>>,
}

impl<'a> Routes<'a> {
    fn new(all: Vec<&'a RouteSettings>) -> Self {
        let mut open = HashMap::<_, Vec<_>>::new();
        for &route in all.iter().filter(|route| route.role() == Role::Serves) {
            for upstream in route.target.upstreams() {
                let host = route.conditions.hosts.iter().next();
                open.entry((upstream, host)).or_default().push(route);
            }
        }
        let index = all.iter().map(|&route| route.scope()).enumerate().collect();
        Self { all, index, open }
    }

    /// The most specific route for a path on a host, whatever the method.
    fn serving(&self, path: &str, host: &str) -> Option<&'a RouteSettings> {
        let index = self
            .index
            .covering(&PathPattern::parse(path)?, host)
            .next()?;
        Some(self.all[index])
    }

    /// A warning if an open route reaches what `strict` protects, because one of them changes the path.
    fn other_way_in(&self, strict: &'a RouteSettings) -> Option<String> {
        if strict.role() != Role::Restricts {
            return None;
        }
        let host = strict.conditions.hosts.examples().next()?;
        let protected = strict.path.example("x");

        // A route with a fixed status protects what the route around it would serve.
        let mut around = self
            .index
            .covering(&strict.path, &host)
            .take(CANDIDATES_MAX);
        let forwarding = if strict.is_block() {
            self.all[around.find(|index| self.all[*index].role() == Role::Serves)?]
        } else {
            strict
        };
        let at_upstream = forwarding.upstream_path(&protected);

        let upstream = forwarding.target.upstreams().into_iter().next()?;
        let keys = [forwarding.conditions.hosts.iter().next(), None];
        let others = keys.map(|host| self.open.get(&(upstream.clone(), host)));
        let mut others = others.into_iter().flatten().flatten().take(CANDIDATES_MAX);
        others.find_map(|&other| {
            let path = other.client_path(&at_upstream)?;
            let is_open =
                !strict.path.matches(&path) && std::ptr::eq(self.serving(&path, &host)?, other);
            is_open.then(|| {
                format!(
                    "{host}{path} escapes {} for {}, because routes.{} leads to the same path of \
                     the upstream: restrict that path too",
                    strict.name(),
                    strict.written_path(),
                    other.position
                )
            })
        })
    }

    /// A warning if the `login` of a route sends browsers to a login again.
    fn login_loop(&self, route: &RouteSettings) -> Option<String> {
        let login = route.auth_request()?.login.as_ref()?.local_path()?;
        let host = route.conditions.hosts.examples().next()?;
        let next = self.serving(login, &host)?.auth_request()?.login.as_ref()?;
        (next.local_path() == Some(login)).then(|| {
            format!(
                "the login {host}{login} needs a login itself: add a route for it with \
                 `auth-request: off`"
            )
        })
    }
}
