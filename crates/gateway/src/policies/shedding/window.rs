//! [`Window`]: the rate and the duration of the requests in the last ten seconds.

use std::time::Duration;

/// The time that a bucket covers.
const BUCKET: Duration = Duration::from_millis(100);

/// The number of buckets.
const BUCKETS: usize = 100;

const BUCKETS_PER_SEC: u64 = 10;

/// The completed requests, in buckets by time.
pub(super) struct Window([Bucket; BUCKETS]);

#[derive(Clone, Copy, Default)]
struct Bucket {
    /// The time of the bucket divided by [`BUCKET`].
    number: u64,
    requests: u64,
    /// The duration of all requests together.
    micros: u64,
}

/// The number of the bucket for a time.
fn number(now: Duration) -> u64 {
    (now.as_millis() / BUCKET.as_millis()) as u64
}

impl Window {
    pub(super) fn new() -> Self {
        Self([Bucket::default(); BUCKETS])
    }

    /// Records a completed request. `now` is the time since a fixed moment.
    pub(super) fn record(&mut self, now: Duration, took: Duration) {
        let number = number(now);
        let bucket = &mut self.0[number as usize % BUCKETS];
        if bucket.number != number {
            *bucket = Bucket {
                number,
                ..Bucket::default()
            };
        }
        bucket.requests += 1;
        bucket.micros += took.as_micros() as u64;
    }

    /// The number of requests that can be in progress without waiting for each other. `None` if no
    /// request was completed. The current bucket is ignored, because it is not complete.
    pub(super) fn in_flight_max(&self, now: Duration) -> Option<u64> {
        let current = number(now);
        let is_complete = |bucket: &&Bucket| {
            let age = current.saturating_sub(bucket.number);
            bucket.requests > 0 && (1..BUCKETS as u64).contains(&age)
        };
        let complete = || self.0.iter().filter(is_complete);
        let requests = complete().map(|bucket| bucket.requests).max()?;
        // The mean of the fastest bucket, rounded up.
        let millis = complete().map(|bucket| bucket.micros.div_ceil(1000 * bucket.requests));
        let millis = millis.min()?.max(1);
        Some(requests * millis * BUCKETS_PER_SEC / 1000)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use super::*;

    /// The formula, calculated from all requests: their time and duration in milliseconds.
    fn reference(requests: &[(u64, f64)], now: u64) -> Option<u64> {
        let mut buckets: BTreeMap<u64, Vec<f64>> = BTreeMap::new();
        for (at, took) in requests {
            buckets.entry(at / 100).or_default().push(*took);
        }
        let current = now / 100;
        buckets.retain(|bucket, _| *bucket < current && *bucket + 100 > current);
        let most = buckets.values().map(Vec::len).max()?;
        let mean = |durations: &Vec<f64>| durations.iter().sum::<f64>() / durations.len() as f64;
        let fastest = buckets.values().map(mean).fold(f64::MAX, f64::min);
        Some((most as f64 * fastest.ceil().max(1.0) * 10.0 / 1000.0).floor() as u64)
    }

    #[test]
    fn the_limit_is_that_of_the_formula() {
        for seed in 0..20 {
            let mut rng = SmallRng::seed_from_u64(seed);
            let (mut window, mut requests, mut now) = (Window::new(), Vec::new(), 0);
            for step in 0..200 {
                // Sometimes there is no request for a while.
                now += match rng.random_range(0..100) {
                    0 => rng.random_range(0..15_000),
                    _ => rng.random_range(0..50),
                };

                for _ in 0..rng.random_range(0..20) {
                    // Multiples of a quarter are exact in both calculations.
                    let took: u32 = rng.random_range(0..4000);
                    requests.push((now, f64::from(took) / 4.0));
                    let took = Duration::from_micros(u64::from(took) * 250);
                    window.record(Duration::from_millis(now), took);
                }

                let found = window.in_flight_max(Duration::from_millis(now));
                assert_eq!(found, reference(&requests, now), "seed {seed}, step {step}");
            }
        }
    }
}
