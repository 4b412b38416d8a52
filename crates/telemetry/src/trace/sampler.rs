//! Decides which traces are recorded.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// How many times [`Sampling::rate_max`] a process follows its callers' decisions. A trace can
/// enter a process several times, and any client can ask for its trace to be sampled.
const FOLLOWED_FACTOR: u32 = 20;

/// The settings for sampling.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sampling {
    /// The share of new traces that is sampled, from 0 to 1.
    pub ratio: f64,
    /// The most new traces that are sampled in a second.
    pub rate_max: u32,
    /// A request that takes this long keeps its own span, even if its trace is not sampled.
    pub slow: Duration,
}

impl Default for Sampling {
    fn default() -> Self {
        Self {
            ratio: 0.1,
            rate_max: 100,
            slow: Duration::from_secs(1),
        }
    }
}

#[derive(Debug)]
pub(super) struct Sampler {
    pub(super) settings: Sampling,
    started: Instant,
    roots: RateLimit,
    followed: RateLimit,
    kept: RateLimit,
}

impl Sampler {
    pub(super) fn new(settings: Sampling) -> Self {
        Self {
            settings,
            started: Instant::now(),
            roots: RateLimit::new(settings.rate_max),
            followed: RateLimit::new(settings.rate_max.saturating_mul(FOLLOWED_FACTOR)),
            kept: RateLimit::new(settings.rate_max),
        }
    }

    /// Whether a new trace is sampled. The low bits of its id are random.
    pub(super) fn samples(&self, trace: u128) -> bool {
        let draw = f64::from(trace as u32) / (f64::from(u32::MAX) + 1.0);
        draw < self.settings.ratio && self.roots.admits(self.second())
    }

    /// Whether a trace that the caller has sampled is recorded.
    pub(super) fn follows(&self) -> bool {
        self.followed.admits(self.second())
    }

    /// Whether a failed or slow request keeps its span.
    pub(super) fn keeps(&self) -> bool {
        self.kept.admits(self.second())
    }

    fn second(&self) -> u64 {
        self.started.elapsed().as_secs()
    }
}

/// Admits a number of events in each second.
#[derive(Debug)]
struct RateLimit {
    max: u64,
    /// The second in the high half, and its events in the low half.
    state: AtomicU64,
}

impl RateLimit {
    fn new(max: u32) -> Self {
        Self {
            max: max.into(),
            state: AtomicU64::new(0),
        }
    }

    fn admits(&self, second: u64) -> bool {
        let count = |state: u64| {
            let state = state.max(second << 32);
            (state & u64::from(u32::MAX) < self.max).then_some(state + 1)
        };
        self.state.fetch_update(Relaxed, Relaxed, count).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_second_has_its_own_limit() {
        let limit = RateLimit::new(3);
        let admitted = |second| (0..10).filter(|_| limit.admits(second)).count();
        assert_eq!([0, 0, 1, 0, 7].map(admitted), [3, 0, 3, 0, 3]);
    }

    #[test]
    fn the_ratio_is_the_share_of_sampled_ids() {
        for (ratio, expected) in [(0.0, 0), (0.25, 64), (1.0, 256)] {
            let sampler = Sampler::new(Sampling {
                ratio,
                rate_max: 1000,
                ..Sampling::default()
            });
            let ids = (0..256).map(|id| id << 24 | 0xff_ffff);
            assert_eq!(ids.filter(|id| sampler.samples(*id)).count(), expected);
        }
    }
}
