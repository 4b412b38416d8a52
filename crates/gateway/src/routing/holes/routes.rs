//! [`Routes`]: which route serves a request.

use std::path::Path;

use catena_middleware::path::{
    PathPattern,
    holes::{Entry, Requests, RuleList, Served},
};

use crate::{
    endpoints::{Group, own_endpoints},
    routing::{RouteSettings, RoutingSettings, reply::Reply, settings::Target},
};

pub(crate) type RouteEntry<'a> = Entry<'a, RouteSettings>;

/// The routes, prepared for comparisons with other rules.
pub(crate) struct Routes<'a> {
    pub(crate) list: RuleList<'a, RouteSettings>,
}

impl RouteSettings {
    /// Whether it answers with more than a redirect or an error.
    pub(super) fn has_content(&self) -> bool {
        match &self.target {
            Target::Reply(Reply::Text(status, _)) => status.is_success(),
            Target::Reply(Reply::Redirect(..)) => false,
            _ => true,
        }
    }

    fn has_error_status(&self) -> bool {
        matches!(&self.target, Target::Reply(Reply::Text(status, _)) if !status.is_success())
    }
}

impl<'a> Routes<'a> {
    pub(crate) fn of(settings: &'a RoutingSettings) -> Self {
        Self {
            list: RuleList::new(settings.listed()),
        }
    }

    /// The routes that serve these requests. There are several if a client can choose with a header.
    pub(super) fn serving(&self, requests: &Requests<'_>) -> Vec<&RouteEntry<'a>> {
        reachable(self.list.matching(requests))
    }

    /// Whether a rule for these paths can be meant for a host, or for one of the hosts of a pattern. That is
    /// so if the host has a site, if all its paths are blocked, or if a route for more hosts has these paths.
    pub(super) fn knows_host(&self, host: &str, path: &PathPattern) -> bool {
        let is_meant = |route: &RouteEntry<'_>| {
            let has_content = route.rule.has_content();
            if route.scope().hosts.iter().any(|named| named == host) {
                has_content || (route.path.is_catch_all() && route.rule.has_error_status())
            } else {
                has_content && route.path.intersection(path).is_some()
            }
        };
        let everything = PathPattern::catch_all();
        let mut for_host = self.list.intersecting(&everything, host).into_iter();

        let domain = host.strip_prefix('*');
        let mut named = self.list.hosts().iter();
        for_host.any(is_meant)
            || domain
                .is_some_and(|domain| named.any(|name| *name != host && name.ends_with(domain)))
    }

    /// Like [`serving`](Self::serving), if no route were a block. These are the routes that a block
    /// protects.
    pub(super) fn behind_blocks(&self, requests: &Requests<'_>) -> Vec<&RouteEntry<'a>> {
        let mut matching = self.list.matching(requests);
        matching.retain(|route| !route.rule.is_block());
        reachable(matching)
    }
}

/// The routes with content that no route for all headers hides.
fn reachable<'l, 'a>(mut matching: Vec<&'l RouteEntry<'a>>) -> Vec<&'l RouteEntry<'a>> {
    if let Some(last) = matching.iter().position(|route| !route.has_conditions()) {
        matching.truncate(last + 1);
    }
    matching.retain(|route| route.rule.has_content());
    matching
}

impl Served for Routes<'_> {
    fn hosts(&self) -> &[&str] {
        self.list.hosts()
    }

    fn serves(&self, requests: &Requests<'_>) -> bool {
        !self.serving(requests).is_empty()
    }

    fn serves_below(&self, own: &Requests<'_>, below: &Requests<'_>) -> bool {
        let protected = self.behind_blocks(own);
        let is_protected = |route: &&RouteEntry<'_>| {
            let has_same_target =
                |other: &&RouteEntry<'_>| other.is(route) || other.rule.has_target_of(route.rule);
            protected.is_empty() || protected.iter().any(has_same_target)
        };
        // A folder has nothing below a file. An upstream may: PHP runs `/login.php` for `/login.php/x`.
        let is_file = Path::new(own.path.as_str()).extension().is_some();
        let has_nothing = |route: &&RouteEntry<'_>| is_file && route.rule.folder().is_some();

        let serving = self.serving(below);
        serving
            .iter()
            .any(|route| is_protected(route) && !has_nothing(route))
    }

    fn paths_inside(&self, folder: &PathPattern, host: &str) -> Vec<PathPattern> {
        let routes = self.list.intersecting(folder, host).into_iter();
        let inside = routes.filter(|route| route.is_within(folder));
        inside.map(|route| route.path.clone()).collect()
    }

    fn is_own_endpoint(&self, path: &PathPattern) -> bool {
        // Any route can take the paths of the documentation and of services, so a rule for them may be meant
        // for an upstream.
        let kept = own_endpoints().filter(|route| route.group != Group::Documentation);
        kept.filter_map(|route| PathPattern::parse(route.path))
            .any(|own| own.shape() == path.shape())
    }
}
