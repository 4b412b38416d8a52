//! The endpoints of the gateway that a [broad](is_broad) route does not take over.
//!
//! Their requests carry passwords and configuration, and operators need them to correct a route. Other
//! paths of the gateway, such as `/users` and `/docs`, are common in web sites, so any route can have them.

use std::sync::LazyLock;

use catena_app::auth::{AuthSettings, is_broad};
use catena_middleware::path::{PathPattern, PathTree};
use http::{Method, Request};

use super::RouteSettings;
use crate::endpoints::{DOCUMENTED, DocumentedRoute, Group, PUBLIC_KEYS, RESERVED_PATHS};

/// One route of the table for each path.
static ENDPOINTS: LazyLock<PathTree<Option<&'static DocumentedRoute>>> = LazyLock::new(|| {
    let mut tree = PathTree::default();
    for route in DOCUMENTED {
        let path = PathPattern::parse(route.path).expect("the paths of the table are valid");
        *tree.entry(&path) = Some(*route);
    }
    // The table has only the routes that the client libraries of Nacos use.
    let of_nacos = DOCUMENTED
        .iter()
        .copied()
        .find(|route| route.group == Group::Nacos);
    for endpoint in catena_nacos::routes::ALL {
        let path = PathPattern::parse(endpoint.route.path).expect("the paths of Nacos are valid");
        *tree.entry(&path) = of_nacos;
    }
    tree
});

/// Whether the gateway answers a path without a built-in service.
pub(super) fn is_own_path(path: &str, served: &[Group]) -> bool {
    let group = ENDPOINTS
        .find(path, |endpoint| *endpoint)
        .map(|endpoint| endpoint.group);
    group.is_some_and(|group| {
        served.contains(&group) && !matches!(group, Group::Users | Group::Chat)
    })
}

impl RouteSettings {
    /// Whether a gateway that serves these groups answers a request itself, although the route matches.
    pub(super) fn yields<B>(
        &self,
        request: &Request<B>,
        served: &[Group],
        auth: Option<&AuthSettings>,
    ) -> bool {
        let path = request.uri().path();
        let is_kept = |endpoint: &DocumentedRoute| match endpoint.group {
            group if !served.contains(&group) => false,
            Group::Config | Group::Nacos => true,
            Group::Login if endpoint.path == PUBLIC_KEYS.path => {
                auth.is_some_and(AuthSettings::can_sign)
            }
            // A web site can have its page for logins at the same path.
            Group::Login if matches!(*request.method(), Method::GET | Method::HEAD) => false,
            Group::Login => auth.is_some_and(AuthSettings::has_login),
            Group::Users | Group::Process | Group::Documentation | Group::Chat | Group::Jobs => {
                false
            }
        };

        RESERVED_PATHS.contains(&path)
            || (is_broad(&self.path)
                && ENDPOINTS
                    .find(path, |endpoint| *endpoint)
                    .is_some_and(is_kept))
    }
}
