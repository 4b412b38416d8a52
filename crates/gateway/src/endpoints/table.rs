//! [`Endpoint`], and the gateway's own ones.

use std::ops::Deref;

use catena_app::module::rest::DocumentedRoute;

use super::{config, documentation, jobs, login, process};

/// Routes that are served together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// The health of the process.
    Process,
    /// The documentation of the routes.
    Documentation,
    /// Requests that run in the background. They exist only with [`LiveFeatures`](crate::LiveFeatures).
    Jobs,
    /// The configuration centre, on the [admin port](crate::admin).
    Config,
    /// Logins. They exist only with authentication.
    Login,
    /// The metrics and the targets for Prometheus, on the [admin port](crate::admin).
    Metrics,
    /// The routes of a built-in service, with their tag.
    Service(&'static str),
}

impl Group {
    /// Whether only the admin port serves these routes.
    pub(crate) fn is_management(self) -> bool {
        matches!(self, Self::Config | Self::Metrics)
    }

    /// Its heading in the documentation of the API.
    pub(crate) fn tag(self) -> String {
        match self {
            Self::Service(tag) => tag.to_owned(),
            own => format!("{own:?}").to_lowercase(),
        }
    }
}

/// A route with its group.
#[derive(Clone, Copy, Debug)]
pub struct Endpoint {
    /// The group.
    pub group: Group,
    pub(super) route: &'static DocumentedRoute,
}

impl Endpoint {
    /// Whether requests can have an `Idempotency-Key`.
    pub(crate) fn accepts_idempotency_key(&self) -> bool {
        // Responses to logins contain tokens, which must not be stored.
        matches!(self.method, "POST" | "PATCH")
            && matches!(self.group, Group::Service(_) | Group::Config)
    }
}

impl Deref for Endpoint {
    type Target = DocumentedRoute;

    fn deref(&self) -> &DocumentedRoute {
        self.route
    }
}

static OWN: [(Group, &[&DocumentedRoute]); 6] = [
    (
        Group::Process,
        &[&process::PING, &process::HEALTHZ, &process::READYZ],
    ),
    (Group::Jobs, &[&jobs::READ_JOB]),
    (
        Group::Documentation,
        &[
            &documentation::OPENAPI,
            &documentation::DOCS,
            &documentation::DOCS_SCRIPT,
        ],
    ),
    (
        Group::Login,
        &[
            &login::LOG_IN,
            &login::REFRESH,
            &login::LOG_OUT,
            &login::PUBLIC_KEYS,
        ],
    ),
    (
        Group::Metrics,
        &[&process::METRICS, &process::PROMETHEUS_TARGETS],
    ),
    (
        Group::Config,
        &[
            &config::LIST_DOCUMENTS,
            &config::FOLLOW_DOCUMENTS,
            &config::LIST_LISTENERS,
            &config::READ_DOCUMENT,
            &config::PUBLISH_DOCUMENT,
            &config::DELETE_DOCUMENT,
            &config::LIST_VERSIONS,
            &config::READ_VERSION,
            &config::COMPARE_VERSIONS,
            &config::ROLL_BACK,
            &config::SET_SCHEMA,
            &config::DELETE_SCHEMA,
            &config::LIST_GRAY_RULES,
            &config::SET_GRAY_RULE,
            &config::DELETE_GRAY_RULE,
            &config::PROMOTE_GRAY_RULE,
        ],
    ),
];

/// The gateway's own routes on both ports. Some are only served if they are enabled: see [`Group`].
pub(crate) fn own_endpoints() -> impl Iterator<Item = Endpoint> {
    OWN.iter()
        .flat_map(|&(group, routes)| routes.iter().map(move |&route| Endpoint { group, route }))
}

/// The routes that only the admin port has.
pub fn admin_endpoints() -> impl Iterator<Item = Endpoint> {
    own_endpoints().filter(|endpoint| endpoint.group.is_management())
}

/// Whether a path matches a pattern such as `/items/{id}`.
pub(crate) fn matches(pattern: &str, path: &str) -> bool {
    let (mut pattern, mut path) = (pattern.split('/'), path.split('/'));
    loop {
        match (pattern.next(), path.next()) {
            (None, None) => return true,
            (Some(pattern), Some(path)) if pattern.starts_with('{') && !path.is_empty() => {}
            (Some(pattern), Some(path)) if pattern == path => {}
            (Some(_), Some(_)) | (Some(_), None) | (None, Some(_)) => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn patterns_match_whole_segments() {
        assert!(matches("/users/{id}", "/users/7"));
        assert!(matches("/users", "/users"));
        for path in ["/users/", "/users", "/users/7/", "/users/7/x", "/user/7"] {
            assert!(!matches("/users/{id}", path), "{path}");
        }
    }

    #[test]
    fn no_two_routes_have_the_same_pattern() {
        let mut seen = BTreeSet::new();
        for endpoint in own_endpoints() {
            assert!(
                seen.insert((endpoint.method, endpoint.path)),
                "{endpoint:?}"
            );
        }
    }
}
