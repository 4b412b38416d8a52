//! [`Tracer`]: begins the spans of one service.

use std::{
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    time::Duration,
};

use rand::RngExt;

use super::{Kind, Recorder, Span, SpanContext, SpanKind};

/// An instance of a service in this process.
#[derive(Debug)]
pub struct Origin {
    service: String,
    instance: OnceLock<String>,
}

impl Origin {
    pub(super) fn new(service: &str) -> Arc<Self> {
        Arc::new(Self {
            service: service.to_owned(),
            instance: OnceLock::new(),
        })
    }

    /// The name of the service; empty if it is unknown.
    pub fn service(&self) -> &str {
        &self.service
    }

    /// The id of the instance; empty until the service listens.
    pub fn instance(&self) -> &str {
        self.instance.get().map_or("", String::as_str)
    }
}

/// Begins the spans of one service, and counts its operations. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Tracer(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    origin: Arc<Origin>,
    recorder: Option<Arc<Recorder>>,
    is_quiet: bool,
}

/// A tracer without a name that records nothing.
impl Default for Tracer {
    fn default() -> Self {
        Self::off("")
    }
}

impl Tracer {
    pub(super) fn new(origin: Arc<Origin>, recorder: Option<Arc<Recorder>>) -> Self {
        Self(Arc::new(Inner {
            origin,
            recorder,
            is_quiet: false,
        }))
    }

    /// A tracer that records nothing. Its spans only give ids and the service's name to log lines.
    pub fn off(service: &str) -> Self {
        Self::new(Origin::new(service), None)
    }

    /// Like [`off`](Self::off), for a service whose successful requests are not logged either.
    pub fn quiet(service: &str) -> Self {
        Self(Arc::new(Inner {
            origin: Origin::new(service),
            recorder: None,
            is_quiet: true,
        }))
    }

    /// Whether the tracer is [`quiet`](Self::quiet).
    pub fn is_quiet(&self) -> bool {
        self.0.is_quiet
    }

    /// The service and its instance.
    pub fn origin(&self) -> &Arc<Origin> {
        &self.0.origin
    }

    /// Sets the id of the instance, unless it has one.
    pub fn set_instance(&self, id: &str) {
        self.0.origin.instance.get_or_init(|| id.to_owned());
    }

    /// The recorder, if spans are recorded.
    pub(super) fn recorder(&self) -> Option<&Recorder> {
        let recorder = self.0.recorder.as_deref();
        recorder.filter(|recorder| recorder.records_spans.load(Relaxed))
    }

    /// Whether spans are recorded or operations are counted.
    pub fn is_on(&self) -> bool {
        self.recorder().is_some() || self.counter().is_some()
    }

    fn counter(&self) -> Option<&Recorder> {
        let recorder = self.0.recorder.as_deref();
        recorder.filter(|recorder| recorder.counts.load(Relaxed))
    }

    /// Begins the span of a request or a message. Without a parent, it begins a trace.
    pub fn accept(&self, parent: Option<SpanContext>, kind: SpanKind) -> Span {
        let (mut rng, recorder) = (rand::rng(), self.recorder());
        let span = rng.random_range(1..=u64::MAX);
        if let Some(parent) = parent {
            let is_recording =
                parent.is_sampled() && recorder.is_some_and(|it| it.sampler.follows());
            let (parent, context) = (parent.span, SpanContext { span, ..parent });
            return Span::new(self.clone(), context, Some(parent), kind, is_recording);
        }

        let trace = rng.random_range(1..=u128::MAX);
        let decision = recorder.map(|recorder| recorder.sampler.samples(trace));
        // A process that records nothing does not keep the called services from recording.
        let mut context = SpanContext::new(trace, span, decision.unwrap_or(true));
        if let (Some(recorder), Some(true)) = (recorder, decision) {
            context.state = recorder.sampler.state().map(Arc::from);
        }
        Span::new(self.clone(), context, None, kind, decision == Some(true))
    }

    /// A span outside of any trace. Operations in its scope are counted, and have no spans.
    pub fn background(&self) -> Span {
        let context = SpanContext::default();
        Span::new(self.clone(), context, None, SpanKind::Internal, false)
    }

    /// Counts an operation of the series with this kind, peer and detail.
    pub fn count(&self, series: (Kind, &str, &str), latency: Option<Duration>, has_failed: bool) {
        if let Some(recorder) = self.counter() {
            let origin = &self.0.origin;
            recorder.series.count(origin, series, latency, has_failed);
        }
    }
}
