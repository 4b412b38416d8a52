//! The balancer's state of one instance. It is kept as long as the instance's address and epoch
//! stay the same.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use super::{ejection::Ejection, peak_ewma::PeakEwma};
use crate::{
    Endpoint, Instance, Scheme,
    balance::{Exclusion, hash},
};

/// The latency assumed for an instance while no latency is known at all.
pub(in crate::balance) const DEFAULT_RTT_SECS: f64 = 1.0;

/// The least latency used in a cost. Smaller values reflect only the clock and the scheduler.
const RTT_MIN_SECS: f64 = 1e-6;

/// The maximum number of running calls whose age is tracked, oldest first. Tracking more calls
/// would hardly change the result.
const WAITING_MAX: usize = 200;

/// The fraction of its share with which a new instance starts.
const SLOW_START_MIN: f64 = 0.1;

/// The weight of one share. Also used if all instances have weight 0.
pub(in crate::balance) const WEIGHT_UNIT: u32 = 100;

/// Identifies an instance within a balancer. Keys are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct InstanceKey(pub(crate) u64);

impl InstanceKey {
    #[cfg(test)]
    pub(crate) fn from_raw(key: u64) -> Self {
        Self(key)
    }
}

/// A snapshot of an instance's state.
#[derive(Clone, Debug)]
pub struct InstanceView {
    /// The instance's key.
    pub key: InstanceKey,
    /// The instance.
    pub instance: Arc<Instance>,
    /// Its endpoint with a supported scheme. `None` if it has none.
    pub endpoint: Option<Arc<Endpoint>>,
    /// The number of running calls.
    pub in_flight: u32,
    /// The average latency. `None` before the first response.
    pub rtt: Option<Duration>,
    /// Whether the instance passes its health checks.
    pub alive: bool,
    /// Whether it is ejected because calls to it failed.
    pub ejected: bool,
}

/// The state of one instance.
#[derive(Debug)]
pub(in crate::balance) struct InstanceState {
    pub(in crate::balance) key: InstanceKey,
    pub(in crate::balance) instance: Arc<Instance>,
    /// The endpoint that calls use. `None` if no scheme is supported.
    pub(in crate::balance) endpoint: Option<Arc<Endpoint>>,
    pub(in crate::balance) exclusion: Option<Exclusion>,
    /// The hash of the instance's id.
    pub(in crate::balance) hash: u64,
    pub(in crate::balance) ewma: PeakEwma,
    pub(in crate::balance) ejection: Ejection,
    pub(in crate::balance) alive: bool,
    pub(in crate::balance) in_flight: u32,
    pub(in crate::balance) picked_at: Duration,
    /// When slow start began. `None` if the instance was running before it was first seen.
    slow_start_since: Option<Duration>,
    /// Calls without a response: their numbers and start times, oldest first, at most
    /// [`WAITING_MAX`].
    waiting: VecDeque<(u64, Duration)>,
}

impl InstanceState {
    pub(in crate::balance) fn new(
        key: InstanceKey,
        instance: Arc<Instance>,
        schemes: &[Scheme],
        now: Duration,
    ) -> Self {
        Self {
            key,
            hash: hash::of(instance.id.as_bytes()),
            endpoint: instance.endpoint(schemes).cloned().map(Arc::new),
            exclusion: Exclusion::of(&instance, schemes),
            instance,
            ewma: PeakEwma::default(),
            ejection: Ejection::new(now),
            alive: true,
            in_flight: 0,
            picked_at: now,
            slow_start_since: None,
            waiting: VecDeque::new(),
        }
    }

    /// Updates the instance. If it starts to take calls, slow start begins.
    pub(in crate::balance) fn update(
        &mut self,
        instance: Arc<Instance>,
        schemes: &[Scheme],
        now: Duration,
    ) {
        if Arc::ptr_eq(&self.instance, &instance) {
            return;
        }
        let fresh = Self::new(self.key, instance, schemes, now);
        if self.exclusion.is_some() && fresh.exclusion.is_none() {
            self.begin_slow_start(now);
        }
        self.hash = fresh.hash;
        self.endpoint = fresh.endpoint;
        self.exclusion = fresh.exclusion;
        self.instance = fresh.instance;
    }

    /// Begins slow start, during which the instance gets less than its share.
    pub(in crate::balance) fn begin_slow_start(&mut self, now: Duration) {
        self.slow_start_since = Some(now);
    }

    /// Whether the instance may be called at all.
    pub(in crate::balance) fn is_callable(&self) -> bool {
        self.exclusion.is_none()
    }

    /// When slow start ends.
    pub(in crate::balance) fn slow_start_end(&self, slow_start: Duration) -> Duration {
        self.slow_start_since
            .map_or(Duration::ZERO, |since| since + slow_start)
    }

    /// The weight. 0 counts as one share, because it matters only if all weights are 0.
    pub(in crate::balance) fn weight(&self) -> u32 {
        match self.instance.weight {
            0 => WEIGHT_UNIT,
            weight => weight,
        }
    }

    /// The fraction of its share of calls that the instance gets now: less than 1 during slow
    /// start.
    pub(in crate::balance) fn slow_start_factor(&self, slow_start: Duration, now: Duration) -> f64 {
        let Some(since) = self.slow_start_since else {
            return 1.0;
        };
        let age = now.saturating_sub(since);
        if age >= slow_start {
            return 1.0;
        }
        (age.as_secs_f64() / slow_start.as_secs_f64()).max(SLOW_START_MIN)
    }

