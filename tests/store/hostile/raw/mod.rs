//! Clients below the generated stubs, which can send what those would not.

pub(crate) mod grpc;
pub(crate) mod http2;
