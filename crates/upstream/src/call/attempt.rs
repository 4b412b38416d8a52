//! Sends a request once, if the circuit breaker and the concurrency limit allow it.

use std::{pin::pin, sync::Arc, time::Duration};

use catena_middleware::{
    Deadline, Error, Reason, RequestContext, Result, gateway_request::GatewayRequest,
    protocol::Protocol, reasons,
};
use catena_telemetry::trace::Span;
use http::{Response, StatusCode};
use tokio::sync::SemaphorePermit;
use tonic::body::Body;

use super::{
    Outcome, ProtectedCall, RequestSender, ResponseDeadline, observed_body::ObservedBody,
    outcome::channel_error,
};
use crate::{
    method::MethodState,
    metrics::Refusal,
    state::{Breaker, BreakerPermit},
};

/// The circuit breaker refuses calls, because too many have failed.
pub static BREAKER_OPEN: Reason = Reason::new(
    503,
    "BREAKER_OPEN",
    "服务调用失败过多，已暂时熔断",
    "too many calls to the service have failed, so it is not called for a while",
);

/// A timeout counts as a failure of the service only if the call had at least this much time.
/// Otherwise, a client that allows a millisecond could open the circuit breaker for all clients.
const COUNTED_TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// `Retry-After` for a call that the concurrency limit refuses.
const OVERLOAD_RETRY_AFTER: Duration = Duration::from_secs(1);

impl<S: RequestSender> ProtectedCall<'_, S> {
    pub(super) async fn send_once(&self, retries: u32) -> Result<Response<Body>> {
        let attempt = Attempt::start(self.method, self.breaker(), self.response_deadline)?;
        let permit = match self.wait_for_turn().await {
            Ok(permit) => permit,
            Err(error) => {
                attempt.end(Outcome::Unknown);
                return Err(error);
            }
        };

        let response = pin!(self.sender.send_once(&self.call));
        let result = match self.response_deadline {
            Some(deadline) => match deadline.enforce(response).await {
                Ok(result) => result,
                Err(timeout) => {
                    // If the body is streamed from the client, a slow upload may be the cause.
                    attempt.end(match self.is_idempotent() && self.call.is_buffered() {
                        true => Outcome::Timeout,
                        false => Outcome::Unknown,
                    });
                    return Err(timeout);
                }
            },
            None => response.await,
        };

        // The rest of the response is not limited, because a stream may last for hours.
        drop(permit);
        match result {
            Ok(response) if self.is_broken_page(&response) => {
                attempt.end(Outcome::Unknown);
                Ok(response)
            }
            Ok(response) => Ok(attempt.observe(S::PROTOCOL, response)),
            Err(error) => {
                attempt.end(self.outcome_of_error(&error, retries));
                Err(error)
            }
        }
    }

    /// Waits until the concurrency limit admits the call. Returns `None` if the service has no limit.
    async fn wait_for_turn(&self) -> Result<Option<SemaphorePermit<'_>>> {
        let service = &self.method.service;
        // Most servers send no headers until a stream has its first message, which can take hours.
        let limit = if S::PROTOCOL == Protocol::Grpc && self.call.may_be_stream() {
            &service.stream_limit
        } else {
            &service.limit
        };
        let Some(limit) = limit else {
            return Ok(None);
        };
        if let Some(permit) = limit.acquire().await {
            return Ok(Some(permit));
        }

        self.method.counters.count_refusal(Refusal::Concurrency);
        Span::count_unsent_call(service.name.as_str());
        let cause = format!(
            "too many calls are waiting for the service {}",
            service.name
        );
        let error = Error::of(&reasons::OVERLOADED).with_source(cause);
        Err(error.with_retry_after(OVERLOAD_RETRY_AFTER))
    }

    /// By default, the HTTP requests of a catch-all route have no breaker, because each of its paths can
    /// fail alone. In gRPC, each method has its own breakers.
    fn breaker(&self) -> Option<Arc<Breaker>> {
        let has_none = S::PROTOCOL == Protocol::Http
            && !self.method.settings.has_own_breaker
            && RequestContext::at_gateway(GatewayRequest::has_catch_all_route) == Some(true);
        (!has_none).then(|| self.method.breakers.of(RequestContext::configured_route()))
    }

    /// If 500 counted by default, any visitor could close a route such as `/items/{id}` by requesting one
    /// broken page.
    fn is_broken_page(&self, response: &Response<Body>) -> bool {
        response.status() == StatusCode::INTERNAL_SERVER_ERROR
            && !self.method.settings.has_own_breaker
            && RequestContext::at_gateway(|_| ()).is_some()
    }

    /// The failure of one instance shows nothing about the method, if another instance will be tried.
    fn outcome_of_error(&self, error: &Error, retries: u32) -> Outcome {
        let can_retry = self.has_retry_left(retries) && self.call.can_repeat();
        let is_repeated = channel_error(error).is_some_and(|error| {
            self.call.skips(error) || (can_retry && error.is_broken_connection())
        });
        match is_repeated || self.call.has_body_failed() {
            true => Outcome::Unknown,
            false => Outcome::of_error(error),
        }
    }
}

