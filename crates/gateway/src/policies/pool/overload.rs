//! [`OverloadDetector`]: whether a pool gets far more requests than it can serve.
//!
//! Under such a load, most waiting requests would be refused in the end. The pool then refuses them
//! at once. A pool is overloaded if both conditions held in the last period:
//!
//! - More than twice as many requests arrived as finished.
//! - The workers were busy for at least half of the time. Otherwise, the requests come in bursts,
//!   which the queue can absorb.
//!
//! For example, 4 workers that need 20 ms for a request finish 20 requests in 100 ms. The pool is
//! overloaded if more than 40 requests arrive in this time.

use std::time::{Duration, Instant};

/// The shortest period. A period also lasts until as many requests have finished as there are
/// workers, so that it is long enough for slow requests.
const PERIOD_MIN: Duration = Duration::from_millis(100);

/// Counts the requests of the current period.
pub(super) struct OverloadDetector {
    period_start: Instant,
    arrived: usize,
    finished: usize,
    /// The total time for which the finished requests occupied a worker.
    busy_time: Duration,
    /// The result of the last period expires, because no period ends while the pool is idle.
    overloaded_until: Option<Instant>,
}

impl OverloadDetector {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            period_start: now,
            arrived: 0,
            finished: 0,
            busy_time: Duration::ZERO,
            overloaded_until: None,
        }
    }

    pub(super) fn is_overloaded(&self, now: Instant) -> bool {
        self.overloaded_until.is_some_and(|until| now < until)
    }

    /// Counts a request, whether it is served or refused.
    pub(super) fn count_arrival(&mut self) {
        self.arrived += 1;
    }

    /// Counts a request that got its worker at `started`, in a pool with this many `workers`.
    pub(super) fn count_finished(&mut self, started: Instant, now: Instant, workers: usize) {
        self.finished += 1;
        self.busy_time += now.saturating_duration_since(started);
        let period = now.saturating_duration_since(self.period_start);
        if period < PERIOD_MIN || self.finished < workers {
            return;
        }
        let busy_workers = self.busy_time.div_duration_f64(period);
        let is_overloaded =
            self.arrived > 2 * self.finished && 2.0 * busy_workers >= workers as f64;
        *self = Self {
            overloaded_until: is_overloaded.then(|| now + 2 * period),
            ..Self::new(now)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORKERS: usize = 4;

    /// Runs ten rounds. In each round, `arrivals` requests arrive, and each worker serves one
    /// request in `work_ms`. Returns the time at the end.
    fn run(
        detector: &mut OverloadDetector,
        mut now: Instant,
        (round_ms, work_ms, arrivals): (u64, u64, usize),
    ) -> Instant {
        for _ in 0..10 {
            now += Duration::from_millis(round_ms);
            (0..arrivals).for_each(|_| detector.count_arrival());
            let started = now - Duration::from_millis(work_ms);
            (0..WORKERS).for_each(|_| detector.count_finished(started, now, WORKERS));
        }
        now
    }

    #[test]
    fn pool_is_overloaded_only_with_many_requests_and_busy_workers() {
        for (name, load, expected) in [
            ("ten times the capacity", (20, 20, 40), true),
            ("the same with slow requests", (1000, 1000, 40), true),
            ("a little more than the capacity", (20, 20, 6), false),
            ("bursts with idle workers in between", (50, 2, 50), false),
        ] {
            let start = Instant::now();
            let mut detector = OverloadDetector::new(start);
            let now = run(&mut detector, start, load);
            assert_eq!(detector.is_overloaded(now), expected, "{name}");
        }
    }

    #[test]
    fn overload_ends_with_less_load_and_without_any() {
        let start = Instant::now();
        let mut detector = OverloadDetector::new(start);
        let now = run(&mut detector, start, (20, 20, 40));
        assert!(detector.is_overloaded(now));
        assert!(!detector.is_overloaded(now + 2 * PERIOD_MIN));
        let now = run(&mut detector, now, (20, 20, WORKERS));
        assert!(!detector.is_overloaded(now));
    }
}
