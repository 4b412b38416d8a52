//! [`Span`]: one operation of a trace.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use catena_util::{secrets::attributes::without_secrets, shorten};
use rand::RngExt;

use super::{
    FinishedSpan, Recorder, SpanContext, SpanKind, Sw8, Tracer,
    otlp::{
        common::v1::{AnyValue, KeyValue, any_value::Value},
        trace::v1::{self as otlp, span::Event, status::StatusCode},
    },
};

/// The limits of one span. Further attributes and events are counted, and longer texts are cut.
const ATTRIBUTES_MAX: usize = 64;
const EVENTS_MAX: usize = 32;
pub(crate) const TEXT_BYTES_MAX: usize = 2048;

/// A response counts as a stream if it lasts this much longer than its head.
const STREAM_MIN: Duration = Duration::from_millis(100);

/// The value of an attribute.
#[derive(Clone, Copy, Debug)]
pub enum Attribute<'a> {
    /// A text.
    Text(&'a str),
    /// A whole number.
    Integer(i64),
    /// Any other number.
    Real(f64),
    /// True or false.
    Boolean(bool),
}

impl<'a> From<&'a str> for Attribute<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(text)
    }
}

/// An attribute in the form of OTLP.
pub fn attribute(key: &str, value: Attribute<'_>) -> KeyValue {
    let value = Some(match value {
        Attribute::Text(text) => Value::StringValue(shorten(text, TEXT_BYTES_MAX).into_owned()),
        Attribute::Integer(number) => Value::IntValue(number),
        Attribute::Real(number) => Value::DoubleValue(number),
        Attribute::Boolean(value) => Value::BoolValue(value),
    });
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value }),
        ..KeyValue::default()
    }
}

/// An operation of a trace. It ends with [`end`](Self::end), or when its last clone is dropped.
#[derive(Clone, Debug)]
pub struct Span(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    tracer: Tracer,
    context: SpanContext,
    parent: Option<u64>,
    kind: SpanKind,
    /// `None` if the span is not recorded.
    record: Option<Box<Record>>,
    /// Whether a call below this span was recorded, although the trace is not sampled.
    has_kept_call: AtomicBool,
}

#[derive(Debug)]
struct Record {
    started: Instant,
    /// `None` after the end.
    span: Mutex<Option<otlp::Span>>,
}

impl Span {
    /// The attribute of a stream with the microseconds until its head.
    pub const FIRST_BYTE: &str = "catena.first_byte_us";

    /// The attribute that is `false` if a span was recorded only because it has failed or was slow.
    pub const SAMPLED: &str = "catena.sampled";

    pub(super) fn new(
        tracer: Tracer,
        context: SpanContext,
        parent: Option<u64>,
        kind: SpanKind,
        is_recording: bool,
    ) -> Self {
        let mut inner = Inner {
            tracer,
            context,
            parent,
            kind,
            record: None,
            has_kept_call: AtomicBool::new(false),
        };
        if is_recording {
            inner.start_record(Instant::now());
        }
        Self(Arc::new(inner))
    }

    /// The tracer of the span's service.
    pub fn tracer(&self) -> &Tracer {
        &self.0.tracer
    }

    /// The ids of the span.
    pub fn context(&self) -> &SpanContext {
        &self.0.context
    }

    /// The id of the parent span.
    pub fn parent(&self) -> Option<u64> {
        self.0.parent
    }

    /// Whether the span is recorded. If not, its attributes and events are discarded.
    pub fn is_recording(&self) -> bool {
        self.0.record.is_some()
    }

    /// Begins a child span, if this span is recorded. The child has no name yet.
    pub fn child(&self, kind: SpanKind) -> Option<Self> {
        self.0.record.as_ref()?;
        let context = SpanContext {
            span: rand::rng().random_range(1..=u64::MAX),
            ..self.0.context.clone()
        };
        let parent = Some(self.0.context.span);
        Some(Self::new(
            self.0.tracer.clone(),
            context,
            parent,
            kind,
            true,
        ))
    }

    /// The span to describe at the end of a request: this one if it is recorded, or a recorded copy if
    /// the request has failed or was slow.
    pub fn kept(
        &self,
        started: Instant,
        latency: Option<Duration>,
        has_failed: bool,
    ) -> Option<Self> {
        if self.is_recording() {
            return Some(self.clone());
        }

        if !self.0.has_kept_call.load(Relaxed) && !self.keeps(latency, has_failed) {
            return None;
        }
        let Inner {
            context,
            parent,
            kind,
            ..
        } = &*self.0;
        Some(self.record_late(context.clone(), *parent, *kind, started))
    }

