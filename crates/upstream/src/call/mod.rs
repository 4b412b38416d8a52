//! The steps of a call. The [crate] explains their order.

mod attempt;
mod client;
mod fallback;
mod hedge;
mod idempotency;
mod observed_body;
mod outcome;
mod recorded_body;
mod response_deadline;
mod retry;
mod steps;

pub use attempt::BREAKER_OPEN;
pub(crate) use client::{ProtectedClient, RequestSender};
pub(super) use idempotency::IDEMPOTENT_METHODS;
use outcome::Outcome;
pub use response_deadline::ResponseDeadline;
use steps::ProtectedCall;
