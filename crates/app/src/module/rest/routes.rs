//! [`Routes`]: what a gateway needs to serve the routes of a service.

use axum::Router;

use super::DocumentedRoute;
use crate::{Outbound, StartError, auth::Operation, module::Context};

/// The routes of one service. Those with `POST` or `PATCH` accept an `Idempotency-Key`.
#[derive(Debug)]
pub struct Routes {
    /// Their heading in the documentation of the API.
    pub tag: &'static str,
    /// Each route, with its documentation.
    pub table: &'static [&'static DocumentedRoute],
    /// Which routes do the same as which gRPC methods, so that one access rule covers both.
    pub operations: fn() -> Vec<Operation>,
    /// Creates the handlers in a gateway. Calls with the [`Outbound`] have that gateway's `call-timeout`.
    pub handlers: fn(&Context<'_>, &Outbound) -> Result<Router, StartError>,
}