    /// The span to describe at the end of a call for which [`child`](Self::child) has returned none, if the
    /// call has failed or was slow. This span is then [kept](Self::kept) too.
    pub fn kept_call(
        &self,
        started: Instant,
        latency: Option<Duration>,
        has_failed: bool,
    ) -> Option<Self> {
        if self.0.context.trace == 0 || !self.keeps(latency, has_failed) {
            return None;
        }
        self.0.has_kept_call.store(true, Relaxed);
        let context = SpanContext {
            span: rand::rng().random_range(1..=u64::MAX),
            ..self.0.context.clone()
        };
        Some(self.record_late(
            context,
            Some(self.0.context.span),
            SpanKind::Client,
            started,
        ))
    }

    fn keeps(&self, latency: Option<Duration>, has_failed: bool) -> bool {
        self.0.tracer.recorder().is_some_and(|recorder| {
            let sampler = &recorder.sampler;
            let is_slow = latency.is_some_and(|latency| latency >= sampler.settings.slow);
            (has_failed || is_slow) && sampler.keeps()
        })
    }

    fn record_late(
        &self,
        context: SpanContext,
        parent: Option<u64>,
        kind: SpanKind,
        started: Instant,
    ) -> Self {
        let mut inner = Inner {
            tracer: self.0.tracer.clone(),
            context,
            parent,
            kind,
            record: None,
            has_kept_call: AtomicBool::new(false),
        };
        inner.start_record(started);

        let span = Self(Arc::new(inner));
        span.set(Self::SAMPLED, Attribute::Boolean(false));
        span
    }

    /// Records the time until the head of the response, if the response has been a stream. Call it at the end.
    pub fn set_first_byte(&self, latency: Duration) {
        if Duration::from_nanos(self.0.elapsed()) >= latency + STREAM_MIN {
            self.set(
                Self::FIRST_BYTE,
                Attribute::Integer(latency.as_micros() as i64),
            );
        }
    }

    /// Sets the name.
    pub fn set_name(&self, name: &str) {
        self.0.change(&mut |span| span.name = name.to_owned());
    }

    /// Sets an attribute.
    pub fn set(&self, key: &str, value: Attribute<'_>) {
        self.0.change(&mut |span| {
            span.attributes.retain(|known| known.key != key);
            match span.attributes.len() < ATTRIBUTES_MAX {
                true => span.attributes.push(attribute(key, value)),
                false => span.dropped_attributes_count += 1,
            }
        });
    }

