//! [`ResponseDeadline`]: the time by which a response must have begun.

use catena_middleware::{Error, Result, reasons};
use tokio::time::{Instant, timeout_at};

/// An extension of requests for [`ServiceClient::forward`](crate::ServiceClient::forward): the time
/// by which the head of the response must have arrived. Unlike the deadline of a request, it does not
/// limit the body of the response, and is not sent to the service.
///
/// If this time passes, the call fails with status 504. The circuit breaker counts the failure, and
/// a fallback can replace it.
#[derive(Clone, Copy, Debug)]
pub struct ResponseDeadline(pub Instant);

impl ResponseDeadline {
    /// Waits for the head of a response until this deadline.
    pub(super) async fn enforce<F: Future>(self, response: F) -> Result<F::Output> {
        let response = timeout_at(self.0, response).await;
        response.map_err(|_elapsed| Error::of(&reasons::DEADLINE_EXCEEDED))
    }
}
