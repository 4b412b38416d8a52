//! The middleware of all HTTP and gRPC requests, and the types of responses and errors.
//!
//! The [`guide`] has examples of responses, errors, validation and deadlines.
//!
//! | you want to know | look at |
//! |---|---|
//! | **the HTTP status, reason and text of an error** | [`error::table`] |
//! | the steps before a handler, and their order | [`Chain`] |
//! | why a request can be refused before its handler runs | [`admit`] |
//! | which web pages of other sites may use a server | [`cors`] |
//! | which responses are compressed | [`compression`] |
//! | how web pages call gRPC services | `grpc_web/` |
//! | which route or rule matches a path | [`path`] |
//! | the address of a client behind proxies | `request/client_address.rs` |
//! | the JSON of a response | [`Success`] (`envelope.rs`), [`Error`] (`error/response.rs`) |
//! | how long a request may take | [`Deadline`], [`RouteLimits`] |
//! | the log line and the metrics of a request | [`observe`] |
//! | how bodies, queries and forms are parsed | [`extract`] |
//! | the rules for fields of requests | [`validate`] |
//! | limits of connections | [`serve`] |
//! | how often a client may do something | [`rate_limit`] |
//! | readiness and shutdown | [`lifecycle`], and [`grpc_health`] for gRPC clients |
//!
//! While a request is handled, [`RequestContext`] has its trace, language and route. Calls to other
//! services are part of the request: [`Outbound`] passes its deadline, trace, language and
//! authorization on, and [`LocalCalls`] does the same for services in this process.
//!
//! This crate does not depend on any route, service or store.

pub mod admit;
mod calls;
pub mod chain;
pub mod compression;
pub mod cors;
pub mod deadline;
pub mod envelope;
pub mod error;
pub mod extract;
#[doc(hidden)]
pub mod fixed_route;
#[doc(hidden)]
pub mod future;
pub mod grpc_health;
mod grpc_web;
#[doc(hidden)]
pub mod integrity;
pub mod lifecycle;
#[doc(hidden)]
pub mod long_requests;
pub mod observe;
pub mod path;
pub mod rate_limit;
pub mod recover;
mod request;
pub mod serve;
pub mod validate;
#[doc(hidden)]
pub mod web_client;
#[doc(hidden)]
pub mod webhook;
#[doc(hidden)]
pub mod websocket;

#[cfg(all(doc, not(doctest)))]
#[doc = include_str!("guide.md")]
pub mod guide {}

pub use calls::{
    local::{self, LocalCalls},
    outbound::{self, Outbound, Transport},
};
pub use chain::{Chain, Limits, RouteLimits};
pub use deadline::Deadline;
pub use envelope::Success;
pub use error::{Error, Reason, Result, reasons};
pub use lifecycle::Health;
#[doc(hidden)]
pub use request::{client_address, gateway_request, headers};
pub use request::{
    context::{self, RequestContext},
    language::{self, Language},
    protocol, trace,
};