    /// Records that something has happened now.
    pub fn event(&self, name: &str, attributes: &[(&str, Attribute<'_>)]) {
        self.0.change(&mut |span| {
            if span.events.len() >= EVENTS_MAX {
                span.dropped_events_count = span.dropped_events_count.saturating_add(1);
                return;
            }
            let attributes = attributes.iter();
            span.events.push(Event {
                time_unix_nano: span.start_time_unix_nano + self.0.elapsed(),
                name: name.to_owned(),
                attributes: attributes.map(|(key, it)| attribute(key, *it)).collect(),
                ..Event::default()
            });
        });
    }

    /// Records that the operation has waited for something until now.
    pub fn waited(&self, event: &str, time: Duration) {
        let millis = time.as_micros() as f64 / 1000.0;
        self.event(event, &[("wait_ms", Attribute::Real(millis))]);
    }

    /// Marks the operation as failed. `reason` is a code such as `DB_BUSY`: the text of an error can
    /// contain secrets.
    pub fn fail(&self, reason: &str) {
        self.fail_with(reason, None);
    }

    /// Like [`fail`](Self::fail), with the text that the log has too, such as the message of a database. The
    /// secrets that can be recognised are removed.
    pub fn fail_with(&self, reason: &str, cause: Option<&str>) {
        self.set("error.type", reason.into());
        self.0.change(&mut |span| {
            let message = match cause.map(without_secrets) {
                Some(cause) => format!("{reason}: {}", shorten(&cause, TEXT_BYTES_MAX)),
                None => reason.to_owned(),
            };
            span.status = Some(otlp::Status {
                message,
                code: StatusCode::Error.into(),
            });
        });
    }

    /// Ends the span. Later changes have no effect.
    pub fn end(&self) {
        self.0.end();
    }

    /// The context with which this span is the parent of a span in the service `peer`.
    pub fn as_parent(&self, peer: &str) -> SpanContext {
        self.context_for(peer, self.0.goes_to_skywalking())
    }

    /// The headers of a call to `peer`. The agents of SkyWalking and Zipkin read only their own headers,
    /// which are added if the built-in collector can join their spans with this one.
    pub fn call_headers(&self, peer: &str) -> Vec<(&'static str, String)> {
        if self.collected_by().is_none() {
            return self.as_parent(peer).headers();
        }
        let mut headers = self.context_for(peer, true).headers();
        headers.extend(self.0.context.b3_headers());
        headers
    }

    /// The recorder, if this span goes to the built-in collector.
    pub(crate) fn collected_by(&self) -> Option<&Recorder> {
        self.0.record.as_ref()?;
        let recorder = self.0.tracer.recorder();
        recorder.filter(|recorder| recorder.has_collector.load(Relaxed))
    }

    fn context_for(&self, peer: &str, has_sw8: bool) -> SpanContext {
        let (context, origin, mut sw8) = (&self.0.context, self.0.tracer.origin(), None);
        // Agents ignore a header with an empty part.
        let part = |text: &str| if text.is_empty() { "unknown" } else { text }.to_owned();
        if has_sw8 {
            // Only SkyWalking's server needs the instance, whose id can have an internal address.
            let instance = self.0.goes_to_skywalking().then(|| origin.instance());
            self.0.change(&mut |span| {
                let trace = context.sw8.as_ref().map(|sw8| sw8.trace.clone());
                sw8 = Some(Arc::new(Sw8 {
                    is_sampled: true,
                    trace: trace.unwrap_or_else(|| format!("{:032x}", context.trace)),
                    segment: format!("{:016x}", context.span),
                    span: 0,
                    service: part(origin.service()),
                    instance: part(instance.unwrap_or_default()),
                    endpoint: part(&span.name),
                    address: part(peer),
                }));
            });
        }

        SpanContext {
            sw8,
            ..context.clone()
        }
    }
}

impl Inner {
    fn goes_to_skywalking(&self) -> bool {
        let recorder = self.tracer.recorder();
        recorder.is_some_and(|recorder| recorder.sends_sw8.load(Relaxed))
    }

    fn start_record(&mut self, started: Instant) {
        let start = (SystemTime::now() - started.elapsed()).duration_since(UNIX_EPOCH);
        let (context, parent) = (&self.context, self.parent.map(u64::to_be_bytes));
        let sw8 = context.sw8.iter().filter(|_| self.goes_to_skywalking());
        let sw8 = sw8.map(|sw8| attribute("sw8", Attribute::Text(&sw8.header())));
        let span = otlp::Span {
            trace_id: context.trace.to_be_bytes().to_vec(),
            span_id: context.span.to_be_bytes().to_vec(),
            parent_span_id: parent.map(Vec::from).unwrap_or_default(),
            trace_state: context.state.as_deref().unwrap_or_default().to_owned(),
            flags: context.flags.into(),
            kind: self.kind.into(),
            start_time_unix_nano: start.unwrap_or_default().as_nanos() as u64,
            attributes: sw8.collect(),
            ..otlp::Span::default()
        };

        let span = Mutex::new(Some(span));
        self.record = Some(Box::new(Record { started, span }));
    }

    /// Nanoseconds since the start, by a clock that does not jump.
    fn elapsed(&self) -> u64 {
        let record = self.record.as_ref();
        record.map_or(0, |record| record.started.elapsed().as_nanos() as u64)
    }

    fn change(&self, change: &mut dyn FnMut(&mut otlp::Span)) {
        if let Some(record) = &self.record
            && let Some(span) = &mut *record.span.lock().unwrap_or_else(PoisonError::into_inner)
        {
            change(span);
        }
    }

    fn end(&self) {
        let Some(record) = &self.record else { return };
        let span = (record.span.lock().unwrap_or_else(PoisonError::into_inner)).take();
        if let (Some(mut span), Some(recorder)) = (span, self.tracer.recorder()) {
            span.end_time_unix_nano = span.start_time_unix_nano + self.elapsed();
            let origin = self.tracer.origin().clone();
            recorder.add(FinishedSpan { origin, span });
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.end();
    }
}
