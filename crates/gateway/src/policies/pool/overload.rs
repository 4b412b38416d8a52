//! [`OverloadDetector`]: whether a pool gets far more requests than it can serve.
//!
//! Under such a load, most waiting requests would be refused in the end. The pool then refuses them
//! at once. A pool is overloaded if both conditions held in the last period:
//!
//! - More than twice as many requests arrived as finished.
//! - The workers were busy for at least 80 % of the time. Otherwise, the requests come in bursts,
//!   and the queue is needed to keep the workers busy between them.
//!
//! For example, 4 workers that need 20 ms for a request finish 20 requests in 100 ms. The pool is
//! overloaded if more than 40 requests arrive in this time.

use std::time::{Duration, Instant};

/// The shortest period. A period also lasts until as many requests have finished as there are
/// workers, so that it is long enough for slow requests.
const PERIOD_MIN: Duration = Duration::from_millis(100);

/// The share of the time for which the workers of an overloaded pool are busy, at least.
const BUSY_SHARE_MIN: f64 = 0.8;

/// The longest time for which a pool counts as overloaded after the end of a period.
const OVERLOAD_TIME_MAX: Duration = Duration::from_secs(1);

/// Counts the requests of the current period.
pub(super) struct OverloadDetector {
    period_start: Instant,
    arrived: usize,
    finished: usize,
    /// The total time for which the finished requests occupied a worker.
    busy_time: Duration,
    /// Until when the pool counts as overloaded. A period ends only when a request finishes, so without
    /// this limit an idle pool would stay overloaded.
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
        let busy_share = self.busy_time.div_duration_f64(period) / workers as f64;
        let is_overloaded = self.arrived > 2 * self.finished && busy_share >= BUSY_SHARE_MIN;
        *self = Self {
            overloaded_until: is_overloaded.then(|| now + OVERLOAD_TIME_MAX.min(2 * period)),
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
            ("bursts with idle workers in between", (42, 25, 100), false),
        ] {
            let start = Instant::now();
            let mut detector = OverloadDetector::new(start);
            let now = run(&mut detector, start, load);
            assert_eq!(detector.is_overloaded(now), expected, "{name}");
        }
    }

    #[test]
    fn overload_ends_when_the_load_drops_or_stops() {
        let start = Instant::now();
        let mut detector = OverloadDetector::new(start);
        let now = run(&mut detector, start, (30_000, 30_000, 40));
        assert!(detector.is_overloaded(now));
        assert!(!detector.is_overloaded(now + OVERLOAD_TIME_MAX));
        let now = run(&mut detector, now, (20, 20, 40));
        assert!(detector.is_overloaded(now));
        assert!(!detector.is_overloaded(now + 2 * PERIOD_MIN));
        let now = run(&mut detector, now, (20, 20, WORKERS));
        assert!(!detector.is_overloaded(now));
    }
}
