//! Internal: the REST gateway. It accepts HTTP requests, and calls the services.
//!
//! | you want to know | look at |
//! |---|---|
//! | the steps of a request, in their order | `steps.rs` |
//! | which routes the gateway serves itself | `endpoints/`, and [`handlers`] |
//! | how these routes are documented for users | [`handlers::openapi`] |
//! | how configured routes pass requests on to other services | [`routing`] |
//! | how a built-in service declares its routes | [`ServiceRoutes`], [`LiveFeatures::serve_annotated`] |
//! | how the gateway is built | [`definition`] |
//! | which certificates it presents, and how it redirects to HTTPS | `https/` |
//! | how requests are parsed and validated | [`catena_middleware::extract`] |
//! | how idempotency keys work | `idempotency/` |
//! | how requests run in the background | `jobs/` |
//! | where management is served | [`admin`], with the configuration centre in `config_api/`; [`nacos`] for clients of Nacos |
//! | how JSON requests call any gRPC service | [`transcode`] |
//! | how the gateway is protected from overload | [`policies`] |
//!
//! Every request passes the [`Chain`](catena_middleware::Chain) of the middleware first. The gateway
//! knows no built-in service by name.

// The fixture of the tests is also compiled outside this crate.
#[cfg(test)]
extern crate self as catena_gateway;

mod access;
mod acme_challenge;
pub mod admin;
mod config_api;
mod digest;
mod endpoints;
mod gateway;
pub mod handlers;
mod https;
mod idempotency;
mod invalid;
mod jobs;
mod key_places;
mod live;
mod module;
pub mod nacos;
mod obstacles;
mod parsed;
pub mod policies;
mod readiness;
pub mod routing;
mod settings;
mod steps;
#[cfg(test)]
mod tests;
pub mod transcode;
pub mod web;

#[doc(hidden)]
pub use access::annotated_operations;
pub use endpoints::{Endpoint, Group, ServiceRoutes, admin_endpoints};
pub use gateway::{MIDDLEWARE, definition};
#[doc(hidden)]
pub use https::redirect_address;
pub use live::LiveFeatures;
#[doc(hidden)]
pub use module::GatewayModule;
pub use routing::document::LiveFeatureSettings;
#[doc(hidden)]
pub use routing::holes::stored_holes;
#[doc(hidden)]
pub use steps::STEPS;
pub use transcode::annotated_routes;

/// The name of the gateway in `catena run`, in flags and in configuration documents.
const NAME: &str = "gateway";