    /// Whether the instance passes its health checks and is not ejected.
    pub(in crate::balance) fn is_healthy(&self) -> bool {
        self.alive && self.ejection.takes_calls()
    }

    /// The cost of one more call: latency times running calls, divided by the weight. `default_rtt`
    /// is the latency to assume if none is known.
    pub(in crate::balance) fn cost(
        &self,
        default_rtt: f64,
        slow_start: Duration,
        now: Duration,
    ) -> f64 {
        let rtt = self.ewma.value().unwrap_or(default_rtt).max(RTT_MIN_SECS);
        let rtt = self.overdue_age(rtt, now).unwrap_or(rtt);
        let share = f64::from(self.weight()) / f64::from(WEIGHT_UNIT);
        rtt * f64::from(self.in_flight + 1) / (share * self.slow_start_factor(slow_start, now))
    }

    /// The mean age of the calls that have been waiting for longer than `rtt`, if they are more
    /// than half of all waiting calls. This detects a hanging instance before any of its calls has
    /// ended.
    fn overdue_age(&self, rtt: f64, now: Duration) -> Option<f64> {
        let mut count = 0usize;
        let mut sum = 0.0;
        for (_, started) in &self.waiting {
            let age = now.saturating_sub(*started).as_secs_f64();
            if age <= rtt {
                break;
            }
            count += 1;
            sum += age;
        }
        (count * 2 > self.waiting.len()).then(|| sum / count as f64)
    }

    /// Whether the latest call has no response yet.
    pub(in crate::balance) fn awaits_last_response(&self) -> bool {
        self.waiting
            .back()
            .is_some_and(|(_, started)| *started == self.picked_at)
    }

    /// Records the start of a call. Returns whether it is the trial after an ejection.
    pub(in crate::balance) fn start_call(&mut self, call: u64, now: Duration) -> bool {
        self.in_flight = self.in_flight.saturating_add(1);
        self.picked_at = now;
        if self.waiting.len() < WAITING_MAX {
            self.waiting.push_back((call, now));
        }
        self.ejection.start_call()
    }

    /// Records that a call no longer waits for a response.
    pub(in crate::balance) fn stop_waiting(&mut self, call: u64) {
        // Calls are numbered in order, so the queue is sorted.
        if let Ok(index) = self.waiting.binary_search_by_key(&call, |(call, _)| *call) {
            self.waiting.remove(index);
        }
    }

    pub(in crate::balance) fn view(&self) -> InstanceView {
        InstanceView {
            key: self.key,
            instance: Arc::clone(&self.instance),
            endpoint: self.endpoint.clone(),
            in_flight: self.in_flight,
            rtt: self.ewma.value().map(Duration::from_secs_f64),
            alive: self.alive,
            ejected: self.ejection.is_ejected(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::balance::tests::instance;

    const SLOW_START: Duration = Duration::from_secs(30);

    fn secs(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    fn state() -> InstanceState {
        InstanceState::new(
            InstanceKey(1),
            Arc::new(instance("a")),
            &[Scheme::Grpc],
            secs(0),
        )
    }

    fn cost(state: &InstanceState, now: Duration) -> f64 {
        state.cost(DEFAULT_RTT_SECS, SLOW_START, now)
    }

    #[test]
    fn cost_is_latency_times_calls_by_weight() {
        let mut state = state();
        assert_eq!(cost(&state, secs(0)), 1.0);
        state
            .ewma
            .record(Duration::from_millis(500), secs(10), secs(0));
        state.start_call(1, secs(0));
        assert_eq!(cost(&state, secs(0)), 1.0);
        let mut lighter = instance("a");
        lighter.weight = 50;
        state.update(Arc::new(lighter), &[Scheme::Grpc], secs(0));
        assert_eq!(cost(&state, secs(0)), 2.0);
    }

    #[test]
    fn slow_start_rises_from_a_tenth() {
        let mut state = state();
        assert_eq!(state.slow_start_factor(SLOW_START, secs(0)), 1.0);
        state.begin_slow_start(secs(100));
        for (now, expected) in [(100, 0.1), (101, 0.1), (115, 0.5), (130, 1.0), (500, 1.0)] {
            assert_eq!(
                state.slow_start_factor(SLOW_START, secs(now)),
                expected,
                "{now}"
            );
        }
        assert_eq!(state.slow_start_factor(Duration::ZERO, secs(100)), 1.0);
    }

    #[test]
    fn overdue_calls_raise_the_cost_when_they_are_most() {
        let mut state = state();
        state.ewma.record(secs(1), secs(10), secs(0));
        state.start_call(1, secs(0));
        state.start_call(2, secs(2));
        state.start_call(3, secs(9));
        assert_eq!(
            cost(&state, secs(10)),
            9.0 * 4.0,
            "two of three calls are overdue, at ages of 10 and 8 s"
        );

        state.stop_waiting(2);
        assert_eq!(
            cost(&state, secs(10)),
            4.0,
            "one of two calls is not more than half"
        );
    }

    #[test]
    fn tracked_calls_are_limited() {
        let mut state = state();
        for call in 0..1000 {
            state.start_call(call, secs(0));
        }
        assert_eq!((state.in_flight, state.waiting.len()), (1000, WAITING_MAX));
        state.stop_waiting(999);
        state.stop_waiting(0);
        assert_eq!(state.waiting.len(), WAITING_MAX - 1);
    }
}
