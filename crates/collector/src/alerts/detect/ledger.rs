//! [`Ledger`]: the good and bad events of one objective, and its burn rates.
//!
//! The burn rate is the share of bad events, divided by the share that the objective allows. An
//! alert needs a high rate in a long window, which shows that the loss matters, and in a short one,
//! which shows that it goes on (the multiwindow alerts of Google's SRE workbook).

use std::collections::VecDeque;

use super::clock::{Clock, LONG, LONGEST, MEDIUM, SHORT};
use crate::alerts::{
    Signal,
    severity::{FAST_BURN, MOSTLY_FAILING},
};

/// The burn rate, and its long and short window.
const RULES: [(f64, i64, i64); 2] = [(FAST_BURN, LONG, SHORT), (6.0, LONGEST, MEDIUM)];

/// The fewest bad events in the short window, and the fewest buckets that have one. A single
/// failure or a single stall is no trend, however idle the service is.
const BAD_EVENTS_MIN: f64 = 5.0;
const BAD_BUCKETS_MIN: f64 = 3.0;

/// An alert goes on while the last 10 minutes burn this fast.
const HOLD_RATE: f64 = 3.0;

/// The length of a step of a sparkline, in buckets.
const STEP: i64 = 6;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) events: f64,
    bad: f64,
    bad_buckets: f64,
    /// The buckets that have events, and the sum of their shares of bad events.
    buckets: f64,
    bad_shares: f64,
}

/// What has equal weight in a long window.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Weighting {
    Events,
    /// Buckets, if that burns faster. Balancers send little to a bad instance, so its good past would
    /// outweigh its fault for most of the window.
    EventsOrTime,
}

impl Counts {
    fn bad_ratio(self) -> f64 {
        self.bad / self.events.max(1.0)
    }

    pub(super) fn burn_rate(self, target: f64) -> f64 {
        self.bad_ratio() / (1.0 - target)
    }

    fn weighted_burn_rate(self, target: f64, weighting: Weighting) -> f64 {
        let by_time = self.bad_shares / self.buckets.max(1.0) / (1.0 - target);
        match weighting {
            Weighting::Events => self.burn_rate(target),
            Weighting::EventsOrTime => self.burn_rate(target).max(by_time),
        }
    }
}

/// Running totals at the ends of buckets, so that a window is a difference.
#[derive(Debug)]
pub(super) struct Ledger(VecDeque<(i64, Counts)>);

impl Ledger {
    pub(super) fn new(start_ms: i64) -> Self {
        Self([(start_ms, Counts::default())].into())
    }

    pub(super) fn add(&mut self, end_ms: i64, events: f64, bad: f64) {
        let (last_ms, mut totals) = self.0.back().copied().unwrap_or_default();
        totals.events += events;
        totals.bad += bad;
        totals.bad_buckets += f64::from(bad >= 0.5);
        totals.buckets += f64::from(events > 0.0);
        totals.bad_shares += bad / events.max(1.0);
        self.0.push_back((end_ms.max(last_ms), totals));
    }

    /// Thins out old totals, and returns whether any window still has events.
    pub(super) fn trim(&mut self, clock: Clock) -> bool {
        let is_used = self.0.back().is_some_and(|it| it.0 > clock.ago(LONGEST));
        while self.0.get(1).is_some_and(|it| it.0 <= clock.ago(LONGEST)) {
            self.0.pop_front();
        }
        let mut last_period = None;
        self.0.retain(|(end_ms, _)| {
            let period = Some(end_ms / (SHORT * clock.bucket_ms));
            std::mem::replace(&mut last_period, period) != period || *end_ms > clock.ago(LONG)
        });
        is_used
    }

    fn between(&self, start_ms: i64, end_ms: i64) -> Counts {
        let at = |time_ms| self.0[self.0.partition_point(|it| it.0 <= time_ms).max(1) - 1].1;
        let (start, end) = (at(start_ms), at(end_ms));
        Counts {
            events: end.events - start.events,
            bad: end.bad - start.bad,
            bad_buckets: end.bad_buckets - start.bad_buckets,
            buckets: end.buckets - start.buckets,
            bad_shares: end.bad_shares - start.bad_shares,
        }
    }

    /// The events in the periods that end after this time.
    pub(super) fn events_since(&self, start_ms: i64) -> f64 {
        self.between(start_ms, i64::MAX).events
    }

    /// The events in the last buckets.
    pub(super) fn last(&self, clock: Clock, buckets: i64) -> Counts {
        self.between(clock.ago(buckets), i64::MAX)
    }

    /// The figures of the first rule that alerts.
    pub(super) fn signal(&self, clock: Clock, target: f64, weighting: Weighting) -> Option<Signal> {
        if self.last(clock, SHORT).burn_rate(target) < HOLD_RATE {
            return None;
        }

        RULES.into_iter().find_map(|(threshold, long, short)| {
            // The first events of a fresh start would stand for the whole long window.
            let is_covered = self.0[0].0 <= clock.ago(short);
            let rate = self.last(clock, long).weighted_burn_rate(target, weighting);
            let recent = self.last(clock, short);
            let is_trend = recent.bad >= BAD_EVENTS_MIN && recent.bad_buckets >= BAD_BUCKETS_MIN;
            let is_fast = rate.min(recent.burn_rate(target)) >= threshold;
            (is_covered && is_trend && is_fast).then(|| Signal::Burn {
                rate,
                threshold,
                window_seconds: clock.seconds(long),
                bad_ratio: recent.bad_ratio(),
            })
        })
    }

    /// Whether most events of the last few buckets are bad. The short window shows that only minutes later.
    pub(super) fn is_mostly_bad(&self, clock: Clock) -> bool {
        let last = self.last(clock, BAD_BUCKETS_MIN as i64);
        last.bad >= BAD_EVENTS_MIN && last.bad_ratio() >= MOSTLY_FAILING
    }

    /// Whether an alert that fires should go on.
    pub(super) fn holds(&self, clock: Clock, target: f64) -> bool {
        self.last(clock, 2 * SHORT).burn_rate(target) >= HOLD_RATE
    }

    /// The share of bad events in each of the last 30 steps.
    pub(super) fn series(&self, clock: Clock) -> Vec<f64> {
        let step = |back| self.between(clock.ago((back + 1) * STEP), clock.ago(back * STEP));
        (0..30).rev().map(|back| step(back).bad_ratio()).collect()
    }

    /// About when the budget has begun to burn: after the last short window that was good.
    pub(super) fn onset_ms(&self, clock: Clock, target: f64) -> i64 {
        // Stray failures before the fault burn far less than the fault itself.
        let good_rate = HOLD_RATE.max(self.last(clock, SHORT).burn_rate(target) / 5.0);
        let is_good = |back: &i64| {
            let window = self.between(clock.ago(back + SHORT), clock.ago(*back));
            window.burn_rate(target) < good_rate
        };
        clock.ago((0..LONG).find(is_good).unwrap_or(LONG))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_instance_alerts_although_balancers_avoid_it() {
        let mut ledger = Ledger::new(0);
        (1..=300).for_each(|end_ms| ledger.add(end_ms, 100.0, 0.0));
        (301..=360).for_each(|end_ms| ledger.add(end_ms, 5.0, 5.0));
        let clock = Clock {
            now_ms: 360,
            bucket_ms: 1,
        };
        assert!(ledger.signal(clock, 0.99, Weighting::Events).is_none());
        assert!(
            ledger
                .signal(clock, 0.99, Weighting::EventsOrTime)
                .is_some()
        );
    }
}
