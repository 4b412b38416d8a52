//! Connections of clients and peers: sockets, limits, threads and HTTP/2.
//!
//! A client connection passes through these layers, from the socket to the handlers:
//!
//! ```text
//! Listener ─► TLS ─► FloodGuard ─┬─ HTTP/2 ─► CoalescingWriter ─► http2::serve ─► v3rpc or http
//!                    closes      │            one write for many
//!                    abusive ones└─ HTTP/1 ─► hyper ─► http
//! ```
//!
//! - `listener` accepts connections within the limits of `limits`.
//! - `tls` makes the handshake, on ports that use TLS.
//! - `authority` fixes requests of old versions of etcd's client.
//! - `bdp_ping` keeps Go clients from sending a ping after each response.
//! - `client_threads` assigns a connection to a single-threaded runtime, on which all its calls
//!   run.
//! - `wake_batch` batches the wake-ups that these calls receive from other threads.

mod authority;
mod bdp_ping;
mod client_certificate;
mod client_threads;
mod coalescing_writer;
mod flood_guard;
mod http2;
mod limits;
mod listener;
mod serve;
mod tls;
mod waiting;
mod wake_batch;

pub(crate) use self::{
    client_certificate::ClientCertificate,
    client_threads::ClientThreads,
    http2::Incoming,
    limits::ConnectionLimit,
    listener::{Listener, Port},
    serve::{PortHandlers, serve_clients, serve_peers},
    tls::{OverTls, Security},
    waiting::{serve_probes_while_waiting, serve_while_waiting},
    wake_batch::ensure_linearizable,
};
pub use self::{
    limits::raise_descriptor_limit,
    tls::{MemberTls, TlsUrls},
};
