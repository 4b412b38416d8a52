//! [`Recorder`]: keeps the spans and figures of a process until they are exported.

use std::sync::{
    Arc, Mutex, PoisonError,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use super::{
    Figures, LogLine, Origin, Sampling, Tracer, otlp::trace::v1 as otlp, sampler::Sampler,
    series::Series,
};

/// The most spans, and the most log lines, that wait for the exporter, which takes them four times a second.
const WAITING_MAX: usize = 8192;

/// A span that has ended.
#[derive(Clone, Debug)]
pub struct FinishedSpan {
    /// The service that has recorded it.
    pub origin: Arc<Origin>,
    /// The span.
    pub span: otlp::Span,
}

/// The spans and figures of a process. It records nothing until an exporter starts it.
#[derive(Debug)]
pub struct Recorder {
    pub(super) sampler: Sampler,
    pub(super) series: Series,
    pub(super) records_spans: AtomicBool,
    pub(super) counts: AtomicBool,
    pub(super) sends_sw8: AtomicBool,
    pub(super) has_collector: AtomicBool,
    origins: Mutex<Vec<Arc<Origin>>>,
    spans: Waiting<FinishedSpan>,
    logs: Waiting<LogLine>,
}

/// The items that wait for the exporter, and the number of those that had no room.
#[derive(Debug)]
struct Waiting<T>(Mutex<(Vec<T>, u64)>);

impl<T> Waiting<T> {
    fn add(&self, item: T) {
        let (items, dropped) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match items.len() < WAITING_MAX {
            true => items.push(item),
            false => *dropped += 1,
        }
    }

    fn take(&self) -> (Vec<T>, u64) {
        std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Recorder {
    /// A recorder that is off.
    pub fn new(sampling: Sampling) -> Arc<Self> {
        Arc::new(Self {
            sampler: Sampler::new(sampling),
            series: Series::default(),
            records_spans: AtomicBool::default(),
            counts: AtomicBool::default(),
            sends_sw8: AtomicBool::default(),
            has_collector: AtomicBool::default(),
            origins: Mutex::default(),
            spans: Waiting(Mutex::default()),
            logs: Waiting(Mutex::default()),
        })
    }

    /// The tracer of a service.
    pub fn tracer(self: &Arc<Self>, service: &str) -> Tracer {
        let mut origins = self.origins.lock().unwrap_or_else(PoisonError::into_inner);
        let known = origins.iter().find(|origin| origin.service() == service);
        let origin = known.cloned().unwrap_or_else(|| {
            let origin = Origin::new(service);
            origins.push(origin.clone());
            origin
        });
        Tracer::new(origin, Some(self.clone()))
    }

    /// The services that have a tracer.
    pub fn origins(&self) -> Vec<Arc<Origin>> {
        let origins = self.origins.lock().unwrap_or_else(PoisonError::into_inner);
        origins.clone()
    }

    /// Records the spans of sampled traces from now on.
    pub fn start_spans(&self) {
        self.records_spans.store(true, Relaxed);
    }

    /// Records no more spans, and drops those that wait.
    pub fn stop_spans(&self) {
        self.records_spans.store(false, Relaxed);
        self.take_spans();
    }

    /// Counts all requests and calls from now on.
    pub fn start_figures(&self) {
        self.counts.store(true, Relaxed);
    }

    /// Adds SkyWalking's header to the calls and messages of sampled traces from now on.
    pub fn start_sw8(&self) {
        self.sends_sw8.store(true, Relaxed);
    }

    /// Keeps the log lines of recorded spans from now on, and adds the headers of other agents to calls.
    pub fn start_collecting(&self) {
        self.has_collector.store(true, Relaxed);
    }

    pub(super) fn add(&self, span: FinishedSpan) {
        self.spans.add(span);
    }

    pub(crate) fn add_log(&self, line: LogLine) {
        self.logs.add(line);
    }

    /// The spans that have ended since the last call, and the number of those that had no room.
    pub fn take_spans(&self) -> (Vec<FinishedSpan>, u64) {
        self.spans.take()
    }

    /// The log lines since the last call, and the number of those that had no room.
    pub fn take_logs(&self) -> (Vec<LogLine>, u64) {
        self.logs.take()
    }

    /// The figures since the last call. A series can appear several times.
    pub fn take_figures(&self) -> Vec<Figures> {
        self.series.take()
    }
}
