//! [`AttemptTrace`]: the span and the figures of one attempt.

use std::time::Duration;

use catena_telemetry::trace::{Attribute, Kind, Span, SpanKind};
use http::{HeaderName, HeaderValue, Method, Uri};
use tokio::time::Instant;

use super::{Call, shared_balancer::PickedInstance, timeout::Protocol};
use crate::balance::Class;

/// The caller enforces the deadline too, and may cancel an attempt this much earlier.
const DEADLINE_TOLERANCE: Duration = Duration::from_millis(10);

/// What is called. A span can be recorded afterwards, when the request is gone.
#[derive(Debug)]
enum Called {
    Http(Method),
    Grpc(Uri),
}

/// An attempt within a traced request.
#[derive(Debug)]
pub(super) struct AttemptTrace {
    /// A span of the call lasts as long as its attempts.
    parent: Span,
    span: Option<Span>,
    called: Called,
    number: usize,
    picked: PickedInstance,
    deadline: Option<Instant>,
    /// The time until the head of the response.
    pub(super) latency: Option<Duration>,
    /// Whether the attempt has failed, although the balancer takes it for a success.
    pub(super) has_failed: bool,
}

impl AttemptTrace {
    /// `None` if nothing is recorded.
    pub(super) fn start(call: &Call, picked: &PickedInstance, protocol: Protocol) -> Option<Self> {
        let parent = Span::current().filter(|span| span.tracer().is_on())?;
        let span = parent.child(SpanKind::Client);
        let id = Attribute::Text(&picked.instance.id);
        parent.event("instance chosen", &[("id", id)]);

        let trace = Self {
            parent,
            span,
            called: match protocol {
                Protocol::Http => Called::Http(call.head().method.clone()),
                Protocol::Grpc => Called::Grpc(call.head().uri.clone()),
            },
            number: call.attempts(),
            picked: picked.clone(),
            deadline: call.deadline,
            latency: None,
            has_failed: false,
        };
        if let Some(span) = &trace.span {
            trace.describe(span);
        }
        Some(trace)
    }

    fn describe(&self, span: &Span) {
        match &self.called {
            Called::Http(method) => {
                span.set_name(method.as_str());
                span.set("http.request.method", method.as_str().into());
            }
            Called::Grpc(uri) => {
                span.set_name(uri.path().trim_start_matches('/'));
                span.set("rpc.system", "grpc".into());
            }
        }

        let PickedInstance {
            instance, endpoint, ..
        } = &self.picked;
        span.set("peer.service", instance.service.as_str().into());
        span.set("catena.instance", Attribute::Text(&instance.id));
        if !instance.version.is_empty() {
            span.set("catena.version", Attribute::Text(&instance.version));
        }
        span.set("server.address", Attribute::Text(&endpoint.address()));
        span.set("catena.attempt", Attribute::Integer(self.number as i64));
    }

    /// The headers that make this attempt the parent of the instance's span.
    pub(super) fn headers(&self) -> Vec<(HeaderName, HeaderValue)> {
        let Some(span) = &self.span else {
            return Vec::new();
        };
        let headers = span.call_headers(self.picked.instance.service.as_str());
        let convert = |(name, text): (_, String)| {
            Some((HeaderName::from_static(name), text.try_into().ok()?))
        };
        headers.into_iter().filter_map(convert).collect()
    }

    pub(super) fn finish(self, class: Class, started: Instant) {
        let is_overdue = |deadline| Instant::now() + DEADLINE_TOLERANCE >= deadline;
        let failure = match class {
            Class::Success => self.has_failed.then_some("CALL_FAILED"),
            Class::Unreachable => Some("UNREACHABLE"),
            _ if self.deadline.is_some_and(is_overdue) => Some("DEADLINE_EXCEEDED"),
            Class::Failure => Some("CALL_FAILED"),
            Class::Canceled => None,
        };

        let instance = &self.picked.instance;
        let series = (Kind::Call, instance.service.as_str(), &*instance.id);
        let latency = self.latency.unwrap_or_else(|| started.elapsed());
        (self.parent.tracer()).count(series, Some(latency), failure.is_some());

        let kept = || {
            let span = self
                .parent
                .kept_call(started.into_std(), Some(latency), failure.is_some());
            span.inspect(|span| {
                self.describe(span);
                // In a sampled trace, the span of the whole call has this name.
                span.set_name(&format!("call {}", instance.service));
            })
        };
        if let Some(span) = self.span.clone().or_else(kept) {
            span.set_first_byte(latency);
            if let Some(reason) = failure {
                span.fail(reason);
            }
        }
    }
}
