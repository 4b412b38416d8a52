//! The handlers of the gateway's own routes. `endpoints/` has their table and their documentation, which
//! [`openapi`] serves.

pub mod auth;
pub mod openapi;
pub(crate) mod ping;
pub(crate) mod prometheus;
