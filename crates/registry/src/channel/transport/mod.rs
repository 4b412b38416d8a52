//! Connections to instances, over TCP or TLS, with a pool for HTTP/2 and one for HTTP/1.1.

mod attempt;
mod connector;
mod http1;
mod http2;
mod pool;
mod stream;
mod tls;

pub(super) use self::attempt::{Attempt, FailureKind, ReceivedBody, SendFailure, error_chain};
pub(crate) use self::pool::Pool;
#[cfg(test)]
pub(super) use self::{
    connector::NAME_VALIDITY,
    tls::{HTTP2, TlsClient},
};
pub use self::{
    http2::EndsWithResponse,
    tls::{Identity, Roots, TlsOptions},
};

/// The longest head of a response, and the longest trailers. Large cookies fit many times.
const HEAD_BYTES_MAX: usize = 256 << 10;
