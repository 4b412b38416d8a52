//! Repeats a call that has failed.

use std::time::Duration;

use catena_middleware::{
    Deadline, Error, Result,
    protocol::{Protocol, grpc_code, grpc_status},
};
use catena_registry::channel::{self, Attempts, retry, retry_after};
use http::{HeaderMap, HeaderName, Response, StatusCode};
use tonic::{Code, body::Body};

use super::{ProtectedCall, RequestSender, ResponseDeadline, outcome::channel_error};
use crate::metrics::Refusal;

/// The longest wait before a retry of a call without a deadline.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// How long a gRPC server asks clients to wait, in milliseconds.
const GRPC_PUSHBACK: HeaderName = HeaderName::from_static("grpc-retry-pushback-ms");

impl<S: RequestSender> ProtectedCall<'_, S> {
    /// Sends the request, and repeats it while it fails in a way that may be temporary.
    pub(super) fn with_retries(&self) -> impl Future<Output = Result<Response<Body>>> + Send {
        if self.is_idempotent() {
            let service = &self.method.service;
            service.retry_budget.count_call(service.clock.now());
        }
        retry(&self.call, self)
    }

    /// Whether the settings allow another retry after this many.
    pub(super) fn has_retry_left(&self, retries: u32) -> bool {
        self.is_idempotent() && retries < self.method.settings.retries
    }
}

impl<S: RequestSender> Attempts for ProtectedCall<'_, S> {
    type Output = Result<Response<Body>>;

    async fn attempt(&self, retries: u32) -> Self::Output {
        match self.method.settings.is_hedged && self.is_idempotent() {
            true => Box::pin(self.with_hedge(retries)).await,
            false => self.send_once(retries).await,
        }
    }

    fn channel_error(result: &Self::Output) -> Option<&channel::Error> {
        channel_error(result.as_ref().err()?)
    }

    fn is_retryable(&self, result: &Self::Output, retries: u32) -> bool {
        self.has_retry_left(retries) && is_temporary(S::PROTOCOL, result)
    }

    fn wait(&self, result: &Self::Output, backoff: Duration) -> Option<Duration> {
        let requested = match result {
            Ok(response) => requested_wait(response.headers())?,
            Err(_) => Duration::ZERO,
        };
        let wait = requested.max(backoff);
        let time_left = Deadline::current().map_or(WAIT_MAX, Deadline::remaining);
        let is_too_late = |deadline: ResponseDeadline| wait >= deadline.remaining();
        if wait >= time_left || self.response_deadline.is_some_and(is_too_late) {
            return None;
        }

        let service = &self.method.service;
        if !service.retry_budget.spend(service.clock.now()) {
            let counters = &self.method.counters;
            counters.count_refusal(Refusal::RetryBudget);
            return None;
        }

        self.method.counters.count_retry();
        Some(wait)
    }
}

/// Whether the same request may succeed if it is repeated.
fn is_temporary(protocol: Protocol, result: &Result<Response<Body>>) -> bool {
    match result {
        Ok(response) if protocol == Protocol::Grpc && response.status() == StatusCode::OK => {
            grpc_code(response.headers()) == Some(Code::Unavailable)
        }
        // Not 504: the service has already used up its time, and would do so again.
        Ok(response) => matches!(response.status().as_u16(), 502 | 503),
        Err(error) => channel_error(error).is_some_and(channel::Error::is_broken_connection),
    }
}

/// How long the service asks clients to wait. `None` if it forbids a retry.
fn requested_wait(headers: &HeaderMap) -> Option<Duration> {
    if headers.contains_key(&GRPC_PUSHBACK) {
        // As gRPC specifies, a negative or invalid number forbids it.
        let millis = number(headers, &GRPC_PUSHBACK)?;
        return Some(Duration::from_millis(millis.into()));
    }
    if let Some(wait) = retry_after(headers) {
        return Some(wait);
    }
    // Services based on this crate send it in the details of the status.
    let status = grpc_status(headers);
    let requested = status.and_then(|status| Error::from(status).retry_after());
    Some(requested.unwrap_or_default())
}

fn number(headers: &HeaderMap, name: &HeaderName) -> Option<u32> {
    let text = headers.get(name)?.to_str().ok()?;
    text.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;

    #[test]
    fn services_can_delay_or_forbid_retries() {
        for (name, value, wait) in [
            ("retry-after", "2", Some(2000)),
            ("retry-after", "Wed, 21 Oct 2015 07:28:00 GMT", Some(0)),
            ("grpc-retry-pushback-ms", "150", Some(150)),
            ("grpc-retry-pushback-ms", "-1", None),
            ("grpc-retry-pushback-ms", "soon", None),
            ("other", "", Some(0)),
        ] {
            let headers =
                HeaderMap::from_iter([(HeaderName::from_static(name), value.parse().unwrap())]);
            let found = requested_wait(&headers);
            assert_eq!(found, wait.map(Duration::from_millis), "{name}: {value}");
        }

        let mut damaged = Status::unavailable("").into_http::<Body>();
        let headers = damaged.headers_mut();
        headers.insert(Status::GRPC_STATUS_DETAILS, "%".parse().unwrap());
        assert_eq!(requested_wait(headers), Some(Duration::ZERO));

        let error = Error::new(503, "BUSY", "busy").with_retry_after(Duration::from_secs(3));
        let response = Status::from(error).into_http::<Body>();
        let found = requested_wait(response.headers());
        assert_eq!(found, Some(Duration::from_secs(3)));
    }
}
