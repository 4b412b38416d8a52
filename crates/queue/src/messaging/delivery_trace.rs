//! [`DeliveryTrace`]: the span and the figures of one attempt to handle a message.

use catena_data::Message;
use catena_middleware::Error;
use catena_telemetry::trace::{Kind, Span, SpanKind, Tracer};
use tokio::time::Instant;

/// Lasts until the transaction of the message has ended.
pub(super) struct DeliveryTrace<'a> {
    pub(super) span: Span,
    message: &'a Message,
    started: Instant,
}

impl<'a> DeliveryTrace<'a> {
    pub(super) fn start(tracer: &Tracer, message: &'a Message) -> Self {
        let span = tracer.accept(message.trace(), SpanKind::Consumer);
        if let Some((publisher, age)) = message.publisher() {
            tracer.count((Kind::Wait, publisher, &message.topic), Some(age), false);
            span.waited("waited in the queue", age);
        }
        Self {
            span,
            message,
            started: Instant::now(),
        }
    }

    pub(super) fn finish(self, failure: Option<&Error>) {
        let (message, latency) = (self.message, Some(self.started.elapsed()));
        let publisher = message.publisher().map_or("", |(service, _)| service);
        let series = (Kind::Consume, publisher, &*message.topic);
        self.span.tracer().count(series, latency, failure.is_some());
        let started = self.started.into_std();
        if let Some(span) = self.span.kept(started, latency, failure.is_some()) {
            message.describe(&span, "process");
            if let Some(error) = failure {
                span.fail_with(error.reason(), error.causes().as_deref());
            }
            span.end();
        }
    }

    /// Ends the attempt for a message that was rolled back because another one has failed.
    pub(super) fn roll_back(self) {
        self.message.describe(&self.span, "process");
        self.span.event("rolled back with its batch", &[]);
        self.span.end();
    }
}
