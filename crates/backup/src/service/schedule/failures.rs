//! [`Failures`]: the backoff of work that fails.

use std::time::Duration;

use catena_util::exponential_pause;

/// The pauses after failures double between these limits.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(300);

/// The failures in a row of one kind of work.
#[derive(Default)]
pub(super) struct Failures {
    count: u32,
    /// The uptime from which the next attempt may begin.
    retry_at: Duration,
}

impl Failures {
    pub(super) fn must_wait(&self, uptime: Duration) -> bool {
        uptime < self.retry_at
    }

    pub(super) fn add(&mut self, uptime: Duration) {
        self.retry_at = uptime + exponential_pause(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX, self.count);
        self.count += 1;
    }
}
