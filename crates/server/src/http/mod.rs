//! HTTP endpoints: the JSON gateway under `/v3/`, `/health`, `/livez`, `/readyz`, `/version` and
//! `/metrics`, with the same responses as etcd.

mod access;
mod config;
mod gateway;
mod health;
mod probes;
mod router;

pub use self::config::HttpConfig;
pub(crate) use self::router::{client_routes, metrics_routes};
