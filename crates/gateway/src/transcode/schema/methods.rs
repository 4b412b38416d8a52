//! [`Methods`]: the gRPC methods of a service.

use http::Method;
use prost_reflect::{DescriptorPool, MethodDescriptor};

use super::http_rule::{self, Bodies, HttpRule};

/// The gRPC methods of a service, and the routes that their annotations declare.
#[derive(Debug)]
pub(crate) struct Methods {
    pool: DescriptorPool,
    /// The most specific paths first.
    rules: Vec<HttpRule>,
}

/// The annotation that matches a request, and the values in its path.
pub(crate) struct MatchedRule {
    pub(crate) method: MethodDescriptor,
    pub(crate) bodies: Bodies,
    /// The path of the annotation, such as `/v1/orders/{id}`.
    pub(crate) path: String,
    /// The fields in the path.
    pub(crate) parameters: Vec<(String, String)>,
}

impl Methods {
    pub(crate) fn new(pool: DescriptorPool) -> Self {
        Self {
            rules: http_rule::read(&pool),
            pool,
        }
    }

    /// Whether there is no gRPC service.
    pub(crate) fn is_empty(&self) -> bool {
        self.pool.services().next().is_none()
    }

    /// Finds a method by its name, `package.Service/Method`.
    pub(crate) fn get(&self, name: &str) -> Option<MethodDescriptor> {
        let (service, name) = name.split_once('/')?;
        let service = self.pool.get_service_by_name(service)?;
        service.methods().find(|method| method.name() == name)
    }

    /// Finds the annotation that matches a request. For WebSockets, the HTTP method of the
    /// annotation is ignored, because every WebSocket begins with GET.
    pub(crate) fn match_rule(
        &self,
        http_method: &Method,
        path: &str,
        is_websocket: bool,
    ) -> Option<MatchedRule> {
        self.rules.iter().find_map(|rule| {
            let parameters = rule.path.parameters(path)?;
            let method = self.get(&rule.grpc_method)?;
            let is_stream = is_websocket && method.is_client_streaming();
            (is_stream || rule.accepts(http_method)).then(|| MatchedRule {
                method,
                bodies: rule.bodies.clone(),
                path: rule.path.to_string(),
                parameters,
            })
        })
    }

    /// The HTTP methods that the annotations declare for a path.
    pub(crate) fn http_methods(&self, path: &str) -> Vec<&str> {
        let rules = self.rules.iter();
        let rules = rules.filter(|rule| rule.path.parameters(path).is_some());
        rules.map(|rule| rule.http_method.as_str()).collect()
    }
}
