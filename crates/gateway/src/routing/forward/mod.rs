//! Passes requests on to services.
//!
//! ```text
//!   client ──► path ──► headers ──► body ──► upstream ──► service
//!                                     └────► mirror ────► another service
//! ```
//!
//! Bodies and trailers are passed on in both directions as they arrive. Only a request body of unknown
//! length is read first (`spool.rs`). The service gets the headers of the client, except hop-by-hop
//! headers and those that only the gateway may set. Further headers contain the client's address
//! (`headers.rs`). After the handshake of a WebSocket, its bytes are copied without being interpreted.
//!
//! `catena register` passes on the calls of its program with the same parts (`local_port.rs`).

mod body;
mod departure;
mod destinations;
mod frames;
pub(super) mod headers;
mod local_port;
mod mirror;
mod path;
mod route;
mod spool;
mod upstream_client;
mod websocket;

pub use local_port::open_local_port;
pub(super) use route::Route;
pub(super) use upstream_client::UpstreamClient;
