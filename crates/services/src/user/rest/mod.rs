//! The REST routes for users. Their handlers run in each gateway.
//!
//! The user service can be in the gateway's process or in another. Handlers do not know which: they use the
//! interface that is generated from its protobuf definition, which both the service and its gRPC client
//! implement.

mod client;
mod get_user;
mod routes;
mod table;
mod users;

pub use client::UserClient;
pub use routes::router;
pub(super) use routes::{ROUTES, operations};
