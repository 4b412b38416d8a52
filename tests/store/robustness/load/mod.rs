//! Clients and watchers.
//!
//! All record what they send and receive, and never retry an operation. They look up the members in
//! [`Endpoints`] for each operation, so that members can join and leave.

mod client;
mod control;
mod endpoints;
mod execute;
mod watcher;

pub(crate) use client::AnyWorkload;
pub(crate) use control::Load;
pub(crate) use endpoints::{Endpoint, Endpoints};
pub(crate) use execute::execute;
