//! The gateway as a part of the `catena` program.
//!
//! | module | contents |
//! |---|---|
//! | `declaration` | the name, the settings and their checks |
//! | `tables` | reads the gateway's tables from its documents |
//! | `start` | the order of the start |
//! | `own_routes` | selects the routes that the gateway serves itself |
//! | `clients` | connects to the user service and to Redis |
//! | `access_log` | opens the access log |
//!
//! `#[inline]` here, and on the routers that `own_routes` calls, lets the binary's crate compile this
//! code. It runs rarely, and a build from a checkout does not optimise that crate, which saves build
//! time.

mod access_log;
mod declaration;
mod own_routes;
mod redis;
mod start;
mod tables;

pub use declaration::GatewayModule;
