//! [`Operation`]: a call to a database, a cache or another server, with its span and its figures.

use std::time::{Duration, Instant};

use super::{Kind, Span, SpanKind};

/// An operation that is dropped after this time counts as failed: its caller has given up waiting.
/// An earlier drop is rather the caller's own doing.
const ABANDONED_AFTER: Duration = Duration::from_millis(100);

/// A running call. It is counted and its span ends when it is dropped.
#[derive(Debug)]
pub struct Operation<'a> {
    parent: Span,
    span: Option<Span>,
    series: (Kind, &'a str, &'a str),
    started: Instant,
    /// `None` until the operation has a result.
    has_failed: Option<bool>,
}

impl<'a> Operation<'a> {
    /// Begins a call below the current span. `None` if nothing is recorded.
    pub fn start(kind: Kind, peer: &'a str, detail: &'a str) -> Option<Self> {
        let parent = Span::current().filter(|span| span.tracer().is_on())?;
        let span = parent.child(SpanKind::Client);
        if let Some(span) = &span {
            span.set("peer.service", peer.into());
        }
        Some(Self {
            parent,
            span,
            series: (kind, peer, detail),
            started: Instant::now(),
            has_failed: None,
        })
    }

    /// The span, if the trace is sampled.
    pub fn span(&self) -> Option<&Span> {
        self.span.as_ref()
    }

    /// Ends the call. `failure` is the reason of an error that the caller has not caused.
    pub fn finish(self, failure: Option<&str>) {
        self.finish_with(failure, None);
    }

    /// Like [`finish`](Self::finish), with the message of the other side.
    pub fn finish_with(mut self, failure: Option<&str>, cause: Option<&str>) {
        self.has_failed = Some(failure.is_some());
        if let (Some(span), Some(reason)) = (&self.span, failure) {
            span.fail_with(reason, cause);
        }
    }
}

impl Span {
    /// Counts a failure of `service` for a call of the current span that was not sent: the service has
    /// no instance, or has failed or stalled too often.
    #[cold]
    pub fn count_unsent_call(service: &str) {
        let Some(span) = Self::current() else { return };
        span.tracer().count((Kind::Call, service, ""), None, true);

        let kept = || span.kept_call(Instant::now(), None, true);
        if let Some(call) = span.child(SpanKind::Client).or_else(kept) {
            call.set_name(&format!("no call to {service}"));
            call.set("peer.service", service.into());
            call.fail_with(
                "NOT_SENT",
                Some("no instance, or refused by a breaker or limit"),
            );
        }
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        let latency = self.started.elapsed();
        let is_abandoned = self.has_failed.is_none() && latency >= ABANDONED_AFTER;
        let has_failed = self.has_failed.unwrap_or(is_abandoned);
        (self.parent.tracer()).count(self.series, Some(latency), has_failed);
        if let Some(span) = &self.span {
            if is_abandoned {
                span.fail("CANCELLED");
            }
            span.end();
        }
    }
}
