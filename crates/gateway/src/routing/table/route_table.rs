//! [`RouteTable`]: the routes by path and host.

use std::{collections::HashMap, sync::Arc};

use catena_middleware::path::{PathTree, host};
use http::{Method, Request};

use crate::routing::settings::RouteSettings;

/// Finds the route for a request, as its position in the settings.
#[derive(Debug, Default)]
pub(in crate::routing) struct RouteTable {
    paths: PathTree<HostTable>,
    has_hosts: bool,
}

/// The routes with the same path.
#[derive(Debug, Default)]
struct HostTable {
    /// Routes for a host, or for all hosts below `.example.com`.
    by_host: HashMap<String, Vec<Candidate>>,
    /// Routes for all hosts.
    any: Vec<Candidate>,
}

#[derive(Debug)]
struct Candidate {
    index: usize,
    route: Arc<RouteSettings>,
}

impl RouteTable {
    pub(in crate::routing) fn new(routes: &[Arc<RouteSettings>]) -> Self {
        let mut table = Self::default();
        let mut ordered: Vec<_> = routes.iter().cloned().enumerate().collect();
        // The sort is stable, so that equal routes keep their order.
        ordered.sort_by_key(|(_, route)| std::cmp::Reverse(route.conditions.count()));

        for (index, route) in ordered {
            let hosts = table.paths.entry(&route.path);
            let candidate = || Candidate {
                index,
                route: route.clone(),
            };
            for host in route.conditions.hosts.iter() {
                hosts
                    .by_host
                    .entry(host.trim_start_matches('*').to_owned())
                    .or_default()
                    .push(candidate());
                table.has_hosts = true;
            }

            if route.conditions.hosts.is_empty() {
                hosts.any.push(candidate());
            }
        }
        table
    }

    /// The position of the route that applies to a request.
    pub(in crate::routing) fn find<B>(&self, request: &Request<B>) -> Option<usize> {
        self.find_as(request.method(), request)
    }

    /// Like [`find`](Self::find), if the request had this method.
    pub(in crate::routing) fn find_as<B>(
        &self,
        method: &Method,
        request: &Request<B>,
    ) -> Option<usize> {
        let host = self.has_hosts.then(|| host(request)).flatten();
        let host = host.unwrap_or_default();
        let headers = request.headers();
        self.paths.find(request.uri().path(), |hosts| {
            let mut candidates = hosts.for_host(&host);
            let found = candidates.find(|found| found.route.conditions.are_met(method, headers))?;
            Some(found.index)
        })
    }

    /// The routes that would apply to a request with another method.
    pub(in crate::routing) fn other_methods<B>(
        &self,
        request: &Request<B>,
    ) -> Vec<&Arc<RouteSettings>> {
        let host = self.has_hosts.then(|| host(request)).flatten();
        let (host, mut found) = (host.unwrap_or_default(), Vec::new());
        self.paths.find(request.uri().path(), |hosts| {
            let routes = hosts.for_host(&host).map(|candidate| &candidate.route);
            found
                .extend(routes.filter(|route| route.conditions.accepts_headers(request.headers())));
            None::<()>
        });
        found
    }
}

impl HostTable {
    /// The routes for a host, the most specific ones first.
    fn for_host(&self, host: &str) -> impl Iterator<Item = &Candidate> {
        let parents = host.match_indices('.').map(|(dot, _)| &host[dot..]);
        let names = std::iter::once(host).chain(parents);
        let known = names.filter_map(|name| self.by_host.get(name));
        known.flatten().chain(&self.any)
    }
}
