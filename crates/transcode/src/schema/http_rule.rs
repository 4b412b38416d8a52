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
use prost::Message;
use prost_reflect::MethodDescriptor;

use super::path_template::PathTemplate;

/// A route that an annotation declares.
#[derive(Clone, Debug)]
pub struct HttpRule {
    /// The HTTP method, such as `GET`; `*` for all.
    pub http_method: String,
    /// The path.
    pub path: PathTemplate,
    /// The gRPC method: `package.Service/Method`.
    pub grpc_method: String,
    /// The fields for the bodies of requests and responses.
    pub bodies: Bodies,
}

/// The fields of a gRPC method's messages that are the bodies of its HTTP requests and responses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bodies {
    /// The field that the body of a request sets: `*` for the whole message. If it is empty, bodies
    /// are ignored.
    pub request: String,
    /// The field that is sent as the response. If it is empty, the whole message is sent.
    pub response: String,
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

/// The path of an annotation, which is not a valid template.
pub(crate) struct InvalidPath(pub(crate) String);

/// Returns the rules of one gRPC method, in the order of its annotation.
pub(crate) fn of_method(method: &MethodDescriptor) -> Vec<Result<HttpRule, InvalidPath>> {
    let mut rules = Vec::new();
    let options = method.options().transcode_to::<MethodOptions>();
    if let Some(annotation) = options.ok().and_then(|options| options.http) {
        add(&mut rules, method, annotation);
    }
    rules
}

/// Adds the rule of an annotation, if it has a path, and those of its additional bindings.
fn add(
    rules: &mut Vec<Result<HttpRule, InvalidPath>>,
    method: &MethodDescriptor,
    annotation: Annotation,
) {
    let custom = annotation.custom.unwrap_or_default();
    let paths = [
        ("GET", annotation.get),
        ("PUT", annotation.put),
        ("POST", annotation.post),
        ("DELETE", annotation.delete),
        ("PATCH", annotation.patch),
        (&custom.kind, custom.path),
    ];

    let mut paths = paths.into_iter();
    if let Some((http_method, path)) =
        paths.find(|(kind, path)| !kind.is_empty() && !path.is_empty())
    {
        let template = PathTemplate::parse(&path).ok_or(InvalidPath(path));
        rules.push(template.map(|path| HttpRule {
            http_method: http_method.to_owned(),
            path,
            grpc_method: method_name(method),
            bodies: Bodies {
                request: annotation.body,
                response: annotation.response_body,
            },
        }));
    }

    for binding in annotation.additional_bindings {
        add(rules, method, binding);
    }
}

/// The annotation among the options of a method. It is read by its number, because reflection may
/// not supply `google/api/annotations.proto`.
#[derive(Clone, PartialEq, Message)]
struct MethodOptions {
    #[prost(message, optional, tag = "72295728")]
    http: Option<Annotation>,
}

/// `google.api.HttpRule`.
#[derive(Clone, PartialEq, Message)]
struct Annotation {
    #[prost(string, tag = "2")]
    get: String,
    #[prost(string, tag = "3")]
    put: String,
    #[prost(string, tag = "4")]
    post: String,
    #[prost(string, tag = "5")]
    delete: String,
    #[prost(string, tag = "6")]
    patch: String,
    #[prost(string, tag = "7")]
    body: String,
    #[prost(message, optional, tag = "8")]
    custom: Option<CustomPattern>,
    #[prost(message, repeated, tag = "11")]
    additional_bindings: Vec<Annotation>,
    #[prost(string, tag = "12")]
    response_body: String,
}

/// `google.api.CustomHttpPattern`.
#[derive(Clone, PartialEq, Message)]
struct CustomPattern {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(string, tag = "2")]
    path: String,
}

/// The name of a method as in its gRPC path: `package.Service/Method`.
pub(crate) fn method_name(method: &MethodDescriptor) -> String {
    format!("{}/{}", method.parent_service().full_name(), method.name())
}

#[cfg(test)]
mod tests {
    use prost_reflect::DescriptorPool;

    use super::*;
    use crate::{schema::methods::Methods, tests::descriptors};

    #[test]
    fn annotations_are_listed_with_their_bindings() {
        let methods = Methods::new(descriptors::pool());
        let rules: Vec<_> = methods
            .rules()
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
        assert_eq!(Methods::new(pool).rules().count(), 0);
    }
}
