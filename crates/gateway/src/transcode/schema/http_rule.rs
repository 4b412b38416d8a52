//! [`HttpRule`]: the annotations `google.api.http` of gRPC methods.
//!
//! ```text
//! rpc GetOrder(GetOrderRequest) returns (Order) {
//!   option (google.api.http) = {
//!     get: "/v1/orders/{id}"
//!     additional_bindings { get: "/v1/customers/{customer}/orders/{id}" }
//!   };
//! }
//! ```

use http::Method;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};

use super::path_template::PathTemplate;

/// The fields of an annotation with a path, and their HTTP methods.
const METHODS: [(&str, &str); 5] = [
    ("get", "GET"),
    ("put", "PUT"),
    ("post", "POST"),
    ("delete", "DELETE"),
    ("patch", "PATCH"),
];

/// A route that an annotation declares.
#[derive(Clone, Debug)]
pub(crate) struct HttpRule {
    /// The HTTP method, such as `GET`; `*` for all.
    pub(crate) http_method: String,
    /// The path.
    pub(crate) path: PathTemplate,
    /// The gRPC method: `package.Service/Method`.
    pub(crate) grpc_method: String,
    /// The fields for the bodies of requests and responses.
    pub(crate) bodies: Bodies,
}

/// The fields of a gRPC method's messages that are the bodies of its HTTP requests and responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Bodies {
    /// The field that the body of a request sets: `*` for the whole message. If it is empty, bodies
    /// are ignored.
    pub(crate) request: String,
    /// The field that is sent as the response. If it is empty, the whole message is sent.
    pub(crate) response: String,
}

impl Default for Bodies {
    fn default() -> Self {
        Self {
            request: "*".to_owned(),
            response: String::new(),
        }
    }
}

impl HttpRule {
    /// Whether the rule is for requests with this method.
    pub(crate) fn accepts(&self, method: &Method) -> bool {
        match self.http_method.as_str() {
            "*" => true,
            // As in other routers, `GET` includes `HEAD`.
            "GET" => matches!(*method, Method::GET | Method::HEAD),
            other => method.as_str() == other,
        }
    }
}

/// Returns the valid rules of all gRPC methods, the most specific paths first.
pub(crate) fn read(descriptors: &DescriptorPool) -> Vec<HttpRule> {
    let mut rules = Vec::new();
    for service in descriptors.services() {
        for method in service.methods() {
            for rule in of_method(&method) {
                match rule {
                    Ok(rule) => rules.push(rule),
                    Err(InvalidPath(path)) => tracing::warn!(
                        grpc_method = method_name(&method),
                        path,
                        "an annotation google.api.http has an invalid path"
                    ),
                }
            }
        }
    }
    rules.sort_by_key(|rule| rule.path.priority());
    rules
}

/// The path of an annotation, which is not a valid template.
pub(crate) struct InvalidPath(pub(crate) String);

/// Returns the rules of one gRPC method, in the order of its annotation.
pub(crate) fn of_method(method: &MethodDescriptor) -> Vec<Result<HttpRule, InvalidPath>> {
    let mut rules = Vec::new();
    if let Some(annotation) = method
        .parent_pool()
        .get_extension_by_name("google.api.http")
        && let Some(rule) = method.options().get_extension(&annotation).as_message()
    {
        add(&mut rules, method, rule);
    }
    rules
}

/// Adds the rule of an annotation, if it has a path, and those of its additional bindings.
fn add(
    rules: &mut Vec<Result<HttpRule, InvalidPath>>,
    method: &MethodDescriptor,
    annotation: &DynamicMessage,
) {
    if let Some((http_method, path)) = method_and_path(annotation) {
        let template = PathTemplate::parse(&path).ok_or(InvalidPath(path));
        rules.push(template.map(|path| HttpRule {
            http_method,
            path,
            grpc_method: method_name(method),
            bodies: Bodies {
                request: text(annotation, "body").unwrap_or_default(),
                response: text(annotation, "response_body").unwrap_or_default(),
            },
        }));
    }
    let additional = annotation.get_field_by_name("additional_bindings");
    let additional = additional.as_ref().and_then(|value| value.as_list());
    for binding in additional.unwrap_or_default() {
        if let Some(binding) = binding.as_message() {
            add(rules, method, binding);
        }
    }
}

/// The HTTP method and the path of an annotation.
fn method_and_path(annotation: &DynamicMessage) -> Option<(String, String)> {
    for (field, method) in METHODS {
        if let Some(path) = text(annotation, field) {
            return Some((method.to_owned(), path));
        }
    }
    let custom = annotation.get_field_by_name("custom")?;
    let custom = custom.as_message()?;
    Some((text(custom, "kind")?, text(custom, "path")?))
}

/// A field of an annotation, unless it is empty.
fn text(annotation: &DynamicMessage, field: &str) -> Option<String> {
    let value = annotation.get_field_by_name(field)?;
    let text = value.as_str()?;
    (!text.is_empty()).then(|| text.to_owned())
}

/// The name of a method as in its gRPC path: `package.Service/Method`.
pub(crate) fn method_name(method: &MethodDescriptor) -> String {
    format!("{}/{}", method.parent_service().full_name(), method.name())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transcode::tests::descriptors;

    #[test]
    fn annotations_are_listed_with_their_bindings() {
        let rules = read(&descriptors::pool());
        let rules: Vec<_> = rules
            .iter()
            .map(|rule| {
                let Bodies { request, response } = &rule.bodies;
                let (http, grpc) = (&rule.http_method, &rule.grpc_method);
                format!("{http} {} {grpc} [{request}] [{response}]", rule.path)
            })
            .collect();
        assert_eq!(
            rules,
            [
                "POST /v1/orders/{id}:rate shop.Orders/Echo [item] [item]",
                "PURGE /v1/orders shop.Orders/Echo [] []",
                "GET /v1/orders/{id} shop.Orders/Echo [] []",
                "PUT /v1/orders/{id} shop.Orders/Echo [*] []",
                "GET /v1/orders/{id}/changes shop.Orders/Watch [] []",
            ]
        );
    }

    #[test]
    fn head_requests_match_rules_for_get_and_for_head() {
        for (http_method, is_accepted) in
            [("GET", true), ("HEAD", true), ("*", true), ("PUT", false)]
        {
            let rule = HttpRule {
                http_method: http_method.to_owned(),
                path: PathTemplate::parse("/v1/orders").unwrap(),
                grpc_method: "shop.Orders/Echo".to_owned(),
                bodies: Bodies::default(),
            };
            assert_eq!(rule.accepts(&Method::HEAD), is_accepted, "{http_method}");
        }
    }

    #[test]
    fn services_without_annotations_have_no_rules() {
        let pool = DescriptorPool::decode(tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET).unwrap();
        assert!(read(&pool).is_empty());
    }
}
