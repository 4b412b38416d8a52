//! The default access rules of the gateway's routes. A rule in the settings for authentication
//! replaces them only if it names the endpoint.

use std::collections::BTreeMap;

use catena_app::{
    Access,
    auth::{AccessRules, Operation},
    module::{Module, rest::DefaultAccess},
};
use http::Method;

use crate::{
    annotated_routes, config_api,
    endpoints::{Endpoint, Group, PROMETHEUS_TARGETS, ServiceRoutes, matches},
};

/// The rules that both ports have, by path. A broad rule may close these pages, because no client depends on
/// them.
const BOTH_PORTS: [(&str, Access); 4] = [
    ("/ping", Access::Public),
    ("/openapi.json", Access::Public),
    ("/docs", Access::Public),
    ("/docs/page.js", Access::Public),
];

/// The other rules of the public port.
const PUBLIC_PORT: [(&str, Access); 2] = [
    ("/auth/{action}", Access::Public),
    ("/.well-known/jwks.json", Access::Public),
];

/// The other rules of the admin port. `catena-app` has the rule for `/metrics`.
fn admin_rules() -> [(&'static str, Access); 2] {
    [
        ("/v1/config/{*rest}", Access::scope("admin")),
        (PROMETHEUS_TARGETS.path, Access::scope("metrics")),
    ]
}

/// Adds the rules and endpoints of the admin port.
pub(crate) fn with_admin_defaults(mut all: AccessRules) -> AccessRules {
    for (path, access) in BOTH_PORTS {
        all = all.with(path, access);
    }
    for (path, access) in admin_rules() {
        all = all.with(path, access).with_own_endpoint(path);
    }
    all.scoped_below(config_api::PREFIX)
}

/// Adds the rules, endpoints and operations of the public port.
pub(crate) fn with_defaults(mut all: AccessRules, services: &ServiceRoutes) -> AccessRules {
    for (path, access) in BOTH_PORTS.into_iter().chain(PUBLIC_PORT) {
        all = all.with(path, access);
    }
    for (path, _) in PUBLIC_PORT {
        all = all.with_own_endpoint(path);
    }

    for endpoint in services.with_own_endpoints() {
        if endpoint.access != DefaultAccess::Token {
            all = all.with(endpoint.path, endpoint.access.into());
        }
        let is_page = endpoint.access == DefaultAccess::Public
            || BOTH_PORTS.iter().any(|(path, _)| *path == endpoint.path);
        if !is_page {
            all = all.with_own_endpoint(endpoint.path);
        }
    }
    all.with_operations(services.operations().to_vec())
}

/// The operations that a built-in service declares with the annotations `google.api.http`. Invalid
/// annotations declare none; no gateway starts with them.
pub fn annotated_operations(module: &dyn Module) -> Vec<Operation> {
    if module.grpc_services().is_empty() {
        return Vec::new();
    }

    let routes = annotated_routes(module.descriptors(), module.grpc_services());
    let mut operations: BTreeMap<String, Vec<(Method, String)>> = BTreeMap::new();
    for (method, template, grpc_method) in routes.unwrap_or_default() {
        let methods = match method.as_str() {
            "*" => "GET POST PUT PATCH DELETE",
            method => method,
        };
        let methods = methods.split(' ').filter_map(|name| name.parse().ok());
        let routes = operations.entry(grpc_method).or_default();
        routes.extend(methods.map(|method| (method, without_fields(&template))));
    }

    let operations = operations.into_iter();
    let operations = operations.map(|(name, routes)| Operation::new(&name, routes));
    operations.collect()
}

/// Converts a template such as `/v1/{name=shelves/*}/{id}` to `/v1/shelves/{}/{}`.
fn without_fields(template: &str) -> String {
    // Every second part is a field.
    let parts = template.split(['{', '}']).enumerate();
    let parts = parts.map(|(index, part)| match index % 2 {
        0 => part,
        _ => part.split_once('=').map_or("*", |(_, pattern)| pattern),
    });
    let path: String = parts.collect();
    path.replace("**", "*").replace('*', "{}")
}

/// The default access of an endpoint.
pub(crate) fn of_endpoint(endpoint: &Endpoint) -> Access {
    match endpoint.group {
        Group::Service(_) => endpoint.access.into(),
        _ => of_path(endpoint.path),
    }
}

/// The default access of a path that no service has a handler for.
pub(crate) fn of_path(path: &str) -> Access {
    // These are the rules that `catena-app` sets for all services.
    let common = [
        ("/healthz", Access::Public),
        ("/readyz", Access::Public),
        ("/metrics", Access::scope("metrics")),
    ];
    let is_covered = |pattern: &str| match pattern.strip_suffix("{*rest}") {
        Some(prefix) => path.starts_with(prefix),
        None => matches(pattern, path),
    };
    let rules = BOTH_PORTS.into_iter().chain(PUBLIC_PORT);
    let mut rules = rules.chain(admin_rules()).chain(common);
    let rule = rules.find(|(pattern, _)| is_covered(pattern));
    rule.map_or(Access::Token { scopes: Vec::new() }, |(_, access)| access)
}