/// A request that the circuit breaker has admitted. Its outcome is reported to the breaker once. An
/// attempt that is dropped without an outcome was cancelled by the caller, or its deadline has
/// passed.
pub(super) struct Attempt {
    method: Arc<MethodState>,
    /// `None` if no breaker applies, or the outcome was reported.
    admission: Option<(Arc<Breaker>, BreakerPermit)>,
    deadline: Option<Deadline>,
    /// Whether a timeout counts as a failure of the service.
    counts_timeout: bool,
}

impl Attempt {
    fn start(
        method: &Arc<MethodState>,
        breaker: Option<Arc<Breaker>>,
        response_deadline: Option<ResponseDeadline>,
    ) -> Result<Self> {
        let admission = match breaker {
            Some(breaker) => {
                let permit = breaker.admit(method.service.clock.now(), rand::random);
                Some((breaker, permit.map_err(|after| refusal(method, after))?))
            }
            None => None,
        };

        let deadline = Deadline::current();
        let times_left = [
            deadline.map(Deadline::remaining),
            response_deadline.map(ResponseDeadline::remaining),
        ];
        Ok(Self {
            method: method.clone(),
            admission,
            deadline,
            counts_timeout: times_left
                .into_iter()
                .flatten()
                .all(|left| left >= COUNTED_TIMEOUT_MIN),
        })
    }

    /// Reports the outcome as soon as the response reveals it.
    fn observe(self, protocol: Protocol, response: Response<Body>) -> Response<Body> {
        match Outcome::of_head(protocol, &response) {
            Some(outcome) => self.end(outcome),
            // A call without a deadline is a stream, which may last for hours. The service has
            // accepted it.
            None if self.deadline.is_none() => self.end(Outcome::Success),
            None => return response.map(|body| Body::new(ObservedBody::new(body, self))),
        }
        response
    }

    pub(super) fn end(mut self, outcome: Outcome) {
        self.report(outcome);
    }

    fn report(&mut self, outcome: Outcome) {
        let Some((breaker, permit)) = self.admission.take() else {
            return;
        };
        let has_succeeded = match outcome {
            Outcome::Success => Some(true),
            Outcome::Failure => Some(false),
            Outcome::Timeout => self.counts_timeout.then_some(false),
            Outcome::Exhausted => self.method.settings.has_own_breaker.then_some(false),
            Outcome::Unknown => None,
        };
        let now = self.method.service.clock.now();
        breaker.report(permit, has_succeeded, now);
    }
}

/// Counts a call that the breaker has refused, and returns its error.
fn refusal(method: &MethodState, retry_after: Duration) -> Error {
    method.counters.count_refusal(Refusal::Breaker);
    Span::count_unsent_call(method.service.name.as_str());
    if let Some(span) = Span::current() {
        span.event("circuit breaker open", &[]);
    }
    let cause = format!("{} of the service {}", method.name, method.service.name);
    let error = Error::of(&BREAKER_OPEN).with_source(cause);
    error.with_retry_after(retry_after)
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if self.admission.is_none() {
            return;
        }
        let has_passed = |deadline: Deadline| deadline.remaining().is_zero();
        self.report(match self.deadline.is_some_and(has_passed) {
            true => Outcome::Timeout,
            false => Outcome::Unknown,
        });
    }
}
