//! [`SreBreaker`]: client-side throttling as in Google's book "Site Reliability Engineering",
//! chapter "Handling Overload". kratos has the same breaker.

use std::time::Duration;

use super::{Counts, RollingCounts};
use crate::settings::BreakerSettings;

/// `Retry-After` for a refused call: the shortest time that the header can express. A longer time
/// would not help, because each call is refused at random.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Refuses a share of the calls that grows with the share of failures.
///
/// As long as at least half of the calls succeed, all of them pass. If fewer succeed, the
/// probability of a refusal is
///
/// ```text
///   (calls - k × successes) / (calls + 1)        k = 1 / (1 - failure ratio) = 2
/// ```
///
/// For example, if 100 calls have been sent in the last 3 seconds and 10 have succeeded, 79 % of
/// the next ones are refused.
///
/// Only calls that were sent count. In the book and in kratos, refused calls count too, so the
/// window contains mostly refusals when a service works again. In a simulation with 100 calls per
/// second, the service then got its full load after 10 to 19 seconds, and here after 2. In return,
/// more calls reach a service that fails: 7 per second instead of less than one.
#[derive(Debug)]
pub(crate) struct SreBreaker {
    /// Calls, and those that succeeded.
    calls: RollingCounts,
    calls_min: u64,
    k: f64,
}

impl SreBreaker {
    pub(super) fn new(settings: &BreakerSettings) -> Self {
        Self {
            calls: RollingCounts::new(settings.window),
            calls_min: settings.calls_min.into(),
            k: 1.0 / (1.0 - settings.failure_ratio),
        }
    }

    pub(super) fn admit(
        &self,
        now: Duration,
        random: impl FnOnce() -> f64,
    ) -> Result<(), Duration> {
        let probability = self.refusal_probability(now);
        match probability > 0.0 && random() < probability {
            true => Err(RETRY_AFTER),
            false => Ok(()),
        }
    }

    pub(super) fn record(&self, has_succeeded: bool, now: Duration) {
        self.calls.add(now, Counts::one(has_succeeded));
    }

    pub(super) fn refusal_probability(&self, now: Duration) -> f64 {
        let Counts { total, part } = self.calls.sum(now);
        if total < self.calls_min {
            return 0.0;
        }
        let (calls, successes) = (total as f64, part as f64);
        ((calls - self.k * successes) / (calls + 1.0)).max(0.0)
    }
}
