//! When to check which instance, and what the results mean. Pure: the time and the random generator
//! are passed in.

use std::{collections::HashMap, time::Duration};

use rand::{RngExt, rngs::SmallRng};

use crate::balance::InstanceKey;

/// The fraction by which the interval varies, so that callers that started together do not check at
/// the same time forever.
const JITTER: f64 = 0.1;

/// The instances to check.
#[derive(Debug)]
pub(super) struct Schedule {
    interval: Duration,
    failures_max: u32,
    rng: SmallRng,
    targets: HashMap<InstanceKey, Target>,
}

#[derive(Debug)]
struct Target {
    due_at: Duration,
    running: bool,
    failures: u32,
    alive: bool,
}

impl Schedule {
    pub(super) fn new(interval: Duration, failures_max: u32, rng: SmallRng) -> Self {
        Self {
            interval,
            failures_max: failures_max.max(1),
            rng,
            targets: HashMap::new(),
        }
    }

    /// Sets the instances to check, and whether the balancer considers them healthy. New ones are
    /// first checked at a random moment within one interval.
    pub(super) fn set_targets(
        &mut self,
        instances: impl Iterator<Item = (InstanceKey, bool)>,
        now: Duration,
    ) {
        let mut former = std::mem::take(&mut self.targets);
        for (key, alive) in instances {
            let target = former.remove(&key).unwrap_or_else(|| Target {
                due_at: now + self.interval.mul_f64(self.rng.random()),
                running: false,
                failures: 0,
                alive,
            });
            self.targets.insert(key, target);
        }
    }

    /// Returns the instances that are due, the longest overdue first. They are not returned again
    /// until [`record`](Self::record) is called.
    pub(super) fn due(&mut self, now: Duration) -> Vec<InstanceKey> {
        let targets = self.targets.iter();
        let due = targets.filter(|(_, target)| !target.running && target.due_at <= now);
        let mut due: Vec<_> = due.map(|(key, target)| (target.due_at, *key)).collect();
        due.sort_unstable();
        for (_, key) in &due {
            if let Some(target) = self.targets.get_mut(key) {
                target.running = true;
            }
        }
        due.into_iter().map(|(_, key)| key).collect()
    }

    /// Records the result of a check. If the instance's health has changed, returns whether it is
    /// healthy now.
    pub(super) fn record(
        &mut self,
        key: InstanceKey,
        succeeded: bool,
        now: Duration,
    ) -> Option<bool> {
        let target = self.targets.get_mut(&key)?;
        target.running = false;

        let spread = self.rng.random_range(1.0 - JITTER..1.0 + JITTER);
        target.due_at = now + self.interval.mul_f64(spread);
        target.failures = if succeeded {
            0
        } else {
            target.failures.saturating_add(1)
        };

        let alive = if target.alive {
            target.failures < self.failures_max
        } else {
            succeeded
        };
        let changed = alive != target.alive;
        target.alive = alive;
        changed.then_some(alive)
    }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    const INTERVAL: Duration = Duration::from_secs(5);

    fn schedule(count: u64) -> (Schedule, Vec<InstanceKey>) {
        let keys: Vec<InstanceKey> = (0..count).map(InstanceKey::from_raw).collect();
        let mut schedule = Schedule::new(INTERVAL, 2, SmallRng::seed_from_u64(1));
        schedule.set_targets(keys.iter().map(|key| (*key, true)), Duration::ZERO);
        (schedule, keys)
    }

    #[test]
    fn two_failures_make_unhealthy_and_one_success_healthy() {
        let (mut schedule, keys) = schedule(1);
        let mut record = |succeeded| schedule.record(keys[0], succeeded, Duration::ZERO);
        assert_eq!(record(false), None);
        assert_eq!(record(true), None);
        assert_eq!(record(false), None);
        assert_eq!(record(false), Some(false));
        assert_eq!(record(false), None);
        assert_eq!(record(true), Some(true));
        assert_eq!(record(false), None);
    }

    /// A disabled instance is not checked, but the balancer keeps its health.
    #[test]
    fn unhealthy_instance_that_returns_can_recover() {
        let (mut schedule, keys) = schedule(1);
        schedule.record(keys[0], false, Duration::ZERO);
        let changed = schedule.record(keys[0], false, Duration::ZERO);
        assert_eq!(changed, Some(false));
        schedule.set_targets(std::iter::empty(), INTERVAL);
        schedule.set_targets([(keys[0], false)].into_iter(), INTERVAL);
        assert_eq!(schedule.record(keys[0], true, INTERVAL), Some(true));
    }

    #[test]
    fn first_checks_are_spread() {
        let (mut schedule, _) = schedule(100);
        let first = schedule.due(Duration::from_secs(1)).len();
        assert!(first < 40, "{first}");
        let others = schedule.due(INTERVAL).len();
        assert_eq!(first + others, 100, "each instance has one check at a time");
    }

    #[test]
    fn instance_is_checked_once_per_interval() {
        let (mut schedule, keys) = schedule(1);
        let mut checks = 0;
        for tenth in 0..600 {
            let now = Duration::from_millis(100 * tenth);
            for key in schedule.due(now) {
                checks += 1;
                schedule.record(key, true, now);
            }
        }
        assert!((11..=13).contains(&checks), "{checks} in a minute");
        schedule.set_targets(std::iter::empty(), INTERVAL * 100);
        assert!(schedule.due(INTERVAL * 200).is_empty());
        assert_eq!(schedule.record(keys[0], false, INTERVAL), None);
    }
}
