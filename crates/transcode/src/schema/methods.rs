//! [`Methods`]: the gRPC methods of a service.

use std::{collections::HashMap, sync::Arc};

use http::Method;
use prost_reflect::{DescriptorPool, MethodDescriptor};

use super::{
    any_types::AnyTypes,
    http_rule::{self, HttpRule, InvalidPath, method_name},
};
use crate::binding::Binding;

/// The gRPC methods of a service, and the routes that their annotations declare.
#[derive(Debug, Default)]
pub(crate) struct Methods {
    /// By their names, `package.Service/Method`.
    methods: HashMap<String, Arc<Binding>>,
    /// The most specific paths first.
    routes: Vec<MethodRoute>,
}

/// A route that an annotation declares.
#[derive(Debug)]
pub(crate) struct MethodRoute {
    pub(crate) rule: HttpRule,
    pub(crate) binding: Arc<Binding>,
    /// The path of the annotation, such as `/v1/orders/{id}`.
    pub(crate) label: Arc<str>,
}

impl Methods {
    /// Invalid methods and annotations are logged and left out.
    pub(crate) fn new(pool: DescriptorPool) -> Self {
        let types = Arc::new(AnyTypes::new(pool.clone()));
        let mut all = Self::default();
        for service in pool.services() {
            for method in service.methods() {
                let name = method_name(&method);
                match Binding::new(method.clone(), None, types.clone()) {
                    Ok(binding) => all.methods.extend([(name, Arc::new(binding))]),
                    Err(error) => {
                        tracing::warn!(grpc_method = name, error, "a gRPC method is invalid")
                    }
                }
                for rule in http_rule::of_method(&method) {
                    all.add_route(&method, rule, &types);
                }
            }
        }

        all.routes
            .sort_by_cached_key(|route| route.rule.path.priority());
        all
    }

    fn add_route(
        &mut self,
        method: &MethodDescriptor,
        rule: Result<HttpRule, InvalidPath>,
        types: &Arc<AnyTypes>,
    ) {
        let rule = match rule {
            Ok(rule) => rule,
            Err(InvalidPath(path)) => {
                let grpc_method = method_name(method);
                return tracing::warn!(
                    grpc_method,
                    path,
                    "an annotation google.api.http has an invalid path"
                );
            }
        };

        match Binding::of_rule(method.clone(), &rule, types.clone()) {
            Ok(binding) => self.routes.push(MethodRoute {
                label: rule.path.to_string().into(),
                binding: Arc::new(binding),
                rule,
            }),
            Err(error) => tracing::warn!(
                grpc_method = rule.grpc_method,
                error,
                "an annotation google.api.http is invalid"
            ),
        }
    }

    /// Whether there is no gRPC method.
    pub(crate) fn is_empty(&self) -> bool {
        self.methods.is_empty()
    }

    /// Finds a method by its name, `package.Service/Method`.
    pub(crate) fn get(&self, name: &str) -> Option<&Arc<Binding>> {
        self.methods.get(name)
    }

    /// Finds the annotation that matches a request, and the fields in the path. For WebSockets, the
    /// HTTP method of the annotation is ignored, because every WebSocket begins with GET.
    pub(crate) fn find_route(
        &self,
        http_method: &Method,
        path: &str,
        is_websocket: bool,
    ) -> Option<(&MethodRoute, Vec<(String, String)>)> {
        let mut routes = self.routes.iter().filter(|route| {
            route.rule.accepts(http_method)
                || (is_websocket && route.binding.method.is_client_streaming())
        });
        routes.find_map(|route| Some((route, route.rule.path.parameters(path)?)))
    }

    /// The rules of all annotations, the most specific paths first.
    pub(crate) fn rules(&self) -> impl Iterator<Item = &HttpRule> {
        self.routes.iter().map(|route| &route.rule)
    }

    /// The HTTP methods that the annotations declare for a path.
    pub(crate) fn http_methods(&self, path: &str) -> Vec<&str> {
        let rules = self
            .rules()
            .filter(|rule| rule.path.parameters(path).is_some());
        rules.map(|rule| rule.http_method.as_str()).collect()
    }
}
