//! [`OperationTimer`]: shows the age of an operation that may never end.

use std::{sync::Arc, time::Duration};

use catena_runtime::Clock;
use parking_lot::Mutex;

/// For how long a finished operation counts as recent.
const RECENT: Duration = Duration::from_secs(3);

/// Times one operation after another, for other threads to read. Clones share the measurements.
#[derive(Clone)]
pub struct OperationTimer {
    clock: Arc<dyn Clock>,
    times: Arc<Mutex<Times>>,
}

#[derive(Default)]
struct Times {
    running_since: Option<Duration>,
    slowest: Duration,
    slowest_until: Duration,
}

/// Ends the operation when it is dropped.
struct Running<'a>(&'a OperationTimer);

impl OperationTimer {
    /// A timer without measurements.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            times: Arc::default(),
        }
    }

    /// Begins an operation, which lasts until the result is dropped.
    #[must_use]
    pub fn begin(&self) -> impl Send + '_ {
        self.times.lock().running_since = Some(self.clock.now());
        Running(self)
    }

    /// The age of the running operation; zero if there is none.
    pub fn running(&self) -> Duration {
        let since = self.times.lock().running_since;
        since.map_or(Duration::ZERO, |since| {
            self.clock.now().saturating_sub(since)
        })
    }

    /// The duration of a slow operation that has ended in the last seconds.
    pub fn slowest_recent(&self) -> Duration {
        let times = self.times.lock();
        if self.clock.now() < times.slowest_until {
            times.slowest
        } else {
            Duration::ZERO
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let now = self.0.clock.now();
        let mut times = self.0.times.lock();
        let took = now.saturating_sub(times.running_since.take().unwrap_or(now));
        // A nearly equal duration renews the measurement, so that a steady delay leaves no gap.
        if took >= times.slowest * 3 / 4 || now >= times.slowest_until {
            times.slowest = took;
            times.slowest_until = now + RECENT;
        }
    }
}
