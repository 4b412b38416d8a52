//! The default access rules of the gateway's routes. The settings for authentication take
//! precedence.

use std::collections::BTreeMap;

use catena_app::{Access, auth::Operation, module::Module};
use catena_nacos::routes::{LOG_IN, LOG_IN_SHORT, LOG_IN_V3};
use http::Method;

use super::matches;
use crate::annotated_routes;

/// The rules of the gateway, by path.
pub(crate) fn rules() -> Vec<(&'static str, Access)> {
    vec![
        ("/ping", Access::Public),
        ("/openapi.json", Access::Public),
        ("/docs", Access::Public),
        ("/docs/page.js", Access::Public),
        ("/auth/{action}", Access::Public),
        ("/.well-known/jwks.json", Access::Public),
        ("/chat", Access::PublicPage),
        ("/chat/page.js", Access::Public),
        ("/v1/config/{*rest}", Access::scope("admin")),
        (super::prometheus::PATH, Access::scope("metrics")),
        (LOG_IN.path, Access::Public),
        (LOG_IN_SHORT.path, Access::Public),
        (LOG_IN_V3.path, Access::Public),
        ("/nacos/{*rest}", Access::scope("admin")),
    ]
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

/// The access rule for the path of a route.
pub(super) fn of_path(path: &str) -> Access {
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
    let mut rules = rules().into_iter().chain(common);
    let rule = rules.find(|(pattern, _)| is_covered(pattern));
    rule.map_or(Access::Token { scopes: Vec::new() }, |(_, access)| access)
}
