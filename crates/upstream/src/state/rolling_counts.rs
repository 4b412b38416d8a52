//! [`RollingCounts`]: counts the events of the last seconds.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// The number of periods of a window, and of buckets.
const PERIODS: u64 = 10;

/// The bits of each count in a bucket. So a bucket counts up to a million events; further ones are
/// ignored, which hardly changes the ratio of the two counts.
const COUNT_BITS: u32 = 20;

const COUNT_MAX: u64 = (1 << COUNT_BITS) - 1;

/// The bits for the number of a period in a bucket.
const PERIOD_MASK: u64 = (1 << (64 - 2 * COUNT_BITS)) - 1;

/// The number of all events, and of the `part` that has some property. For example, of all calls
/// and of those that failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) total: u64,
    pub(super) part: u64,
}

impl Counts {
    /// The counts of one event.
    pub(super) fn one(is_part: bool) -> Self {
        Self {
            total: 1,
            part: u64::from(is_part),
        }
    }

    fn plus(self, other: Self) -> Self {
        Self {
            total: self.total + other.total,
            part: self.part + other.part,
        }
    }
}

/// Counts events in a sliding window, which moves by a tenth of its length.
///
/// The window has ten buckets. Period `n` is counted in bucket `n % 10`, which replaces the counts
/// of period `n - 10`. Each bucket is a single atomic:
///
/// ```text
///   bits 63 – 40         39 – 20   19 – 0
///   number of period     total     part
/// ```
#[derive(Debug)]
pub(super) struct RollingCounts {
    period_nanos: u64,
    buckets: [AtomicU64; PERIODS as usize],
}

/// The content of a bucket.
#[derive(Clone, Copy)]
struct Bucket {
    /// The last bits of the period's number.
    period: u64,
    counts: Counts,
}

impl Bucket {
    fn from_bits(bits: u64) -> Self {
        Self {
            period: bits >> (2 * COUNT_BITS),
            counts: Counts {
                total: (bits >> COUNT_BITS) & COUNT_MAX,
                part: bits & COUNT_MAX,
            },
        }
    }

    /// `None` if a count is too large.
    fn into_bits(self) -> Option<u64> {
        let Counts { total, part } = self.counts;
        let fits = total <= COUNT_MAX && part <= COUNT_MAX;
        fits.then_some((self.period << (2 * COUNT_BITS)) | (total << COUNT_BITS) | part)
    }
}

impl RollingCounts {
    pub(super) fn new(window: Duration) -> Self {
        let nanos = u64::try_from(window.as_nanos()).unwrap_or(u64::MAX);
        Self {
            period_nanos: (nanos / PERIODS).max(1),
            buckets: Default::default(),
        }
    }

    pub(super) fn add(&self, now: Duration, counts: Counts) {
        let period = self.period(now);
        let bucket = &self.buckets[(period % PERIODS) as usize];
        let period = period & PERIOD_MASK;
        let mut current = bucket.load(Relaxed);
        loop {
            let found = Bucket::from_bits(current);
            let counts = match found.period == period {
                true => found.counts.plus(counts),
                false => counts,
            };
            let Some(new) = Bucket { period, counts }.into_bits() else {
                return;
            };
            match bucket.compare_exchange_weak(current, new, Relaxed, Relaxed) {
                Ok(_previous) => return,
                Err(changed) => current = changed,
            }
        }
    }

    /// The counts of the current period and the nine before.
    pub(super) fn sum(&self, now: Duration) -> Counts {
        let period = self.period(now);
        let buckets = self.buckets.iter();
        buckets
            .map(|bucket| Bucket::from_bits(bucket.load(Relaxed)))
            .filter(|bucket| (period.wrapping_sub(bucket.period) & PERIOD_MASK) < PERIODS)
            .fold(Counts::default(), |sum, bucket| sum.plus(bucket.counts))
    }

    pub(super) fn clear(&self) {
        for bucket in &self.buckets {
            bucket.store(0, Relaxed);
        }
    }

    fn period(&self, now: Duration) -> u64 {
        u64::try_from(now.as_nanos()).unwrap_or(u64::MAX) / self.period_nanos
    }
}
