//! The table of the gateway's own routes, with their documentation. It has no handlers, so the
//! routers, the access rules and `/openapi.json` can all use it.

mod chat;
mod config;
mod documentation;
mod jobs;
mod login;
mod process;
pub(crate) mod route;
pub(crate) mod schema;
mod users;

pub use route::Group;
pub(crate) use {
    chat::*,
    config::*,
    documentation::*,
    jobs::*,
    login::*,
    process::{METRICS, PROMETHEUS_TARGETS, RESERVED_PATHS},
    route::DocumentedRoute,
    users::*,
};

/// A route, as it is listed for users.
#[derive(Debug)]
pub struct Route {
    /// The HTTP method.
    pub method: &'static str,
    /// The path with its parameters.
    pub path: &'static str,
    /// A short description.
    pub about: &'static str,
}

macro_rules! table {
    (public: $($public:path),*; admin: $($admin:path),*;) => {
        /// The routes of both ports, with their documentation. Some are only served if they are
        /// enabled: see [`Group`].
        pub(crate) static DOCUMENTED: &[&DocumentedRoute] = &[$(&$public,)* $(&$admin),*];

        /// All routes that a gateway can have on its public port.
        pub const TABLE: &[Route] = &[$($public.summary()),*];

        /// The routes that only the admin port has.
        pub const ADMIN_TABLE: &[Route] = &[$($admin.summary()),*];
    };
}

table! {
    public:
    users::PING,
    users::GET_USER,
    users::CREATE_USER,
    users::LIST_USERS,
    users::READ_USER,
    users::REPLACE_USER,
    users::CHANGE_USER,
    users::DELETE_USER,
    chat::CHAT,
    chat::CHAT_SCRIPT,
    process::HEALTHZ,
    process::READYZ,
    jobs::READ_JOB,
    documentation::OPENAPI,
    documentation::DOCS,
    documentation::DOCS_SCRIPT,
    login::LOG_IN,
    login::REFRESH,
    login::LOG_OUT,
    login::PUBLIC_KEYS;

    admin:
    process::METRICS,
    process::PROMETHEUS_TARGETS,
    config::LIST_DOCUMENTS,
    config::FOLLOW_DOCUMENTS,
    config::LIST_LISTENERS,
    config::READ_DOCUMENT,
    config::PUBLISH_DOCUMENT,
    config::DELETE_DOCUMENT,
    config::LIST_VERSIONS,
    config::READ_VERSION,
    config::COMPARE_VERSIONS,
    config::ROLL_BACK,
    config::SET_SCHEMA,
    config::DELETE_SCHEMA,
    config::LIST_GRAY_RULES,
    config::SET_GRAY_RULE,
    config::DELETE_GRAY_RULE,
    config::PROMOTE_GRAY_RULE;
}

/// Whether a path matches a pattern such as `/users/{id}`.
pub fn matches(pattern: &str, path: &str) -> bool {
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
    use axum::{Router, routing::get};

    use super::*;

    #[test]
    fn patterns_match_whole_segments() {
        assert!(matches("/users/{id}", "/users/7"));
        assert!(matches("/users", "/users"));
        for path in ["/users/", "/users", "/users/7/", "/users/7/x", "/user/7"] {
            assert!(!matches("/users/{id}", path), "{path}");
        }
    }

    /// Each route is in the table once, and the router refuses a second handler for the same
    /// pattern at startup.
    #[test]
    fn no_two_routes_have_the_same_pattern() {
        let all: Vec<_> = TABLE.iter().chain(ADMIN_TABLE).collect();
        for (index, route) in all.iter().enumerate() {
            let same = |other: &&&Route| (other.method, other.path) == (route.method, route.path);
            assert_eq!(
                all[index + 1..].iter().find(same).map(|route| route.path),
                None
            );
        }

        let refused = std::panic::catch_unwind(|| {
            let handler = async || "";
            let both: Router = Router::new()
                .route("/user/{name}", get(handler))
                .route("/user/{id}", get(handler));
            both
        });
        assert!(refused.is_err());
    }
}
