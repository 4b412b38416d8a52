//! The properties of a request, and access to those of the current request.

pub mod client_address;
pub mod context;
pub mod gateway_request;
pub mod headers;
pub mod language;
pub mod protocol;
pub mod trace;

pub(crate) use context::RequestContext;
pub(crate) use language::Language;
pub(crate) use protocol::Protocol;
pub(crate) use trace::Trace;
