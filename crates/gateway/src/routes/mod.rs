//! The routes of the gateway.
//!
//! - [`TABLE`] and [`ADMIN_TABLE`] list all of them, and `endpoints/` has their documentation;
//! - each resource has a file with its handlers;
//! - [`openapi`] serves the documentation.

pub mod auth;
mod get_user;
pub mod openapi;
mod ping;
pub(crate) mod prometheus;
mod router;
mod users;

pub(crate) use router::router;

pub use crate::endpoints::{ADMIN_TABLE, Group, Route, TABLE, matches};
