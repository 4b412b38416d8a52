//! [`Backoff`]: pauses between retries.

use std::time::Duration;

use catena_util::exponential_pause;
use rand::RngExt;

/// Exponential backoff with full jitter: each pause is random between zero and an upper limit,
/// which doubles with each failure.
///
/// Clients that failed at the same time therefore retry at different times, and do not overload a
/// store that has just recovered.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    failures: u32,
}

impl Backoff {
    /// Creates a backoff. The upper limit is `first` after one failure and never exceeds `longest`.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self {
            first,
            longest,
            failures: 0,
        }
    }

    /// Records a failure and returns the pause before the next attempt.
    pub fn pause(&mut self, rng: &mut impl RngExt) -> Duration {
        let span = exponential_pause(self.first, self.longest, self.failures.min(16));
        self.failures = self.failures.saturating_add(1);
        rng.random_range(Duration::ZERO..=span)
    }

    /// Resets the upper limit, after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng, rngs::SmallRng};

    use super::*;

    const FIRST: Duration = Duration::from_millis(50);
    const LONGEST: Duration = Duration::from_secs(2);

    #[test]
    fn span_doubles_up_to_the_longest() {
        let mut rng = SmallRng::seed_from_u64(7);
        let mut backoff = Backoff::new(FIRST, LONGEST);
        for exponent in 0..100 {
            let span = Duration::from_millis(50 << exponent.min(6)).min(LONGEST);
            let pause = backoff.pause(&mut rng);
            assert!(pause <= span, "{exponent}: {pause:?}");
        }
    }

    #[test]
    fn jitter_covers_the_whole_span() {
        let mut rng = SmallRng::seed_from_u64(7);
        let mut backoff = Backoff::new(LONGEST, LONGEST);
        let pauses: Vec<_> = (0..1000).map(|_| backoff.pause(&mut rng)).collect();
        assert!(pauses.iter().any(|pause| *pause < LONGEST / 20));
        assert!(pauses.iter().any(|pause| *pause > LONGEST * 19 / 20));
    }

    #[test]
    fn reset_returns_to_the_first_span() {
        let mut rng = SmallRng::seed_from_u64(7);
        let mut backoff = Backoff::new(FIRST, LONGEST);
        for _ in 0..10 {
            backoff.pause(&mut rng);
        }
        backoff.reset();
        assert!(backoff.pause(&mut rng) <= FIRST);
    }
}
