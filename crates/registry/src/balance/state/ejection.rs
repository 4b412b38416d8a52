//! Outlier ejection: a circuit breaker for each instance.
//!
//! ```text
//!         5 consecutive failures, too many failures in 10 seconds, or no connection
//!   InService ─────────────────────────────────────────────────────▶ Ejected, 1 s × 2ⁿ
//!       ▲                                                               │ time has passed
//!       └──────────────── success ─── Trial: one call at a time ◀───────┘
//!                                       └── failure ──▶ Ejected, twice as long
//! ```
//!
//! During the trial, the next call may start when the response to the previous one has started.
//! Otherwise a stream that stays open for hours would keep the instance out of service.
//!
//! A single failed connection ejects the instance. gRPC's own balancers behave in the same way:
//! they do not use an address until its backoff has passed. Waiting for five consecutive failures
//! would not work here, because an algorithm that considers cost avoids the instance after the
//! first failure and tries it only occasionally.
//!
//! The balancer decides whether an instance may be ejected, because only the balancer knows how
//! many other instances are ejected.

use std::time::Duration;

use catena_util::exponential_pause;

use crate::balance::{Class, EjectionOptions, hash};

/// The number of one-second buckets in the window over which successes are counted.
const WINDOW_BUCKETS: usize = 10;

/// The state of the circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::balance) enum EjectionState {
    /// Takes calls.
    InService,
    /// Takes no calls until this time.
    Ejected { until: Duration },
    /// Takes one call at a time. The first outcome decides what follows. `in_flight` is set while a
    /// call waits for its response.
    Trial { in_flight: bool },
}

/// The circuit breaker of one instance.
#[derive(Clone, Debug)]
pub(in crate::balance) struct Ejection {
    state: EjectionState,
    failures_in_row: u32,
    /// The number of ejections since the last long time in service.
    ejections: u32,
    in_service_since: Duration,
    window: Window,
}

impl Ejection {
    pub(in crate::balance) fn new(now: Duration) -> Self {
        Self {
            state: EjectionState::InService,
            failures_in_row: 0,
            ejections: 0,
            in_service_since: now,
            window: Window::default(),
        }
    }

    pub(in crate::balance) fn state(&self) -> EjectionState {
        self.state
    }

    /// Whether the instance takes a call now.
    pub(in crate::balance) fn takes_calls(&self) -> bool {
        matches!(
            self.state,
            EjectionState::InService | EjectionState::Trial { in_flight: false }
        )
    }

    /// Whether the instance is ejected or on trial.
    pub(in crate::balance) fn is_ejected(&self) -> bool {
        self.state != EjectionState::InService
    }

    /// Starts the trial if the ejection has ended. Returns whether the trial was started.
    pub(in crate::balance) fn expire(&mut self, now: Duration) -> bool {
        let over = matches!(self.state, EjectionState::Ejected { until } if until <= now);
        if over {
            self.state = EjectionState::Trial { in_flight: false };
        }
        over
    }

    /// Records the start of a call. Returns whether it is the trial.
    pub(in crate::balance) fn start_call(&mut self) -> bool {
        let is_trial = self.state == EjectionState::Trial { in_flight: false };
        if is_trial {
            self.state = EjectionState::Trial { in_flight: true };
        }
        is_trial
    }

    /// Records that the response to the trial has started. Returns whether the instance takes the
    /// next call now.
    pub(in crate::balance) fn trial_answered(&mut self) -> bool {
        let was_waiting = self.state == EjectionState::Trial { in_flight: true };
        if was_waiting {
            self.state = EjectionState::Trial { in_flight: false };
        }
        was_waiting
    }

    /// Records the outcome of a call. Returns whether the instance should be ejected.
    pub(in crate::balance) fn record(
        &mut self,
        class: Class,
        is_trial: bool,
        options: &EjectionOptions,
        now: Duration,
    ) -> bool {
        if is_trial && matches!(self.state, EjectionState::Trial { .. }) {
            match class {
                Class::Success => self.readmit(now),
                Class::Failure | Class::Unreachable => return true,
                Class::Canceled => self.state = EjectionState::Trial { in_flight: false },
            }
            return false;
        }

        match class {
            Class::Success => self.failures_in_row = 0,
            Class::Failure | Class::Unreachable => {
                self.failures_in_row = self.failures_in_row.saturating_add(1);
            }
            Class::Canceled => return false,
        }

        let failed = class != Class::Success;
        self.window.record(failed, now);
        let is_failing = class == Class::Unreachable || failed && self.is_failing(options, now);
        self.state == EjectionState::InService && is_failing
    }

