//! The xDS server: one aggregated stream (ADS) for each proxy, with the full state of each type.
//!
//! ```text
//!   registry ──┐                        ┌─ clusters, endpoints ─┐
//!   upstreams ─┴─► Target of a service ─┴─ routes, listeners ───┼─► Session of a proxy ─► stream
//!   rules ─────────────────────────────────► access ────────────┘
//! ```
//!
//! A [`Target`](target::Target) is built once for all proxies that call its service. A proxy gets only
//! the services that it declares.
//!
//! The entries of a canary's `split` are localities of one cluster, and not clusters of their own. So a
//! change of weights is a single update of endpoints, and no route can name a cluster that is missing.
//! The rules are sent with the routes, because open connections keep the old version of a listener.

mod access;
mod breakers;
mod clusters;
mod endpoints;
mod listeners;
mod message;
mod node;
mod resource;
mod routes;
mod server;
mod session;
mod subscriptions;
mod target;
mod targets;
#[cfg(test)]
mod tests;
mod tls;

pub(super) use server::Server;
