//! [`Failures`]: the backoff of work that fails.

use std::time::{Duration, Instant};

/// The pauses after failures double between these limits.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(300);

/// The failures in a row of one kind of work.
#[derive(Default)]
pub(super) struct Failures {
    count: u32,
    retry_at: Option<Instant>,
}

impl Failures {
    pub(super) fn must_wait(&self) -> bool {
        self.retry_at.is_some_and(|at| Instant::now() < at)
    }

    pub(super) fn add(&mut self) {
        let pause = RETRY_PAUSE_MIN * (1 << self.count.min(10));
        self.retry_at = Some(Instant::now() + pause.min(RETRY_PAUSE_MAX));
        self.count += 1;
    }
}
