//! Internal: calls any gRPC service with JSON.
//!
//! The gateway needs no generated code: it reads the descriptors of a service by gRPC reflection,
//! and reads them again when the instances of the service change. Services without reflection need
//! a descriptor set in the settings. For example, a route with the path `/orders/{id}` calls
//! `shop.Orders/Get`:
//!
//! ```text
//!   GET /orders/7?view=FULL ──► GetOrderRequest{id: 7, view: FULL} ──► shop.Orders/Get
//!   {"code":200,"message":"success","data":{"id":"7",…}}  ◄──  Order{id: 7, …}
//! ```
//!
//! | you want to know | look at |
//! |---|---|
//! | which fields body, query and path set | `request/` |
//! | the JSON of responses and errors | `response/format.rs` |
//! | which headers become metadata, and the reverse | `metadata.rs` |
//! | how the types in `Any` are found | `schema/any_types.rs` |
//! | how streams are sent to the client | `response/event_stream.rs`, `response/download.rs`, `websocket.rs`, [`relay`] |
//! | when descriptors are read | `schema/method_cache.rs`, `schema/reflection.rs` |
//! | which descriptor sets are valid | `schema/descriptor_set.rs` |
//! | how the annotations `google.api.http` are used | `binding.rs`, `schema/http_rule.rs`, `schema/path_template.rs` |
//! | how built-in services declare their routes | `annotated.rs` |
//!
//! Calls carry the deadline, trace, language and authorization of the request, as all calls to
//! other services do. So the time limit of a route also ends its streams.

pub mod annotated;
mod binding;
mod call_rules;
mod client;
mod metadata;
pub mod relay;
mod request;
mod response;
mod schema;
#[cfg(test)]
mod tests;
mod transcoded_service;
mod transcoder;
mod websocket;

use catena_middleware::error::Reason;
use serde::Deserialize;

pub use annotated::{AnnotatedMatch, AnnotatedRoute, AnnotatedRoutes};
pub use call_rules::CallRules;
pub use response::event_stream::accepts_events;
pub use schema::descriptor_set::DescriptorSets;
pub use schema::fields;
pub use transcoder::Transcoder;

/// The service does not have the method, or the gateway cannot find out.
pub static UNKNOWN_METHOD: Reason = Reason::new(
    501,
    "UNKNOWN_METHOD",
    "服务没有此方法，或既未启用 gRPC 反射也没有描述符集",
    "the service has no such method, or has neither gRPC reflection nor a descriptor set",
);

/// The method receives a stream of messages, which an ordinary request cannot send.
pub static WEBSOCKET_REQUIRED: Reason = Reason::new(
    400,
    "WEBSOCKET_REQUIRED",
    "此方法接收消息流，请使用 WebSocket",
    "this method receives a stream of messages: open a WebSocket",
);

/// A gRPC method of a service.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct GrpcMethod {
    /// The name of the service in the registry.
    pub service: String,
    /// The name of the method: `package.Service/Method`.
    pub method: String,
}
