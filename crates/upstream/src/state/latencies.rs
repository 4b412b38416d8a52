//! [`Latencies`]: the 95th percentile of a method's latency.

use std::{
    sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

/// The number of calls that the percentile covers. The slowest 5 % of them are 12 calls, so a
/// single slow one changes little.
pub(super) const SAMPLES: usize = 256;

/// The percentile is computed again after this many calls, and not after each one, because that
/// takes about a microsecond. It is unknown until the first time.
pub(super) const UPDATE_INTERVAL: usize = 32;

/// The latencies of the last calls, in microseconds.
#[derive(Debug)]
pub(crate) struct Latencies {
    samples: [AtomicU32; SAMPLES],
    /// The number of calls so far.
    recorded: AtomicUsize,
    /// The 95th percentile; 0 if it is unknown.
    percentile: AtomicU32,
}

impl Latencies {
    pub(crate) fn new() -> Self {
        Self {
            samples: [const { AtomicU32::new(0) }; SAMPLES],
            recorded: AtomicUsize::new(0),
            percentile: AtomicU32::new(0),
        }
    }

    /// Adds the latency of a call.
    pub(crate) fn record(&self, latency: Duration) {
        let micros = u32::try_from(latency.as_micros()).unwrap_or(u32::MAX);
        let index = self.recorded.fetch_add(1, Relaxed);
        self.samples[index % SAMPLES].store(micros.max(1), Relaxed);
        let recorded = index.wrapping_add(1);
        if recorded.is_multiple_of(UPDATE_INTERVAL) {
            let known = self.samples.iter().map(|sample| sample.load(Relaxed));
            // Samples that were not recorded yet are 0.
            let mut known: Vec<u32> = known.filter(|sample| *sample > 0).collect();
            let rank = (known.len() * 95).div_ceil(100).saturating_sub(1);
            let (_, percentile, _) = known.select_nth_unstable(rank);
            self.percentile.store(*percentile, Relaxed);
        }
    }

    /// The time within which 95 % of the last calls were answered. `None` until there were enough.
    pub(crate) fn percentile_95(&self) -> Option<Duration> {
        let micros = self.percentile.load(Relaxed);
        (micros > 0).then(|| Duration::from_micros(micros.into()))
    }
}
