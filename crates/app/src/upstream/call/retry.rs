//! Repeats a call that has failed.

use std::time::Duration;

use catena_middleware::{Deadline, Error, Result, protocol::Protocol};
use catena_registry::channel;
use http::{HeaderMap, HeaderName, Method, Response, StatusCode, header::RETRY_AFTER};
use tokio::time::sleep;
use tonic::{Code, Status, body::Body};

use super::{
    Call, RepeatableRequest, RequestSender, ResponseDeadline,
    outcome::{channel_error, grpc_code},
};
use crate::upstream::{metrics::Refusal, state::backoff};

/// The longest wait before a retry of a call without a deadline.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// How long a gRPC server asks clients to wait, in milliseconds.
const GRPC_PUSHBACK: HeaderName = HeaderName::from_static("grpc-retry-pushback-ms");

impl<S: RequestSender> Call<'_, S> {
    /// Sends the request, and repeats it while it fails in a way that may be temporary.
    pub(super) async fn with_retries(&self, request: &RepeatableRequest) -> Result<Response<Body>> {
        let service = &self.method.service;
        service.retry_budget.count_call(service.clock.now());
        let mut retries = 0;
        loop {
            let result = self.with_hedge(request).await;
            let Some(wait) = self.retry_wait(request, &result, retries) else {
                return result;
            };
            drop(result);
            sleep(wait).await;
            self.method.counters.count_retry();
            retries += 1;
        }
    }

    /// How long to wait before the next retry. `None` if there is none.
    fn retry_wait(
        &self,
        request: &RepeatableRequest,
        result: &Result<Response<Body>>,
        retries: u32,
    ) -> Option<Duration> {
        let method = request.method();
        if retries == self.method.settings.retries || !is_temporary(S::PROTOCOL, method, result) {
            return None;
        }
        let requested = match result {
            Ok(response) => requested_wait(response.headers())?,
            Err(_) => Duration::ZERO,
        };
        let wait = requested.max(backoff(retries, rand::random()));
        let time_left = Deadline::current().map_or(WAIT_MAX, Deadline::remaining);
        let is_too_late = |deadline: ResponseDeadline| wait >= deadline.remaining();
        if wait >= time_left || request.response_deadline().is_some_and(is_too_late) {
            return None;
        }
        let service = &self.method.service;
        if !service.retry_budget.spend(service.clock.now()) {
            let counters = &self.method.counters;
            counters.count_refusal(Refusal::RetryBudget);
            return None;
        }
        Some(wait)
    }
}

/// Whether the same request may succeed if it is repeated.
fn is_temporary(protocol: Protocol, method: &Method, result: &Result<Response<Body>>) -> bool {
    match result {
        Ok(response) if protocol == Protocol::Grpc && response.status() == StatusCode::OK => {
            grpc_code(response.headers()) == Some(Code::Unavailable)
        }
        Ok(response) => matches!(response.status().as_u16(), 502..=504),
        // The channel has already repeated requests that were certainly not processed, and HTTP
        // requests that change nothing.
        Err(error) => {
            let is_repeated = protocol == Protocol::Http
                && matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
            let is_lost = channel_error(error).is_some_and(|error| {
                matches!(error, channel::Error::Lost { .. }) && !error.is_invalid_response()
            });
            is_lost && !is_repeated
        }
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
    let status = Status::from_header_map(headers);
    let requested = status.and_then(|status| Error::from(status).retry_after());
    Some(requested.unwrap_or_default())
}

/// The time in the header `Retry-After`. A date, which the header may also contain, is ignored.
pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds = number(headers, &RETRY_AFTER)?;
    Some(Duration::from_secs(seconds.into()))
}

fn number(headers: &HeaderMap, name: &HeaderName) -> Option<u32> {
    let text = headers.get(name)?.to_str().ok()?;
    text.trim().parse().ok()
}

#[cfg(test)]
mod tests {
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
        let error = Error::new(503, "BUSY", "busy").with_retry_after(Duration::from_secs(3));
        let response = Status::from(error).into_http::<Body>();
        let found = requested_wait(response.headers());
        assert_eq!(found, Some(Duration::from_secs(3)));
    }
}
