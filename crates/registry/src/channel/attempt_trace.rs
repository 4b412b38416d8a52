//! [`AttemptTrace`]: the span and the figures of one attempt.

use std::time::Duration;

use catena_telemetry::trace::{Attribute, Kind, Span, SpanKind};
use http::{HeaderName, HeaderValue};
use tokio::time::Instant;

use super::{Call, shared_balancer::PickedInstance, timeout::Protocol};
use crate::balance::Class;

/// The caller enforces the deadline too, and may cancel an attempt this much earlier.
const DEADLINE_TOLERANCE: Duration = Duration::from_millis(10);

/// An attempt within a traced request.
#[derive(Debug)]
pub(super) struct AttemptTrace {
    /// A span of the call lasts as long as its attempts.
    parent: Span,
    span: Option<Span>,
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
        if let Some(span) = &span {
            let (head, instance) = (call.head(), &picked.instance);
            span.set_name(match protocol {
                Protocol::Grpc => head.uri.path().trim_start_matches('/'),
                Protocol::Http => head.method.as_str(),
            });
            match protocol {
                Protocol::Grpc => span.set("rpc.system", "grpc".into()),
                Protocol::Http => span.set("http.request.method", head.method.as_str().into()),
            }

            span.set("peer.service", instance.service.as_str().into());
            span.set("catena.instance", Attribute::Text(&instance.id));
            span.set(
                "server.address",
                Attribute::Text(&picked.endpoint.address()),
            );
            span.set("catena.attempt", Attribute::Integer(call.attempts() as i64));
            parent.event("instance chosen", &[("id", Attribute::Text(&instance.id))]);
        }

        Some(Self {
            parent,
            span,
            picked: picked.clone(),
            deadline: call.deadline,
            latency: None,
            has_failed: false,
        })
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
        if let (Some(span), Some(reason)) = (&self.span, failure) {
            span.fail(reason);
        }
        drop(self.span);
    }
}
