//! Connections to instances, over TCP or TLS, with a pool for HTTP/2 and one for HTTP/1.1.

mod connector;
mod first_frame;
mod http1_pool;
mod http2_pool;
mod pool;
mod stream;
mod tls;

pub(crate) use self::pool::Pool;
pub(super) use self::pool::{ConnectionGuard, FailureKind, ResponseHead, SendFailure, error_chain};
pub use self::tls::{Identity, Roots, TlsOptions};
#[cfg(test)]
pub(super) use self::{
    connector::NAME_VALIDITY,
    tls::{HTTP2, TlsClient},
};