    /// Ejects the instance and returns until when. `salt` gives each caller and instance its own
    /// jitter.
    pub(in crate::balance) fn eject(
        &mut self,
        options: &EjectionOptions,
        salt: u64,
        now: Duration,
    ) -> Duration {
        let in_service = now.saturating_sub(self.in_service_since);
        if self.state == EjectionState::InService && in_service > options.max {
            self.ejections = 0;
        }

        let time = exponential_pause(options.base, options.max, self.ejections);
        self.ejections = self.ejections.saturating_add(1);

        let spread = hash::fraction(hash::mix(salt ^ u64::from(self.ejections))) * 2.0 - 1.0;
        let until = now + time.mul_f64((1.0 + options.jitter * spread).max(0.0));
        self.state = EjectionState::Ejected { until };
        self.clear_failures();
        until
    }

    /// Returns the instance to service.
    pub(in crate::balance) fn readmit(&mut self, now: Duration) {
        self.state = EjectionState::InService;
        self.in_service_since = now;
        self.clear_failures();
    }

    /// Earlier failures do not count after the instance has returned.
    fn clear_failures(&mut self) {
        self.failures_in_row = 0;
        self.window = Window::default();
    }

    fn is_failing(&self, options: &EjectionOptions, now: Duration) -> bool {
        if self.failures_in_row >= options.failures_in_row {
            return true;
        }
        let (calls, failures) = self.window.totals(now);
        let successes = f64::from(calls - failures);
        calls >= options.calls_min && successes < options.success_min * f64::from(calls)
    }
}

/// Calls and failures in the last ten seconds.
#[derive(Clone, Debug, Default)]
struct Window {
    buckets: [Bucket; WINDOW_BUCKETS],
}

#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    second: u64,
    calls: u32,
    failures: u32,
}

impl Window {
    fn record(&mut self, failed: bool, now: Duration) {
        let second = now.as_secs();
        // The remainder is less than the number of buckets.
        let bucket = &mut self.buckets[(second % WINDOW_BUCKETS as u64) as usize];
        if bucket.second != second {
            *bucket = Bucket {
                second,
                ..Bucket::default()
            };
        }
        bucket.calls = bucket.calls.saturating_add(1);
        bucket.failures = bucket.failures.saturating_add(u32::from(failed));
    }

