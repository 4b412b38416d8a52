//! [`Recorder`]: keeps the spans and figures of a process until they are exported.

use std::sync::{
    Arc, Mutex, PoisonError,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use super::{
    Figures, Origin, Sampling, Tracer, otlp::trace::v1 as otlp, sampler::Sampler, series::Series,
};

/// The most spans that wait for the exporter, which takes them four times a second.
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
    origins: Mutex<Vec<Arc<Origin>>>,
    waiting: Mutex<Vec<FinishedSpan>>,
    dropped: AtomicU64,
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
            origins: Mutex::default(),
            waiting: Mutex::default(),
            dropped: AtomicU64::default(),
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

    pub(super) fn add(&self, span: FinishedSpan) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        match waiting.len() < WAITING_MAX {
            true => waiting.push(span),
            false => drop(self.dropped.fetch_add(1, Relaxed)),
        }
    }

    /// The spans that have ended since the last call, and the number of those that had no room.
    pub fn take_spans(&self) -> (Vec<FinishedSpan>, u64) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        (std::mem::take(&mut *waiting), self.dropped.swap(0, Relaxed))
    }

    /// The figures since the last call. A series can appear several times.
    pub fn take_figures(&self) -> Vec<Figures> {
        self.series.take()
    }
}
