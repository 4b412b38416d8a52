//! [`RouteTable`]: the routes by path and host.

use std::sync::Arc;

use catena_middleware::path::{HostMap, PathTree, host};
use http::{Method, Request};

use crate::routing::settings::RouteSettings;

/// Finds the route for a request, as its position in the settings.
#[derive(Debug, Default)]
pub(in crate::routing) struct RouteTable {
    paths: PathTree<HostMap<Candidate>>,
    has_hosts: bool,
}

#[derive(Clone, Debug)]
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
            let hosts = route.conditions.hosts.clone();
            table.has_hosts |= !hosts.is_empty();
            let candidates = table.paths.entry(&route.path);
            candidates.add(&hosts, Candidate { index, route });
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
            let mut candidates = hosts.matching(&host);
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
            let routes = hosts.matching(&host).map(|candidate| &candidate.route);
            found
                .extend(routes.filter(|route| route.conditions.accepts_headers(request.headers())));
            None::<()>
        });
        found
    }
}
