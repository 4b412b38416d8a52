//! [`ResponseDeadline`]: the time by which a response must have begun.

use std::time::Duration;

use catena_middleware::{Error, Result, reasons};
use tokio::time::{Instant, timeout_at};

/// An extension of requests for [`ServiceClient::forward`](crate::ServiceClient::forward): the time
/// by which the head of the response must have arrived. Unlike the deadline of a request, it does not
/// limit the body of the response, and is not sent to the service.
///
/// If this time passes, the call fails with status 504, and a fallback can replace it. The circuit
/// breaker counts the timeout only for calls that may be repeated, and whose whole body is in memory.
/// In other calls, a slow upload may have caused the timeout.
#[derive(Clone, Copy, Debug)]
pub struct ResponseDeadline(pub Instant);

impl ResponseDeadline {
    /// The remaining time.
    pub(super) fn remaining(self) -> Duration {
        self.0.saturating_duration_since(Instant::now())
    }

    /// Waits for the head of a response until this deadline.
    pub(super) async fn enforce<F: Future>(self, response: F) -> Result<F::Output> {
        let response = timeout_at(self.0, response).await;
        response.map_err(|_elapsed| Error::of(&reasons::DEADLINE_EXCEEDED))
    }
}
