//! The steps of a call. [`upstream`](super) explains their order.

mod attempt;
mod client;
mod fallback;
mod hedge;
mod idempotency;
mod observed_body;
mod outcome;
mod recorded_body;
mod request;
mod response_deadline;
mod retry;
mod steps;

pub use attempt::BREAKER_OPEN;
pub(crate) use client::{ProtectedClient, RequestSender};
pub(crate) use idempotency::IDEMPOTENCY_KEY;
use outcome::Outcome;
use request::{BufferedRequest, RepeatableRequest};
pub use response_deadline::ResponseDeadline;
pub(crate) use retry::retry_after;
use steps::Call;
