//! [`Budgets`]: checks the figures of all services against their objectives.
//!
//! Each objective is checked for the service and for each instance, as they measure themselves and
//! as their callers measure them. Only callers see an instance that hangs or cannot be reached.

use std::collections::{BTreeMap, HashMap, VecDeque};

use catena_exporter::{Figures, Kind};

use super::{
    clock::{Clock, LONG, SHORT},
    finding::Finding,
    ledger::{Ledger, Weighting},
    objectives::{Objective, Objectives},
    trend::steady_rise,
};
use crate::alerts::{Alert, AlertKind, ObjectiveStatus, Severity, Signal};
use crate::history::Bucket;

/// The most scopes. Further ones are not checked.
const SCOPES_MAX: usize = 10_000;

const KINDS: [AlertKind; 2] = [AlertKind::Errors, AlertKind::Latency];

/// The forecast of latency keeps one histogram for this many buckets, and cuts a window into this
/// many parts. Latency is noisy, so it needs more parts than a gauge.
const SLICE: i64 = 10;
const PARTS: i64 = 6;

/// The fewest events in each part.
const PART_EVENTS_MIN: f64 = 50.0;

/// A burst explains this much waiting for each millisecond of handling, because messages are also
/// sent, fetched and committed.
const BURST_FACTOR: f64 = 2.0;

/// Whose events are counted. An empty route or instance stands for all.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Scope<T> {
    service: T,
    route: T,
    instance: T,
    is_from_callers: bool,
}

struct Budget {
    objective: Objective,
    /// For each of [`KINDS`].
    ledgers: [Ledger; 2],
    /// Its events are the milliseconds that fast messages have taken. Only for consumers.
    fast_work: Option<Ledger>,
    /// The latencies of the last hour, by the number of their slice. Only for whole services.
    slices: VecDeque<(i64, Figures)>,
}

#[derive(Default)]
pub(super) struct Budgets {
    pub(super) objectives: Objectives,
    scopes: BTreeMap<Scope<String>, Budget>,
}

impl Budgets {
    pub(super) fn new(objectives: Objectives) -> Self {
        let scopes = BTreeMap::new();
        Self { objectives, scopes }
    }

    /// Adds a bucket that has ended.
    pub(super) fn add(&mut self, bucket: &Bucket, clock: Clock) {
        for (scope, sum) in sums(&self.objectives, bucket) {
            let objective = sum.objective;
            let is_whole = scope.instance.is_empty();
            let scope = Scope {
                service: scope.service.to_owned(),
                route: scope.route.to_owned(),
                instance: scope.instance.to_owned(),
                is_from_callers: scope.is_from_callers,
            };
            if self.scopes.len() >= SCOPES_MAX && !self.scopes.contains_key(&scope) {
                continue;
            }

            let budget = self.scopes.entry(scope).or_insert_with(|| Budget {
                objective,
                ledgers: KINDS.map(|_| Ledger::new(bucket.start_ms)),
                fast_work: None,
                slices: VecDeque::new(),
            });
            let (slow, figures) = (budget.count_slow(&sum, bucket), sum.figures);
            let [errors, latency] = &mut budget.ledgers;
            errors.add(bucket.end_ms, figures.count as f64, figures.errors as f64);
            latency.add(bucket.end_ms, figures.latency_count().max(slow), slow);

            let slice = bucket.start_ms / (SLICE * clock.bucket_ms);
            match budget.slices.back_mut() {
                Some((last, sum)) if *last == slice => sum.add(&figures),
                _ if is_whole => budget.slices.push_back((slice, figures)),
                _ => {}
            }
        }
    }

    pub(super) fn trim(&mut self, clock: Clock) {
        let oldest = clock.ago(LONG + SLICE) / (SLICE * clock.bucket_ms);
        self.scopes.retain(|_, budget| {
            budget.slices.retain(|(slice, _)| *slice >= oldest);
            budget.fast_work.take_if(|work| !work.trim(clock));
            let [errors, latency] = &mut budget.ledgers;
            errors.trim(clock) & latency.trim(clock)
        });
    }

