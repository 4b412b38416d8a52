//! The trace in the headers of a message.

use std::time::Duration;

use catena_telemetry::trace::{Attribute, Span, SpanContext};

use crate::{Message, now_ms};

/// The name of the queue in the topology.
pub const QUEUE: &str = "queue";

/// The header with the time in milliseconds since 1970 and the publishing service.
const PUBLISHED: &str = "catena-published";

/// The headers that tracing adds.
pub(crate) const HEADERS: [&str; 4] = ["traceparent", "tracestate", "sw8", PUBLISHED];

/// The most bytes in these headers.
pub(crate) const HEADER_BYTES_MAX: usize = 4 << 10;

#[doc(hidden)]
impl Message {
    /// Makes a span the parent of the consumers' spans.
    pub(crate) fn set_trace(&mut self, span: &Span) {
        let mut headers = span.as_parent(QUEUE).headers();
        let service = span.tracer().origin().service();
        headers.push((PUBLISHED, format!("{} {service}", now_ms())));
        for (name, text) in headers {
            self.headers.insert(name.to_owned(), text);
        }
    }

    /// The span that has published the message.
    pub fn trace(&self) -> Option<SpanContext> {
        let header = |name| self.headers.get(name).map(String::as_str);
        let context = header("traceparent").and_then(SpanContext::from_traceparent);
        let context = context.or_else(|| SpanContext::from_b3(header("b3")?));
        let context = SpanContext::with_sw8(context, header("sw8"))?;
        Some(context.with_state(header("tracestate").map(str::as_bytes).into_iter()))
    }

    /// The service that has published the message, and the time since then.
    pub fn publisher(&self) -> Option<(&str, Duration)> {
        let (time, service) = self.headers.get(PUBLISHED)?.split_once(' ')?;
        let age = now_ms().saturating_sub(time.parse().ok()?);
        Some((service, Duration::from_millis(age.max(0).cast_unsigned())))
    }

    /// Names a span that publishes or processes the message.
    pub fn describe(&self, span: &Span, operation: &str) {
        span.set_name(&format!("{} {operation}", self.topic));
        span.set("messaging.system", "catena".into());
        span.set("messaging.operation.name", operation.into());
        span.set("messaging.destination.name", Attribute::Text(&self.topic));
        span.set("messaging.message.id", Attribute::Text(&self.id));
        span.set("messaging.message.key", Attribute::Text(&self.key));
    }
}
