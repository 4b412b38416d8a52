//! Decides which traces are recorded.
//!
//! The figures of services in other languages come from their spans. So a sampled trace carries its
//! weight, the number of traces that it stands for, in `tracestate`, which their spans repeat.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// How many times [`Sampling::rate_max`] a process follows its callers' decisions. A trace can
/// enter a process several times, and any client can ask for its trace to be sampled.
const FOLLOWED_FACTOR: u32 = 20;

/// The start of the entry in `tracestate` that has the weight.
const WEIGHT_ENTRY: &str = "catena=weight:";

/// The highest weight that is believed, because any client can send the entry.
const WEIGHT_MAX: f64 = 10_000.0;

/// The number of traces that a sampled trace with this `tracestate` stands for.
pub fn sampling_weight(state: &str) -> f64 {
    let mut entries = state.split(',');
    let text = entries.find_map(|entry| entry.trim().strip_prefix(WEIGHT_ENTRY));
    let weight = text.and_then(|text| text.parse::<f64>().ok());
    weight
        .filter(|it| *it >= 1.0)
        .map_or(1.0, |it| it.min(WEIGHT_MAX))
}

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

    /// The `tracestate` of a new trace that is sampled now; `None` if it stands only for itself.
    pub(super) fn state(&self) -> Option<String> {
        let weight = self.roots.overload() / self.settings.ratio;
        (weight > 1.0).then(|| format!("{WEIGHT_ENTRY}{weight:.2}"))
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
    /// The events of the second before.
    previous: AtomicU64,
}

impl RateLimit {
    fn new(max: u32) -> Self {
        Self {
            max: max.into(),
            state: AtomicU64::new(0),
            previous: AtomicU64::new(0),
        }
    }

    fn admits(&self, second: u64) -> bool {
        let events = |state: u64| state & u64::from(u32::MAX);
        if self.state.load(Relaxed) >> 32 < second {
            let old = self.state.fetch_max(second << 32, Relaxed);
            match second.saturating_sub(old >> 32) {
                0 => {}
                1 => self.previous.store(events(old), Relaxed),
                _ => self.previous.store(0, Relaxed),
            }
        }
        events(self.state.fetch_add(1, Relaxed)) < self.max
    }

    /// The events for each admitted event, in the second before; at least 1.
    fn overload(&self) -> f64 {
        (self.previous.load(Relaxed) as f64 / self.max.max(1) as f64).max(1.0)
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
    fn weight_makes_up_for_the_ratio_and_the_limit() {
        let sampler = Sampler::new(Sampling::default());
        let weight_in = |second, events| {
            (0..events).for_each(|_| _ = sampler.roots.admits(second));
            sampling_weight(&format!("a=b, {}", sampler.state().unwrap()))
        };
        let weights = [weight_in(0, 250), weight_in(1, 250), weight_in(3, 1)];
        assert_eq!(weights, [10.0, 25.0, 10.0]);
        for (text, weight) in [("NaN", 1.0), ("-3", 1.0), ("", 1.0), ("inf", WEIGHT_MAX)] {
            assert_eq!(sampling_weight(&format!("{WEIGHT_ENTRY}{text}")), weight);
        }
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