    /// The findings of a whole service come before those of its instances.
    pub(super) fn findings(&self, clock: Clock) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (scope, budget) in &self.scopes {
            let finding = |kind, signal, series| {
                Finding::new(clock, kind, (&scope.service, &scope.route), signal, series)
            };
            let weighting = match scope.instance.is_empty() {
                true => Weighting::Events,
                false => Weighting::EventsOrTime,
            };

            for (kind, ledger) in KINDS.into_iter().zip(&budget.ledgers) {
                let target = budget.objective.target(kind);
                let Some(signal) = ledger.signal(clock, target, weighting) else {
                    continue;
                };

                let mut found = finding(kind, signal, ledger.series(clock));
                found.onset_ms = ledger.onset_ms(clock, target);
                if !scope.instance.is_empty() {
                    // The other instances may be well.
                    found.alert.severity = found.alert.severity.min(Some(Severity::Error));
                } else if kind == AlertKind::Errors && ledger.is_mostly_bad(clock) {
                    found.alert.severity = Some(Severity::Critical);
                }
                findings.push(found);
            }

            if let Some((signal, series)) = budget.latency_forecast(clock) {
                findings.push(finding(AlertKind::LatencyForecast, signal, series));
            }
        }
        findings
    }

    /// Whether an alert that fires should go on, although it would not begin now.
    pub(super) fn holds(&self, alert: &Alert, clock: Clock) -> bool {
        let is_own = |it: &Scope<String>| it.service == alert.service && it.route == alert.route;
        let mut budgets = self.scopes.iter().filter(|(scope, _)| is_own(scope));
        budgets.any(|(_, budget)| {
            let (objective, [errors, latency]) = (budget.objective, &budget.ledgers);
            match (alert.kind, alert.signal) {
                (AlertKind::Errors, _) => errors.holds(clock, objective.success),
                (_, Signal::Check) => false,
                (_, Signal::Burn { .. }) => latency.holds(clock, objective.fast),
                (_, Signal::Forecast { limit, .. }) => (budget.levels(clock, 1))
                    .is_some_and(|levels| levels.iter().all(|level| *level >= 0.8 * limit)),
            }
        })
    }

    /// Objectives in the table are listed even without events, so that a wrong name shows.
    pub(super) fn statuses(&self, clock: Clock) -> Vec<ObjectiveStatus> {
        let mut all = BTreeMap::from_iter(self.objectives.named().map(|name| (name, Vec::new())));
        for (scope, budget) in self.scopes.iter().filter(|it| it.0.instance.is_empty()) {
            let known = all.entry((&scope.service, &scope.route)).or_default();
            known.push(&budget.ledgers);
        }

        let mut statuses = Vec::new();
        for ((service, route), ledgers) in all {
            let objective = self.objectives.of(service, route).1;
            for (at, kind) in KINDS.into_iter().enumerate() {
                // The callers can see failures that the service does not report, as when it is dead.
                let target = objective.target(kind);
                let [short, long] = [SHORT, LONG].map(|window| {
                    let counts = ledgers.iter().rev().map(|it| it[at].last(clock, window));
                    let worst =
                        counts.max_by(|a, b| a.burn_rate(target).total_cmp(&b.burn_rate(target)));
                    worst.unwrap_or_default()
                });
                statuses.extend(objective.is_enabled.then(|| ObjectiveStatus {
                    service: service.clone(),
                    route: route.clone(),
                    kind,
                    target,
                    latency_ms: (kind == AlertKind::Latency).then_some(objective.latency_ms),
                    events: long.events as u64,
                    burn_rate_short: short.burn_rate(target),
                    burn_rate_long: long.burn_rate(target),
                }));
            }
        }
        statuses
    }
}

/// The events of a scope in one bucket.
struct Sum {
    objective: Objective,
    figures: Figures,
    /// How long its messages have waited in the queue.
    waits: Figures,
}

