//! The routes of the gateway.
//!
//! - [`TABLE`] lists all of them, and `endpoints/` has their documentation;
//! - each resource has a file with its handlers;
//! - [`openapi`] serves the documentation.

pub mod auth;
mod get_user;
pub mod openapi;
mod ping;
pub mod prometheus;
mod router;
mod users;

pub(crate) use router::router;

pub use crate::endpoints::{Group, Route, TABLE, matches};
