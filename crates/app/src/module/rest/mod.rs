//! The REST routes of a built-in service that have handlers, and not only the annotation `google.api.http`.
//!
//! The handlers run in each gateway, and call the service. The table of [`Routes`] is the source of their
//! paths, their default access, `/openapi.json` and `catena routes`.

pub mod page;
mod route;
mod routes;
pub mod schema;

pub use route::{Content, DefaultAccess, DocumentedResponse, DocumentedRoute, Parameter};
pub use routes::Routes;
