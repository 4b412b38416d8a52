//! The HTTP and gRPC server: accepts connections, and limits what clients can do with them.
//!
//! hyper handles the protocols. This module adds the limits that hyper does not have: the time for
//! a request's headers and between requests (`timed_stream.rs`), the time without progress while a
//! response is written (`write_timeout.rs`), and the number of connections. For example, a client
//! that sends one byte of its headers every second gets a 408 after ten seconds.
//!
//! With [`ServerTls`], a server accepts only TLS. Renewed certificates need no restart.
//!
//! While a process is draining, its HTTP/1 responses say `connection: close`, so that a proxy does not
//! reuse a connection that is about to be closed.
//!
//! A server that is stopped accepts no more connections, asks its clients to finish
//! (`connection: close`, GOAWAY), and waits for them for a limited time.

mod acceptor;
mod activity;
mod close_signal;
mod connection;
mod early_response;
mod head_copy;
mod http1;
mod http2;
mod limits;
mod linger;
mod listener;
#[cfg(test)]
mod tests;
mod threads;
mod timed_stream;
mod tls;
mod unread_body;
mod upload;
mod write_timeout;

pub use close_signal::CloseSignal;
pub use limits::ConnectionLimits;
#[doc(hidden)]
pub use listener::{ServeOptions, Threads, serve_on};
pub use listener::{ServerHandle, connections_max, serve, serve_with_tls};
#[doc(hidden)]
pub use tls::{MoreCertificates, PeerName, PeerUri};
pub use tls::{OverTls, ServerTls, ServerTlsFiles};