/// Adds up the series of a bucket by their scopes.
fn sums<'a>(objectives: &'a Objectives, bucket: &'a Bucket) -> HashMap<Scope<&'a str>, Sum> {
    let mut sums = HashMap::new();
    for (key, figures) in &bucket.series {
        let (service, instance, (route, objective)) = match key.kind {
            Kind::Request | Kind::Consume | Kind::Wait => {
                let objective = objectives.of(&key.service, &key.detail);
                (&key.service, &key.instance, objective)
            }
            Kind::Call => (&key.peer, &key.detail, ("", objectives.of_calls(&key.peer))),
            Kind::Database | Kind::Cache | Kind::Publish => continue,
        };

        let instances = [Some(""), Some(&**instance).filter(|it| !it.is_empty())];
        for instance in instances.into_iter().flatten() {
            let scope = Scope {
                service: &**service,
                route,
                instance,
                is_from_callers: key.kind == Kind::Call,
            };

            if objective.is_enabled {
                let sum = sums.entry(scope).or_insert_with(|| Sum {
                    objective,
                    figures: Figures::default(),
                    waits: Figures::default(),
                });
                match key.kind {
                    Kind::Wait => sum.waits.add(figures),
                    _ => sum.figures.add(figures),
                }
            }
        }
    }
    sums
}

impl Budget {
    /// The slow events of a bucket. A consumer takes messages in order, so a stall holds up many
    /// that are then handled fast. They count as slow, unless a burst explains their waiting time.
    fn count_slow(&mut self, sum: &Sum, bucket: &Bucket) -> f64 {
        let (limit_ms, waits) = (self.objective.latency_ms, &sum.waits);
        let slow = sum.figures.slower_than(limit_ms);
        let Some(wait_ms) = waits.quantile_ms(0.95) else {
            return slow;
        };

        let [slow_ms, all_ms] = [limit_ms, 0.0].map(|it| sum.figures.time_above_ms(it));
        let work = self
            .fast_work
            .get_or_insert_with(|| Ledger::new(bucket.start_ms));
        work.add(bucket.end_ms, all_ms - slow_ms, 0.0);
        let burst_ms = BURST_FACTOR * work.events_since(bucket.start_ms - wait_ms as i64);
        let unexplained = waits.slower_than(limit_ms + burst_ms);

        // A busy consumer always has enough fast work, but its slow messages still hold up others.
        let behind_slow = waits.slower_than(limit_ms) * slow_ms / all_ms.max(limit_ms);
        slow.max(unexplained).max(behind_slow)
    }

    /// The latency at the objective's quantile, in each part of a window.
    fn levels(&self, clock: Clock, slices_per_part: i64) -> Option<Vec<f64>> {
        let current = clock.now_ms / (SLICE * clock.bucket_ms);
        let level = |back: i64| {
            let part = current - (back + 1) * slices_per_part..current - back * slices_per_part;
            let mut sum = Figures::default();
            let slices = self.slices.iter().filter(|it| part.contains(&it.0));
            slices.for_each(|(_, figures)| sum.add(figures));
            (sum.latency_count() >= PART_EVENTS_MIN)
                .then(|| sum.quantile_ms(self.objective.fast))?
        };
        (0..PARTS).rev().map(level).collect()
    }

    /// A signal if the latency is above half of its objective, and reaches it within another window.
    fn latency_forecast(&self, clock: Clock) -> Option<(Signal, Vec<f64>)> {
        let limit = self.objective.latency_ms;
        let (_, last) = self.slices.iter().rev().nth(1)?;
        let last_ms = last.quantile_ms(self.objective.fast);
        last_ms.filter(|it| *it >= limit / 2.0)?;

        [1, 2, 4, 6].into_iter().find_map(|slices_per_part| {
            let levels = self.levels(clock, slices_per_part)?;
            let value = *levels
                .last()
                .filter(|it| (limit / 2.0..limit).contains(it))?;
            let parts_left = (limit - value) / steady_rise(&levels)?;
            let signal = Signal::Forecast {
                value,
                limit,
                seconds_left: parts_left * clock.seconds(slices_per_part * SLICE),
            };
            (parts_left <= PARTS as f64).then_some((signal, levels))
        })
    }
}
