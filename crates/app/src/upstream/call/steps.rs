//! [`Call`]: selects the steps of a call.

use std::{pin::pin, sync::Arc};

use catena_middleware::Result;
use http::{Request, Response};
use tonic::body::Body;

use super::{BufferedRequest, RequestSender, ResponseDeadline, idempotency::idempotency_level};
use crate::upstream::{method::MethodState, settings::IdempotencyLevel};

/// A call to a method. Each step is in a file of its own.
pub(super) struct Call<'a, S> {
    pub(super) method: Arc<MethodState>,
    pub(super) sender: &'a S,
}

impl<S: RequestSender> Call<'_, S> {
    pub(super) async fn run(&self, request: Request<Body>) -> Result<Response<Body>> {
        let declared = self.method.settings.idempotency;
        let level = idempotency_level(S::PROTOCOL, &request, declared);
        if level == IdempotencyLevel::Unknown {
            return self.without_retries(request).await;
        }
        let request = match BufferedRequest::new(request, level) {
            BufferedRequest::Complete(request) => request,
            BufferedRequest::Streamed(request) => return self.without_retries(request).await,
        };
        match &self.method.cache {
            // After a failed write, a cached response would report a success.
            Some(cache) if level == IdempotencyLevel::ReadOnly => {
                self.with_fallback(&request, cache).await
            }
            Some(_) | None => self.with_retries(&request).await,
        }
    }

    /// Sends a request whose body may still be arriving. When its [`ResponseDeadline`] passes, the
    /// attempt is dropped, so the circuit breaker sees a cancellation instead of a timeout. Thus a slow
    /// upload does not count as a failure of the service.
    async fn without_retries(&self, mut request: Request<Body>) -> Result<Response<Body>> {
        let deadline = request.extensions_mut().remove::<ResponseDeadline>();
        let attempt = pin!(self.attempt(request));
        match deadline {
            Some(deadline) => deadline.enforce(attempt).await.flatten(),
            None => attempt.await,
        }
    }
}
