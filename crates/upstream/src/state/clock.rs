//! [`Clock`]: the source of the times that are passed to the state.

use std::time::{Duration, Instant};

/// Measures the time since it was created.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock(Instant);

impl Clock {
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn now(self) -> Duration {
        self.0.elapsed()
    }
}
