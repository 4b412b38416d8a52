//! The methods and paths of all routes.
//!
//! Each row is one operation with one handler, which `version.rs` adapts to the path.

use axum::{Router, handler::Handler};
use catena_middleware::fixed_route::FixedRoute;

/// One route of an operation.
#[derive(Debug)]
pub struct Endpoint {
    /// Its method and path.
    pub route: FixedRoute,
    /// The first route of its operation.
    operation: FixedRoute,
    /// The route whose access rules also apply to this one.
    counts_as: FixedRoute,
}

macro_rules! routes {
    ($($name:ident as $counts_as:ident = $method:literal $path:literal $(, $other_method:literal $other:literal)*;)*) => {
        $(
            #[doc = concat!("`", $method, " /nacos", $path, "`")]
            pub const $name: FixedRoute = FixedRoute { method: $method, path: concat!("/nacos", $path) };
        )*

        /// All routes.
        pub static ALL: &[Endpoint] = &[$(
            Endpoint { route: $name, operation: $name, counts_as: $counts_as },
            $(Endpoint {
                route: FixedRoute { method: $other_method, path: concat!("/nacos", $other) },
                operation: $name,
                counts_as: $counts_as,
            },)*
        )*];
    };
}

routes! {
    LOG_IN as LOG_IN = "POST" "/v1/auth/users/login";
    LOG_IN_SHORT as LOG_IN = "POST" "/v1/auth/login";
    LOG_IN_V3 as LOG_IN = "POST" "/v3/auth/user/login";

    READ_CONFIG as READ_CONFIG = "GET" "/v1/cs/configs", "GET" "/v3/client/cs/config";
    PUBLISH_CONFIG as PUBLISH_CONFIG = "POST" "/v1/cs/configs", "POST" "/v3/admin/cs/config";
    DELETE_CONFIG as DELETE_CONFIG = "DELETE" "/v1/cs/configs", "DELETE" "/v3/admin/cs/config";
    LISTEN_TO_CONFIGS as LISTEN_TO_CONFIGS = "POST" "/v1/cs/configs/listener";
    READ_CONFIG_V2 as READ_CONFIG = "GET" "/v2/cs/config";
    PUBLISH_CONFIG_V2 as PUBLISH_CONFIG = "POST" "/v2/cs/config";
    DELETE_CONFIG_V2 as DELETE_CONFIG = "DELETE" "/v2/cs/config";
    DESCRIBE_CONFIG as READ_CONFIG = "GET" "/v3/admin/cs/config";
    READ_BETA as READ_CONFIG = "GET" "/v3/admin/cs/config/beta";
    DELETE_BETA as DELETE_CONFIG = "DELETE" "/v3/admin/cs/config/beta";
    SEARCH_CONFIGS as READ_CONFIG = "GET" "/v2/cs/config/searchDetail", "GET" "/v3/admin/cs/config/list";
    LIST_CONFIGS as READ_CONFIG = "GET" "/v1/cs/history/configs", "GET" "/v2/cs/history/configs", "GET" "/v3/admin/cs/history/configs";
    LIST_HISTORY as READ_HISTORY = "GET" "/v2/cs/history/list", "GET" "/v3/admin/cs/history/list";
    READ_HISTORY as READ_CONFIG = "GET" "/v1/cs/history", "GET" "/v2/cs/history", "GET" "/v3/admin/cs/history";
    READ_PREVIOUS as READ_HISTORY = "GET" "/v1/cs/history/previous", "GET" "/v2/cs/history/previous", "GET" "/v3/admin/cs/history/previous";
    EXPORT_CONFIGS as READ_CONFIG = "GET" "/v3/admin/cs/config/export";
    IMPORT_CONFIGS as PUBLISH_CONFIG = "POST" "/v3/admin/cs/config/import";

    REGISTER_INSTANCE as REGISTER_INSTANCE =
        "POST" "/v1/ns/instance", "POST" "/v2/ns/instance", "POST" "/v3/client/ns/instance", "POST" "/v3/admin/ns/instance";
    UPDATE_INSTANCE as UPDATE_INSTANCE = "PUT" "/v1/ns/instance", "PUT" "/v2/ns/instance", "PUT" "/v3/admin/ns/instance";
    PATCH_INSTANCE as UPDATE_INSTANCE = "PATCH" "/v1/ns/instance", "PATCH" "/v2/ns/instance", "PUT" "/v3/admin/ns/instance/partial";
    DEREGISTER_INSTANCE as DEREGISTER_INSTANCE =
        "DELETE" "/v1/ns/instance", "DELETE" "/v2/ns/instance", "DELETE" "/v3/client/ns/instance", "DELETE" "/v3/admin/ns/instance";
    READ_INSTANCE as READ_INSTANCE = "GET" "/v1/ns/instance", "GET" "/v2/ns/instance", "GET" "/v3/admin/ns/instance";
    RENEW_INSTANCE as RENEW_INSTANCE = "PUT" "/v1/ns/instance/beat", "PUT" "/v2/ns/instance/beat";
    CHANGE_METADATA as UPDATE_INSTANCE =
        "PUT" "/v1/ns/instance/metadata/batch", "DELETE" "/v1/ns/instance/metadata/batch",
        "PUT" "/v2/ns/instance/metadata/batch", "DELETE" "/v2/ns/instance/metadata/batch",
        "PUT" "/v3/admin/ns/instance/metadata/batch", "DELETE" "/v3/admin/ns/instance/metadata/batch";
    SET_HEALTH as UPDATE_INSTANCE = "PUT" "/v1/ns/health/instance", "PUT" "/v2/ns/health/instance", "PUT" "/v3/admin/ns/health/instance";
    LIST_INSTANCES as LIST_INSTANCES = "GET" "/v1/ns/instance/list", "GET" "/v2/ns/instance/list", "GET" "/v3/client/ns/instance/list";
    LIST_ALL_INSTANCES as LIST_INSTANCES = "GET" "/v1/ns/catalog/instances", "GET" "/v3/admin/ns/instance/list";
    LIST_TARGETS as LIST_INSTANCES =
        "GET" "/prometheus", "GET" "/prometheus/namespaceId/{namespace}", "GET" "/prometheus/namespaceId/{namespace}/service/{service}";

    LIST_SERVICES as LIST_SERVICES = "GET" "/v1/ns/service/list", "GET" "/v2/ns/service/list";
    SEARCH_SERVICES as LIST_SERVICES = "GET" "/v1/ns/catalog/services", "GET" "/v3/admin/ns/service/list";
    READ_SERVICE as LIST_SERVICES = "GET" "/v1/ns/service", "GET" "/v2/ns/service", "GET" "/v3/admin/ns/service";
    WRITE_SERVICE as UPDATE_INSTANCE =
        "POST" "/v1/ns/service", "POST" "/v2/ns/service", "POST" "/v3/admin/ns/service",
        "PUT" "/v1/ns/service", "PUT" "/v2/ns/service", "PUT" "/v3/admin/ns/service";
    DELETE_SERVICE as DEREGISTER_INSTANCE = "DELETE" "/v1/ns/service", "DELETE" "/v2/ns/service", "DELETE" "/v3/admin/ns/service";
    UPDATE_CLUSTER as UPDATE_INSTANCE = "PUT" "/v1/ns/cluster", "PUT" "/v3/admin/ns/cluster";

    LIST_NAMESPACES as READ_CONFIG =
        "GET" "/v1/console/namespaces", "GET" "/v2/console/namespace/list", "GET" "/v3/admin/core/namespace/list";
    READ_NAMESPACE as LIST_NAMESPACES = "GET" "/v2/console/namespace", "GET" "/v3/admin/core/namespace";
    CHECK_NAMESPACE as LIST_NAMESPACES = "GET" "/v3/admin/core/namespace/check";
    WRITE_NAMESPACE as PUBLISH_CONFIG =
        "POST" "/v1/console/namespaces", "POST" "/v2/console/namespace", "POST" "/v3/admin/core/namespace",
        "PUT" "/v1/console/namespaces", "PUT" "/v2/console/namespace", "PUT" "/v3/admin/core/namespace";
    DELETE_NAMESPACE as DELETE_CONFIG =
        "DELETE" "/v1/console/namespaces", "DELETE" "/v2/console/namespace", "DELETE" "/v3/admin/core/namespace";

    READ_NAMING_STATUS as READ_NAMING_STATUS =
        "GET" "/v1/ns/operator/metrics", "GET" "/v2/ns/operator/metrics", "GET" "/v3/admin/ns/ops/metrics";
    READ_HEALTH as READ_NAMING_STATUS = "GET" "/actuator/health";
    READ_STATE as READ_NAMING_STATUS = "GET" "/v1/console/server/state", "GET" "/v3/admin/core/state";
    READ_READINESS as READ_NAMING_STATUS =
        "GET" "/v1/console/health/readiness", "GET" "/v2/console/health/readiness", "GET" "/v3/admin/core/state/readiness";
    READ_LIVENESS as READ_NAMING_STATUS =
        "GET" "/v1/console/health/liveness", "GET" "/v2/console/health/liveness", "GET" "/v3/admin/core/state/liveness";
}