    fn totals(&self, now: Duration) -> (u32, u32) {
        let oldest = (now.as_secs() + 1).saturating_sub(WINDOW_BUCKETS as u64);
        self.buckets
            .iter()
            .filter(|bucket| bucket.second >= oldest)
            .fold((0, 0), |(calls, failures), bucket| {
                (
                    calls.saturating_add(bucket.calls),
                    failures.saturating_add(bucket.failures),
                )
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPTIONS: EjectionOptions = EjectionOptions {
        failures_in_row: 5,
        success_min: 0.85,
        calls_min: 20,
        base: Duration::from_secs(1),
        max: Duration::from_secs(60),
        jitter: 0.0,
    };

    fn secs(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    /// Records calls in a row. Returns whether the last one asks for an ejection.
    fn record(ejection: &mut Ejection, failures: &[bool], now: Duration) -> bool {
        failures.iter().fold(false, |_, failed| {
            let class = if *failed {
                Class::Failure
            } else {
                Class::Success
            };
            ejection.record(class, false, &OPTIONS, now)
        })
    }

    #[test]
    fn five_failures_in_a_row_eject() {
        let mut ejection = Ejection::new(secs(0));
        assert!(!record(&mut ejection, &[true; 4], secs(1)));
        assert!(!record(&mut ejection, &[false], secs(1)));
        assert!(!record(&mut ejection, &[true; 4], secs(1)));
        assert!(!ejection.record(Class::Canceled, false, &OPTIONS, secs(1)));
        assert!(record(&mut ejection, &[true], secs(1)));
    }

    #[test]
    fn failed_connection_ejects() {
        let mut ejection = Ejection::new(secs(0));
        record(&mut ejection, &[false; 100], secs(1));
        assert!(ejection.record(Class::Unreachable, false, &OPTIONS, secs(1)));
        let until = ejection.eject(&OPTIONS, 0, secs(1));
        // Other calls that were running fail in the same way and change nothing.
        assert!(!ejection.record(Class::Unreachable, false, &OPTIONS, secs(1)));
        ejection.expire(until);
        ejection.start_call();
        assert!(ejection.record(Class::Unreachable, true, &OPTIONS, until));
    }

    #[test]
    fn low_success_rate_ejects() {
        let mut ejection = Ejection::new(secs(0));
        let mut calls = vec![false; 16];
        calls.extend([true, true, true]);
        assert!(
            !record(&mut ejection, &calls, secs(1)),
            "19 calls are too few"
        );
        assert!(!record(&mut ejection, &[false], secs(2)));
        assert!(
            record(&mut ejection, &[true], secs(3)),
            "17 of 21 succeeded"
        );

        // After the window has passed, the failures no longer count.
        let mut ejection = Ejection::new(secs(0));
        record(&mut ejection, &calls, secs(1));
        assert!(!record(&mut ejection, &[false, true], secs(12)));
    }

    #[test]
    fn ejection_time_doubles_until_a_trial_succeeds() {
        let mut ejection = Ejection::new(secs(0));
        let mut now = secs(100);
        for expected in [1, 2, 4, 8, 16, 32, 60, 60] {
            let until = ejection.eject(&OPTIONS, 0, now);
            assert_eq!(until - now, secs(expected));
            assert!(!ejection.takes_calls());
            assert!(!ejection.expire(until - Duration::from_nanos(1)));
            assert!(ejection.expire(until));
            assert!(ejection.start_call(), "the first call decides");
            assert!(!ejection.takes_calls(), "and is the only one");
            now = until + secs(1);
            assert!(ejection.record(Class::Failure, true, &OPTIONS, now));
        }

        let until = ejection.eject(&OPTIONS, 0, now);
        ejection.expire(until);
        ejection.start_call();
        assert!(!ejection.record(Class::Success, true, &OPTIONS, until));
        assert!(!ejection.is_ejected());
    }

    #[test]
    fn earlier_ejections_count_until_a_long_time_in_service() {
        for (in_service, expected) in [(secs(10), secs(2)), (secs(61), secs(1))] {
            let mut ejection = Ejection::new(secs(0));
            let until = ejection.eject(&OPTIONS, 0, secs(100));
            ejection.expire(until);
            ejection.start_call();
            ejection.record(Class::Success, true, &OPTIONS, until);
            let now = until + in_service;
            assert_eq!(ejection.eject(&OPTIONS, 0, now) - now, expected);
        }
    }

    #[test]
    fn cancelled_trial_is_repeated() {
        let mut ejection = Ejection::new(secs(0));
        let until = ejection.eject(&OPTIONS, 0, secs(1));
        ejection.expire(until);
        assert!(ejection.start_call());
        assert!(!ejection.record(Class::Canceled, true, &OPTIONS, until));
        assert!(ejection.takes_calls() && ejection.start_call());
    }

    #[test]
    fn long_response_does_not_keep_the_instance_out_of_service() {
        let mut ejection = Ejection::new(secs(0));
        let until = ejection.eject(&OPTIONS, 0, secs(1));
        ejection.expire(until);
        assert!(ejection.start_call() && !ejection.takes_calls());
        assert!(ejection.trial_answered() && ejection.takes_calls());
        assert!(ejection.start_call(), "the next call is a trial as well");
        assert!(
            ejection.record(Class::Failure, true, &OPTIONS, until),
            "the first outcome decides, whichever call it is"
        );
    }

    #[test]
    fn earlier_call_does_not_decide_the_trial() {
        let mut ejection = Ejection::new(secs(0));
        let until = ejection.eject(&OPTIONS, 0, secs(1));
        ejection.expire(until);
        ejection.start_call();
        assert!(!ejection.record(Class::Success, false, &OPTIONS, until));
        assert_eq!(ejection.state(), EjectionState::Trial { in_flight: true });
    }

    #[test]
    fn jitter_stays_within_its_fraction() {
        let options = EjectionOptions {
            jitter: 0.5,
            ..OPTIONS
        };
        let ejections: Vec<f64> = (0..1000)
            .map(|salt| {
                let mut ejection = Ejection::new(secs(0));
                ejection
                    .eject(&options, hash::mix(salt), secs(0))
                    .as_secs_f64()
            })
            .collect();
        assert!(ejections.iter().all(|time| (0.5..1.5).contains(time)));

        let mean = ejections.iter().sum::<f64>() / 1000.0;
        assert!((0.95..1.05).contains(&mean), "{mean}");
    }
}
