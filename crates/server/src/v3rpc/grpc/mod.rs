//! gRPC over HTTP/2, as far as it is implemented here and not by tonic.
//!
//! - `rpc_table`: all RPCs, with the checks that apply to each
//! - `interceptor`: checks, limits and metrics of every call
//! - `request`, `response`: decoding and encoding of messages for the services that do not use
//!   tonic
//! - `compression`: compressed requests
//! - `large_response`, `chunked_message`: responses that are sent in chunks
//! - `memory_budget`: the limit of the memory for incomplete messages
//! - `slow_request`: the log line of a call that has taken long
//! - `length_prefix`: the framing of messages

pub(crate) mod chunked_message;
pub(crate) mod compression;
pub(crate) mod interceptor;
pub(crate) mod large_response;
pub(crate) mod length_prefix;
pub(crate) mod memory_budget;
pub(crate) mod request;
pub(crate) mod response;
pub(crate) mod rpc_table;
pub(crate) mod slow_request;
