//! Deadlines of requests, which are passed on from the edge to the database.
//!
//! The deadline is set once, at the edge: the earlier of the client's timeout and the route's
//! limit. Each outgoing call gets the remaining time minus [`MARGIN`], so that the caller receives
//! the callee's error before its own timeout. For example, a client allows 1000 ms: the gateway
//! calls the user service with 995 ms, and the service's database statement gets 990 ms.
//!
//! Spawned tasks do not inherit the deadline, since they may outlive the request.
//!
//! tonic's own timeout only covers the time until the response headers and results in `Cancelled`.
//! The deadline also covers bodies and trailers (`body.rs`), and results in `DeadlineExceeded`.

pub(crate) mod body;
#[allow(clippy::module_inception, reason = "named after the type in it")]
mod deadline;
pub(crate) mod header;

pub use deadline::{Deadline, MARGIN, outbound_timeout};
pub use header::{GRPC_TIMEOUT, REQUEST_TIMEOUT_MS, grpc_timeout_value};