fn is_same(one: FixedRoute, other: FixedRoute) -> bool {
    (one.method, one.path) == (other.method, other.path)
}

/// The other routes whose access rules apply to a request: the first version of its operation, and those that this
/// counts as.
pub(crate) fn counts_as(method: &str, path: &str) -> Vec<FixedRoute> {
    let method = if method == "HEAD" { "GET" } else { method };
    // Only the routes for Prometheus have parameters in their paths.
    let pattern = if path.starts_with(LIST_TARGETS.path) {
        LIST_TARGETS.path
    } else {
        path
    };

    let find = |method: &str, path: &str| {
        ALL.iter()
            .find(|it| (it.route.method, it.route.path) == (method, path))
    };
    let Some(own) = find(method, pattern) else {
        return Vec::new();
    };

    let first = find(method, own.operation.path).filter(|it| is_same(it.operation, own.operation));
    let first = first.or_else(|| find(own.operation.method, own.operation.path));
    let all = std::iter::successors(first, |it| {
        find(it.counts_as.method, it.counts_as.path).filter(|_| !is_same(it.route, it.counts_as))
    });
    all.map(|it| it.route)
        .filter(|route| (route.method, route.path) != (method, path))
        .collect()
}

pub(crate) trait Serve<S> {
    /// Adds all routes of an operation.
    fn serve<H: Handler<T, S>, T: 'static>(self, operation: FixedRoute, handler: H) -> Self;
}

impl<S: Clone + Send + Sync + 'static> Serve<S> for Router<S> {
    fn serve<H: Handler<T, S>, T: 'static>(mut self, operation: FixedRoute, handler: H) -> Self {
        for endpoint in ALL {
            if is_same(endpoint.operation, operation) {
                self = self.route(endpoint.route.path, endpoint.route.to(handler.clone()));
            }
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_count_as_those_of_version_1() {
        for (method, path, expected) in [
            ("POST", "/v1/cs/configs", ""),
            ("POST", "/v2/cs/config", "POST /v1/cs/configs;"),
            (
                "HEAD",
                "/v2/cs/history/list",
                "GET /v1/cs/history;GET /v1/cs/configs;",
            ),
            (
                "PUT",
                "/v3/admin/ns/service",
                "PUT /v1/ns/service;PUT /v1/ns/instance;",
            ),
            (
                "GET",
                "/prometheus/namespaceId/dev",
                "GET /prometheus;GET /v1/ns/instance/list;",
            ),
        ] {
            let found = counts_as(method, &format!("/nacos{path}"))
                .into_iter()
                .map(|it| format!("{} {};", it.method, it.path));
            assert_eq!(String::from_iter(found).replace("/nacos", ""), expected);
        }
    }
}
