//! The routes of the gateway.
//!
//! - [`TABLE`] lists all of them, and `table/` has their documentation;
//! - each resource has a file with its handlers;
//! - [`openapi`] serves the documentation.

pub(crate) mod access;
pub mod auth;
mod get_user;
pub mod openapi;
mod ping;
pub mod prometheus;
mod route;
mod router;
mod table;
mod users;

pub(crate) use route::DocumentedRoute;
pub use route::Group;
pub(crate) use router::router;
pub(crate) use table::*;
pub use table::{Route, TABLE, matches};
