//! The log line and the metrics of each request.
//!
//! A `RequestObserver` exists from the arrival of a request until the last byte of the response. It
//! reports exactly once: when the response has ended, when the handler panicked, or when the client
//! disconnected. In the last case the request's future is dropped, which only its destructor
//! notices.

mod access_line;
mod access_log;
mod log;
mod metrics;
mod observer;
pub(crate) mod span;

pub use metrics::RequestMetrics;
pub(crate) use observer::{Outcome, RequestObserver};
pub use observer::{Peer, StreamedBody};
#[doc(hidden)]
pub use {access_line::AccessFormat, access_log::AccessLog};
