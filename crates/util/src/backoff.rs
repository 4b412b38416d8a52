//! Exponential backoff without jitter. `catena_client::Backoff` adds full jitter to it.

use std::time::Duration;

/// The pauses of a retry loop. Each is twice as long as the previous pause, up to a limit.
#[derive(Clone, Debug)]
pub struct ExponentialBackoff {
    first: Duration,
    longest: Duration,
    failures: u32,
}

impl ExponentialBackoff {
    /// Creates a backoff whose pauses grow from `first` to `longest`.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self {
            first,
            longest,
            failures: 0,
        }
    }

    /// Records a failure, and returns the pause before the next attempt.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.peek();
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// The pause that [`next_pause`](Self::next_pause) will return.
    pub fn peek(&self) -> Duration {
        exponential_pause(self.first, self.longest, self.failures)
    }

    /// Returns to the first pause, after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

/// Doubles `first` a number of times, up to `longest`. For callers that count their own failures.
pub fn exponential_pause(first: Duration, longest: Duration, doublings: u32) -> Duration {
    // More doublings would overflow the factor. With 31, a millisecond becomes 24 days.
    first.saturating_mul(1 << doublings.min(31)).min(longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn pauses_double_up_to_the_limit_until_a_reset() {
        let mut backoff = ExponentialBackoff::new(SECOND, 5 * SECOND);
        for seconds in [1, 2, 4, 5, 5] {
            assert_eq!(backoff.next_pause(), seconds * SECOND);
        }

        backoff.reset();
        assert_eq!(backoff.next_pause(), SECOND);
    }

    #[test]
    fn many_failures_do_not_overflow() {
        assert_eq!(exponential_pause(Duration::MAX, SECOND, u32::MAX), SECOND);
    }
}
