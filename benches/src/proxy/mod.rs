//! The gateway as a reverse proxy, compared with nginx, HAProxy, Envoy, Caddy, Traefik and grpc-gateway.
//!
//! ```text
//! cargo run --release -p catena-benches -- proxy
//! ```
//!
//! For the cases, load generator, proxies and upstreams are all programs of their own, so the results do
//! not depend on the profile of this program.
//!
//! - [`case`]: the requests, and the goals;
//! - [`programs`]: finds or installs the proxies; [`config`]: their configurations;
//! - [`testbed`]: starts the upstreams and the proxies, each as a [`daemon`];
//! - [`load`]: runs wrk or h2load; [`client`]: checks responses, and keeps idle connections;
//! - [`mod@measure`]: one case on all proxies, in alternating rounds; [`report`]: the tables;
//! - [`work`]: streams, handshakes, compression and large bodies, which have their own clients.

mod case;
mod client;
mod config;
mod daemon;
mod load;
mod measure;
mod programs;
mod report;
mod testbed;
#[cfg(test)]
mod tests;
pub(crate) mod work;

pub(crate) use case::Case;
pub(crate) use measure::{Plan, measure};
pub(crate) use programs::{Programs, Proxy};
pub(crate) use report::{method, tables};
pub(crate) use testbed::Testbed;
