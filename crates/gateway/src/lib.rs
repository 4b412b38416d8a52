//! The REST gateway: accepts HTTP requests, and calls the services.
//!
//! | you want to know | look at |
//! |---|---|
//! | the steps of a request, in their order | `steps.rs` |
//! | which routes the gateway serves itself | [`routes::TABLE`], `endpoints/`, and `routes/` for the handlers |
//! | how these routes are documented for users | [`routes::openapi`] |
//! | how configured routes pass requests on to other services | [`routing`] |
//! | how a built-in service declares its routes | [`LiveFeatures::serve_annotated`] |
//! | how the gateway is built | [`definition`] |
//! | which certificates it presents, and how it redirects to HTTPS | `https/` |
//! | how requests are parsed and validated | [`catena_middleware::extract`] |
//! | how idempotency keys work | `idempotency/` |
//! | how requests run in the background | `jobs/` |
//! | where management is served | [`admin`], with the configuration centre in `config_api/`; [`nacos`] for clients of Nacos |
//! | how browsers chat | [`chat`] |
//! | how JSON requests call any gRPC service | [`transcode`] |
//! | how the gateway is protected from overload | [`policies`] |
//! | how a service is called | [`UserClient`], [`catena_app::balanced_transport`] |
//!
//! Every request passes the [`Chain`](catena_middleware::Chain) of the middleware first. For
//! example, `GET /users/7` passes the chain, `routes/users.rs` parses the id and calls
//! [`UserClient`], and the response is the JSON envelope.
//!
//! The user service can be in this process or in another. Handlers do not know which: they use the
//! interface that is generated from its protobuf definition, which both the service and its gRPC
//! client implement.

// The fixture of the tests is also compiled outside this crate.
#[cfg(test)]
extern crate self as catena_gateway;

mod access;
mod acme_challenge;
pub mod admin;
pub mod chat;
mod config_api;
mod digest;
mod endpoints;
mod gateway;
mod https;
mod idempotency;
mod invalid;
mod jobs;
mod key_places;
mod live;
mod module;
pub mod nacos;
mod obstacles;
mod page;
mod parsed;
pub mod policies;
mod readiness;
pub mod routes;
pub mod routing;
mod settings;
mod steps;
#[cfg(test)]
mod tests;
pub mod transcode;
mod user_client;
pub mod web;

#[doc(hidden)]
pub use access::annotated_operations;
pub use gateway::{MIDDLEWARE, definition};
#[doc(hidden)]
pub use https::redirect_address;
pub use live::LiveFeatures;
#[doc(hidden)]
pub use module::GatewayModule;
pub use routing::document::LiveFeatureSettings;
#[doc(hidden)]
pub use routing::{holes::stored_holes, survey::explain_access};
#[doc(hidden)]
pub use steps::STEPS;
pub use transcode::annotated_routes;
pub use user_client::UserClient;

/// The name of the gateway in `catena run`, in flags and in configuration documents.
const NAME: &str = "gateway";
