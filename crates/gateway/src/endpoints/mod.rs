//! The table of the routes that a gateway answers with handlers: its own, and those that built-in services
//! declare. It has no handlers, so the routers, the access rules and `/openapi.json` can all use it.

mod config;
mod documentation;
mod jobs;
mod login;
mod process;
mod services;
mod table;

pub use services::ServiceRoutes;
pub use table::{Endpoint, Group, admin_endpoints};
pub(crate) use {
    config::*,
    documentation::*,
    jobs::*,
    login::*,
    process::{METRICS, PING, PROMETHEUS_TARGETS, RESERVED_PATHS},
    table::{matches, own_endpoints},
};
