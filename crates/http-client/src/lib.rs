//! Internal: clients for HTTP/1.1 and HTTP/2 that run in the task of their caller.
//!
//! A [`Pool`] has the connections to the instances of a service, over TCP or TLS, and sends one
//! [`Attempt`] per request. `catena-registry` picks the instance and retries. It re-exports
//! [`TlsOptions`], [`Roots`], [`Identity`] and [`ReplayableBody`], so these types must stay compatible.

mod attempt;
mod connector;
mod endpoint;
mod http1;
mod http2;
mod pool;
mod replay_body;
mod resolver;
mod stream;
mod tls;

use http::HeaderName;

pub use self::{
    attempt::{Attempt, FailureKind, ReceivedBody, SendFailure},
    connector::NAME_VALIDITY,
    endpoint::Endpoint,
    http1::Http1Body,
    http2::{EndsWithResponse, Http2Body},
    pool::{Options, Pool},
    replay_body::{ReplayError, ReplayableBody, RequestBody},
    resolver::connect,
    tls::{HTTP2, Identity, Roots, TlsClient, TlsError, TlsOptions},
};

/// gRPC's header: up to eight digits and a unit, such as `250m` for 250 milliseconds.
pub const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// The longest head of a response, and the longest trailers. Large cookies fit many times.
const HEAD_BYTES_MAX: usize = 256 << 10;
