//! [`Budget`]: limits how many calls are repeated.

use std::time::Duration;

use super::{Counts, RollingCounts};

/// The time over which calls are counted.
const WINDOW: Duration = Duration::from_secs(10);

/// Limits repeated calls to a share of all calls, so that they cannot multiply the load of a
/// service that is failing already.
#[derive(Debug)]
pub(crate) struct Budget {
    /// All calls, and the repeated ones.
    calls: RollingCounts,
    percent: u64,
    /// Repeated calls within the window that are allowed in addition to the percentage.
    reserve: u64,
}

impl Budget {
    /// The budget for retries: 20 % of the calls, and 10 per second.
    pub(crate) fn for_retries() -> Self {
        Self::new(20, 10 * WINDOW.as_secs())
    }

    /// The budget for hedges: 5 % of the calls.
    pub(crate) fn for_hedges() -> Self {
        Self::new(5, 0)
    }

    fn new(percent: u64, reserve: u64) -> Self {
        Self {
            calls: RollingCounts::new(WINDOW),
            percent,
            reserve,
        }
    }

    /// Counts a call that may be repeated.
    pub(crate) fn count_call(&self, now: Duration) {
        self.calls.add(now, Counts::one(false));
    }

    /// Whether a call may be repeated now. If so, counts the repeated call.
    pub(crate) fn spend(&self, now: Duration) -> bool {
        let Counts { total, part } = self.calls.sum(now);
        let is_allowed = (part + 1) * 100 <= total * self.percent + self.reserve * 100;
        if is_allowed {
            self.calls.add(now, Counts { total: 0, part: 1 });
        }
        is_allowed
    }
}
