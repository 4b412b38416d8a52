//! Compares the state with simple references, over random histories.

use std::{thread, time::Duration};

use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::{
    latencies::{SAMPLES, UPDATE_INTERVAL},
    *,
};
use crate::settings::{BreakerKind, BreakerSettings};

const HISTORIES: u64 = 100;
const STEPS: usize = 1000;

/// Runs a test with several seeds. The last one that is printed is that of a failure.
fn for_histories(run: impl Fn(&mut SmallRng)) {
    for seed in 0..HISTORIES {
        println!("seed {seed}");
        run(&mut SmallRng::seed_from_u64(seed));
    }
}

/// The time until the next event: mostly short, and sometimes longer than the window.
fn pause(window: Duration, rng: &mut SmallRng) -> Duration {
    let longest = if rng.random_bool(0.02) { 1.5 } else { 0.01 };
    window.mul_f64(rng.random_range(0.0..longest))
}

/// Reference for [`RollingCounts`]: remembers each event.
struct Events {
    period: Duration,
    events: Vec<(Duration, Counts)>,
}

impl Events {
    fn new(window: Duration) -> Self {
        Self {
            period: window / 10,
            events: Vec::new(),
        }
    }

    fn add(&mut self, now: Duration, counts: Counts) {
        self.events.push((now, counts));
    }

    fn sum(&mut self, now: Duration) -> Counts {
        let period = |time: Duration| time.as_nanos() / self.period.as_nanos();
        self.events
            .retain(|(time, _)| period(now) - period(*time) < 10);
        let counts = self.events.iter().map(|(_, counts)| counts);
        Counts {
            total: counts.clone().map(|counts| counts.total).sum(),
            part: counts.map(|counts| counts.part).sum(),
        }
    }
}

#[test]
fn counts_cover_the_window() {
    for_histories(|rng| {
        let window = Duration::from_millis(rng.random_range(1..100_000));
        let (counts, mut events) = (RollingCounts::new(window), Events::new(window));
        let mut now = Duration::ZERO;
        for _ in 0..STEPS {
            now += pause(window, rng);
            let added = Counts {
                total: rng.random_range(0..3),
                part: rng.random_range(0..3),
            };
            counts.add(now, added);
            events.add(now, added);
            assert_eq!(counts.sum(now), events.sum(now));
        }
        counts.clear();
        assert_eq!(counts.sum(now), Counts::default());
    });
}

#[test]
fn events_of_all_threads_are_counted() {
    let counts = RollingCounts::new(Duration::from_secs(10));
    thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                for event in 0..10_000 {
                    counts.add(Duration::ZERO, Counts::one(event % 2 == 0));
                }
            });
        }
    });

    let expected = Counts {
        total: 40_000,
        part: 20_000,
    };
    assert_eq!(counts.sum(Duration::ZERO), expected);
}

#[test]
fn sre_breaker_follows_its_formula() {
    let settings = BreakerSettings::default();
    for_histories(|rng| {
        let (breaker, mut calls) = (Breaker::new(&settings), Events::new(settings.window));
        let success_ratio = rng.random();
        let mut now = Duration::ZERO;
        for _ in 0..STEPS {
            now += pause(settings.window, rng);
            let Counts { total, part } = calls.sum(now);
            let (calls_sent, successes) = (total as f64, part as f64);
            let refused = match total < 20 {
                true => 0.0,
                false => f64::max(0.0, (calls_sent - 2.0 * successes) / (calls_sent + 1.0)),
            };
            let is_open = breaker.state(now) == BreakerState::Open;
            assert_eq!(is_open, refused > 0.0);

            let random = rng.random();
            let Ok(permit) = breaker.admit(now, || random) else {
                assert!(random < refused, "{random} {refused}");
                continue;
            };
            assert!(random >= refused, "{random} {refused}");

            let has_succeeded = rng.random_bool(success_ratio);
            breaker.report(permit, Some(has_succeeded), now);
            calls.add(now, Counts::one(has_succeeded));

            // A cancelled call changes nothing.
            breaker.report(permit, None, now);
        }
    });
}

/// Reference for the classic breaker.
struct ClassicModel {
    /// Calls, and those that failed.
    calls: Events,
    failures_in_a_row: u32,
    outages: u64,
    outage: Option<ModelOutage>,
}

struct ModelOutage {
    open_for: u64,
    open_until: Duration,
    running_probes: u32,
    successful_probes: u32,
}

impl ClassicModel {
    fn open(&mut self, seconds: u64, now: Duration) {
        self.outages += 1;
        self.outage = Some(ModelOutage {
            open_for: seconds,
            open_until: now + Duration::from_secs(seconds),
            running_probes: 0,
            successful_probes: 0,
        });
    }

    fn admit(&mut self, now: Duration) -> Option<BreakerPermit> {
        match &mut self.outage {
            None => Some(BreakerPermit::Regular(self.outages)),
            Some(outage) if now < outage.open_until => None,
            Some(outage) if outage.running_probes + outage.successful_probes == 3 => None,
            Some(outage) => {
                outage.running_probes += 1;
                Some(BreakerPermit::Probe(self.outages))
            }
        }
    }

