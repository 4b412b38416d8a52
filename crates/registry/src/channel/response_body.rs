//! [`ResponseBody`]: reports the outcome of the call when the response ends.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use catena_http_client::{FailureKind, ReceivedBody};
use http::{HeaderMap, HeaderName, StatusCode};
use hyper::body::{Body, Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Code;

use super::{
    Error, HandlerError, retry_after,
    shared_balancer::{CallGuard, PickedInstance},
    timeout::Protocol,
};
use crate::{
    Endpoint,
    balance::{Class, Outcome},
};

const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// How long gRPC servers ask clients to wait before a retry, in milliseconds.
const GRPC_PUSHBACK: HeaderName = HeaderName::from_static("grpc-retry-pushback-ms");

/// The body of a response. The call is complete when the body ends. Dropping the body earlier
/// cancels the call and resets its stream.
#[derive(Debug)]
pub struct ResponseBody {
    inner: ReceivedBody,
    /// The running call. `None` once it has ended.
    call: Option<Call>,
    endpoint: Option<Arc<Endpoint>>,
}

#[derive(Debug)]
struct Call {
    guard: CallGuard,
    picked: PickedInstance,
    protocol: Protocol,
    /// The outcome according to the response head. `None` if the trailers will contain it.
    head: Option<Outcome>,
    deadline: Option<Instant>,
    /// The timer for the deadline. Most bodies never wait, and need none.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Call {
    /// `UNKNOWN` is the status of an exception in Java, and of a plain error in Go. It counts in figures and
    /// alerts. The balancer ignores it, because the request may be its cause.
    fn count_unknown_status(&mut self, headers: &HeaderMap) {
        if let (Protocol::Grpc, Some(trace)) = (self.protocol, &mut self.guard.trace) {
            trace.has_failed |= grpc_code(headers) == Some(Code::Unknown);
        }
    }
}

impl ResponseBody {
    /// Continues a call whose response has started.
    pub(super) fn start(
        response: http::Response<ReceivedBody>,
        picked: PickedInstance,
        guard: CallGuard,
        protocol: Protocol,
        deadline: Option<Instant>,
    ) -> http::Response<Self> {
        let (parts, inner) = response.into_parts();
        let mut call = Call {
            guard,
            picked,
            protocol,
            head: head_outcome(protocol, parts.status, &parts.headers),
            deadline,
            timer: None,
        };

        call.count_unknown_status(&parts.headers);
        let mut body = Self {
            inner,
            endpoint: Some(call.picked.endpoint.clone()),
            call: Some(call),
        };

        // The caller may never read an empty body, such as that of a gRPC response with trailers
        // only.
        if body.inner.is_end_stream() {
            body.finish();
        }
        http::Response::from_parts(parts, body)
    }

    /// Takes the address of the instance that has answered.
    #[doc(hidden)]
    pub fn take_endpoint(&mut self) -> Option<Arc<Endpoint>> {
        self.endpoint.take()
    }

    /// Takes the call, if it is still running.
    fn end(&mut self) -> Option<Call> {
        self.inner.release_stream();
        self.call.take()
    }

    /// Ends the call with the outcome from the response head, because there are no trailers.
    fn finish(&mut self) {
        if let Some(call) = self.end() {
            // A gRPC response without a status is a failure.
            let outcome = call.head.unwrap_or(Outcome::from(Class::Failure));
            call.guard.done(outcome);
        }
    }

    fn finish_with(&mut self, outcome: Outcome) {
        if let Some(call) = self.end() {
            call.guard.done(outcome);
        }
    }

    /// The deadline, if it has passed.
    fn passed_deadline(&mut self, cx: &mut Context<'_>) -> Option<Instant> {
        let call = self.call.as_mut()?;
        let deadline = call.deadline?;
        let timer = call
            .timer
            .get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        timer.as_mut().poll(cx).is_ready().then_some(deadline)
    }

    /// Whether the deadline has passed. Does not wake the task when it passes.
    fn is_overdue(&self) -> bool {
        let deadline = self.call.as_ref().and_then(|call| call.deadline);
        deadline.is_some_and(|deadline| deadline <= Instant::now())
    }

    fn fail(&mut self, reason: String) -> Error {
        match self.end() {
            Some(call) => {
                call.guard.done(Outcome::from(Class::Failure));
                call.picked.error(FailureKind::Lost, reason)
            }
            None => Error::Lost {
                instance: String::new(),
                address: String::new(),
                reason,
            },
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let polled = Pin::new(&mut self.inner).poll_frame(cx);
        if polled.is_pending()
            && let Some(deadline) = self.passed_deadline(cx)
        {
            if let Some(call) = self.end() {
                call.guard.timed_out(deadline);
            }
            return Poll::Ready(Some(Err(Error::Deadline)));
        }

        match ready!(polled) {
            // The instance has data ready, so the caller reads too slowly. The call ends as
            // cancelled, not as a failure of the instance. The last part is still returned: it can be
            // the instance's own report that the deadline has passed.
            Some(Ok(frame)) if frame.is_data() && !self.is_end_stream() && self.is_overdue() => {
                self.end();
                Poll::Ready(Some(Err(Error::Deadline)))
            }
            Some(Ok(frame)) => {
                let call = self.call.as_mut();
                if let (Some(call), Some(trailers)) = (call, frame.trailers_ref()) {
                    call.count_unknown_status(trailers);
                    let outcome = trailers_outcome(call.protocol, trailers);
                    match outcome {
                        Some(outcome) => self.finish_with(outcome),
                        None => self.finish(),
                    }
                } else if self.inner.is_end_stream() {
                    self.finish();
                }
                Poll::Ready(Some(Ok(frame)))
            }
            Some(Err(error)) => Poll::Ready(Some(Err(self.fail(error)))),
            None => {
                self.finish();
                Poll::Ready(None)
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        // For HTTP the head contains the outcome, even if the body is not read to its end.
        if self.call.as_ref().is_some_and(|call| call.head.is_some()) {
            self.finish();
        }
    }
}

/// Describes the status in the head of a response, if it is a failure of the instance.
pub(super) fn failed_status<B>(protocol: Protocol, head: &http::Response<B>) -> Option<String> {
    if head.status().is_server_error() {
        return Some(format!("the status is {}", head.status()));
    }
    let is_failure = trailers_outcome(protocol, head.headers())?.class == Class::Failure;
    let code = header_number(head.headers(), &GRPC_STATUS).filter(|_| is_failure)?;
    Some(format!("the gRPC status is {code}"))
}

/// The outcome according to the response head. `None` if the trailers will contain it.
fn head_outcome(protocol: Protocol, status: StatusCode, headers: &HeaderMap) -> Option<Outcome> {
    match protocol {
        Protocol::Grpc if status == StatusCode::OK => trailers_outcome(protocol, headers),
        Protocol::Grpc | Protocol::Http => Some(Outcome {
            class: Class::of_http(status.as_u16()),
            retry_after: retry_after(headers),
        }),
    }
}

/// The outcome according to a gRPC status in headers or trailers.
fn trailers_outcome(protocol: Protocol, trailers: &HeaderMap) -> Option<Outcome> {
    if protocol == Protocol::Http {
        return None;
    }
    let code = grpc_code(trailers)?;
    Some(Outcome {
        class: Class::of_grpc(code.into()),
        retry_after: header_number(trailers, &GRPC_PUSHBACK).map(Duration::from_millis),
    })
}

/// The status of a call. All refusals with a code of the application count as `FAILED_PRECONDITION`.
fn grpc_code(trailers: &HeaderMap) -> Option<Code> {
    Some(match header_number(trailers, &GRPC_STATUS)? {
        0 => Code::Ok,
        // Some applications use HTTP's codes.
        500..600 => Code::Unknown,
        17.. => Code::FailedPrecondition,
        code => match HandlerError::of(trailers) {
            Some(HandlerError::Business(500..600) | HandlerError::Plain) => Code::Unknown,
            Some(HandlerError::Business(_)) => Code::FailedPrecondition,
            None => Code::from_i32(code as i32),
        },
    })
}

fn header_number(headers: &HeaderMap, name: &HeaderName) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let pairs = pairs.iter();
        pairs
            .map(|(name, value)| {
                let name = HeaderName::from_static(name);
                (name, http::HeaderValue::from_static(value))
            })
            .collect()
    }

    #[test]
    fn outcome_is_read_from_head_or_trailers() {
        let busy = headers(&[("grpc-status", "14"), ("grpc-retry-pushback-ms", "250")]);
        let outcome = head_outcome(Protocol::Grpc, StatusCode::OK, &busy).unwrap();
        assert_eq!(outcome.class, Class::Failure);
        assert_eq!(outcome.retry_after, Some(Duration::from_millis(250)));
        assert_eq!(
            head_outcome(Protocol::Grpc, StatusCode::OK, &HeaderMap::new()),
            None
        );

        let from_proxy = head_outcome(Protocol::Grpc, StatusCode::BAD_GATEWAY, &HeaderMap::new());
        assert_eq!(from_proxy.unwrap().class, Class::Failure);

        let not_found = headers(&[("grpc-status", "5")]);
        let outcome = trailers_outcome(Protocol::Grpc, &not_found).unwrap();
        assert_eq!(outcome.class, Class::Success);

        let later = headers(&[("retry-after", "3")]);
        let outcome = head_outcome(Protocol::Http, StatusCode::SERVICE_UNAVAILABLE, &later);
        let outcome = outcome.unwrap();
        assert_eq!(outcome.class, Class::Failure);
        assert_eq!(outcome.retry_after, Some(Duration::from_secs(3)));

        // This date has passed.
        let dated = headers(&[("retry-after", "Wed, 21 Oct 2015 07:28:00 GMT")]);
        let outcome = head_outcome(Protocol::Http, StatusCode::OK, &dated).unwrap();
        assert_eq!(
            (outcome.class, outcome.retry_after),
            (Class::Success, Some(Duration::ZERO))
        );
    }
}