    fn report(&mut self, permit: BreakerPermit, has_succeeded: Option<bool>, now: Duration) {
        match (permit, &mut self.outage, has_succeeded) {
            (BreakerPermit::Regular(number), None, Some(has_succeeded))
                if number == self.outages =>
            {
                self.calls.add(now, Counts::one(!has_succeeded));
                self.failures_in_a_row = match has_succeeded {
                    true => 0,
                    false => self.failures_in_a_row + 1,
                };
                let Counts { total, part } = self.calls.sum(now);
                let are_many = total >= 20 && part * 2 >= total;
                if !has_succeeded && (are_many || self.failures_in_a_row >= 5) {
                    self.open(5, now);
                }
            }
            (BreakerPermit::Probe(number), Some(outage), _) if number == self.outages => {
                outage.running_probes -= 1;
                match has_succeeded {
                    None => {}
                    Some(false) => {
                        let seconds = (outage.open_for * 2).min(60);
                        self.open(seconds, now);
                    }
                    Some(true) if outage.successful_probes == 2 => {
                        self.outage = None;
                        self.calls.events.clear();
                        self.failures_in_a_row = 0;
                    }
                    Some(true) => outage.successful_probes += 1,
                }
            }
            _ => {}
        }
    }
}

#[test]
fn classic_breaker_follows_its_states() {
    let settings = BreakerSettings {
        kind: BreakerKind::Classic,
        window: Duration::from_secs(10),
        ..BreakerSettings::default()
    };

    for_histories(|rng| {
        let breaker = Breaker::new(&settings);
        let mut model = ClassicModel {
            calls: Events::new(settings.window),
            failures_in_a_row: 0,
            outages: 0,
            outage: None,
        };

        let success_ratio = rng.random_range(0.3..1.0);
        let mut running = Vec::new();
        let mut now = Duration::ZERO;
        for _ in 0..STEPS {
            now += pause(settings.window, rng);
            if running.is_empty() || rng.random() {
                let admitted = breaker.admit(now, || unreachable!("it does not depend on chance"));
                assert_eq!(admitted.ok(), model.admit(now));
                running.extend(admitted);
            } else {
                let permit = running.swap_remove(rng.random_range(0..running.len()));
                let is_cancelled = rng.random_bool(0.1);
                let has_succeeded = (!is_cancelled).then(|| rng.random_bool(success_ratio));
                breaker.report(permit, has_succeeded, now);
                model.report(permit, has_succeeded, now);
            }

            let expected = match &model.outage {
                None => BreakerState::Closed,
                Some(outage) if now < outage.open_until => BreakerState::Open,
                Some(_) => BreakerState::HalfOpen,
            };
            assert_eq!(breaker.state(now), expected);
        }
    });
}

#[test]
fn calls_that_began_before_an_outage_do_not_count_after_it() {
    let breaker = Breaker::new(&BreakerSettings {
        kind: BreakerKind::Classic,
        ..BreakerSettings::default()
    });
    let admit = |now| {
        let admitted = breaker.admit(now, || unreachable!("it does not depend on chance"));
        admitted.unwrap()
    };
    let failed = Duration::ZERO;
    let hanging = [(); 5].map(|()| admit(failed));

    for _ in 0..5 {
        breaker.report(admit(failed), Some(false), failed);
    }
    assert_eq!(breaker.state(failed), BreakerState::Open);

    let recovered = Duration::from_secs(5);
    for _ in 0..3 {
        breaker.report(admit(recovered), Some(true), recovered);
    }
    assert_eq!(breaker.state(recovered), BreakerState::Closed);

    let timed_out = Duration::from_secs(10);
    for permit in hanging {
        breaker.report(permit, Some(false), timed_out);
    }
    assert_eq!(breaker.state(timed_out), BreakerState::Closed);
}

#[test]
fn budgets_allow_a_share_of_the_calls() {
    for_histories(|rng| {
        let is_hedge: bool = rng.random();
        let budget = match is_hedge {
            true => Budget::for_hedges(),
            false => Budget::for_retries(),
        };

        let window = Duration::from_secs(10);
        let mut events = Events::new(window);
        let mut now = Duration::ZERO;
        for _ in 0..STEPS {
            now += pause(window, rng);
            if rng.random() {
                budget.count_call(now);
                events.add(now, Counts::one(false));
                continue;
            }

            let Counts { total, part } = events.sum(now);
            let allowed = match is_hedge {
                true => total / 20,
                false => total / 5 + 100,
            };

            let is_allowed = budget.spend(now);
            assert_eq!(is_allowed, part < allowed, "{part} of {total}");
            if is_allowed {
                events.add(now, Counts { total: 0, part: 1 });
            }
        }
    });
}

#[test]
fn percentile_is_that_of_the_last_calls() {
    for_histories(|rng| {
        let latencies = Latencies::new();
        let mut recorded = Vec::new();
        let mut expected = None;
        for _ in 0..STEPS {
            let micros = rng.random_range(1..1_000_000);
            latencies.record(Duration::from_micros(micros));
            recorded.push(micros);
            if recorded.len().is_multiple_of(UPDATE_INTERVAL) {
                let mut last = recorded[recorded.len().saturating_sub(SAMPLES)..].to_vec();
                last.sort_unstable();
                let slower = last.len() * 5 / 100;
                expected = last.iter().rev().nth(slower).copied();
            }

            assert_eq!(
                latencies.percentile_95(),
                expected.map(Duration::from_micros)
            );
        }
    });
}
