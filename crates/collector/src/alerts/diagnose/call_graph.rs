//! [`CallGraph`]: the figures of the running system as the input of [`rank`](super::rank).
//!
//! A call is a node of its own between two instances, with the figures that the caller has measured.
//! Time that the called instance has not measured was lost on the way to it, or while it hung.
//!
//! ```text
//!   Service(order) ──► Instance(order 1) ──► Call ──► Instance(inventory 2) ──► Call to its database
//!                       Callers(inventory) ───┘
//! ```

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use catena_exporter::{Figures, Kind};

use super::{
    fleet::Fleet,
    rank::{Measure, Node, Role, Sample, normal_range},
};
use crate::history::Bucket;

/// The fewest failed statements, and the least slowdown, that show a fault of a database.
const FAILURES_MIN: f64 = 2.0;
const SLOWDOWN_MIN: f64 = 10.0;

/// What a node stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place<'a> {
    /// The requests and messages of a service.
    Service(&'a str),
    /// All calls to a service.
    Callers(&'a str),
    /// The time in the outbox and the queue: the consumer, and the publisher. It has no callees.
    Waits(&'a str, &'a str),
    /// The requests and messages of an instance: its service and id.
    Instance(&'a str, &'a str),
    /// The operations of an instance on an instance, or on a peer without instances.
    Call {
        to: (&'a str, &'a str),
        from: (&'a str, &'a str),
        kind: Kind,
    },
}

pub(crate) struct CallGraph<'a> {
    /// Sorted.
    pub(crate) places: Vec<Place<'a>>,
    /// For each place. Latencies are in milliseconds.
    pub(crate) nodes: Vec<Node>,
    /// The length of the recent period, and of all normal periods together.
    pub(crate) recent_seconds: f64,
    pub(crate) normal_seconds: f64,
    /// Each name with the names that it calls.
    calls: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> CallGraph<'a> {
    pub(crate) fn new(earlier: &'a [Arc<Bucket>], recent: &'a Bucket, fleet: &Fleet) -> Self {
        let mut periods: Vec<&Bucket> = earlier.iter().map(|it| &**it).collect();
        let normal_seconds = periods.iter().map(|it| it.seconds()).sum();
        periods.push(recent);

        let all = by_place(&periods);
        let node = |(place, figures): (&Place<'_>, &Vec<Figures>)| {
            let mut normal: Vec<Sample> = figures.iter().map(sample).collect();
            // A new instance, such as a canary, may have been faulty from its start. So its baseline begins with that of its service.
            let service = match *place {
                Place::Instance(service, _) => all.get(&Place::Service(service)),
                Place::Call { to, .. } if !to.1.is_empty() => all.get(&Place::Callers(to.0)),
                _ => None,
            };

            let unused = normal[..earlier.len()]
                .iter_mut()
                .take_while(|it| it.count == 0.0);
            for (own, of_service) in unused.zip(service.into_iter().flatten()) {
                *own = Sample {
                    count: 0.0,
                    ..sample(of_service)
                };
            }

            if let Place::Instance(service, id) = *place
                && let Some(member) = fleet.get(service, id)
            {
                for (sample, period) in normal.iter_mut().zip(&periods) {
                    sample.saturation = member.cores(period.start_ms, period.end_ms);
                }
            }

            let recent = normal.pop().into_iter().collect();
            keep_lower_half(&mut normal, |it| &mut it.latency);
            keep_lower_half(&mut normal, |it| &mut it.errors);
            keep_lower_half(&mut normal, |it| &mut it.saturation);

            Node {
                callees: Vec::new(),
                normal,
                recent,
                is_down: fleet.down_since(place.subject().0).is_some(),
                role: match place {
                    Place::Call { .. } => Role::Call,
                    _ => Role::Server,
                },
            }
        };

        let call = |place: &Place<'a>| match place {
            Place::Call { to, from, .. } => Some((from.0, to.0)),
            _ => None,
        };
        let mut graph = Self {
            calls: all.keys().filter_map(call).collect(),
            places: all.keys().copied().collect(),
            nodes: all.iter().map(node).collect(),
            recent_seconds: recent.seconds(),
            normal_seconds,
        };
        graph.connect();
        graph.connect_refusals();
        graph
    }

    fn connect(&mut self) {
        for place in self.places.clone() {
            let edges = match place {
                Place::Instance(service, _) => vec![(Place::Service(service), place)],
                Place::Call { to, from, .. } => vec![
                    (Place::Instance(from.0, from.1), place),
                    (Place::Callers(to.0), place),
                    (place, self.callee(to)),
                ],
                Place::Service(_) | Place::Callers(_) | Place::Waits(..) => continue,
            };

            for (caller, callee) in edges {
                if let (Some(caller), Some(callee)) = (self.find(caller), self.find(callee)) {
                    self.nodes[caller].callees.push(callee);
                }
            }
        }
    }

    /// A breaker or a limit refuses calls because earlier attempts have failed or stalled, so the
    /// cause is that of these attempts. Refused calls have no instance.
    fn connect_refusals(&mut self) {
        for at in 0..self.places.len() {
            let Place::Call {
                to: (service, ""),
                from,
                kind: Kind::Call,
            } = self.places[at]
            else {
                continue;
            };

            let is_attempt = |other: &usize| matches!(self.places[*other], Place::Call { to, from: caller, .. } if caller == from && !to.1.is_empty());
            let is_harmed = |other: &usize| {
                let anomalies =
                    [Measure::Errors, Measure::Latency].map(|it| self.anomaly(*other, it));
                anomalies
                    .iter()
                    .flatten()
                    .any(|(usual, recent)| *recent >= 2.0 * usual)
            };

            // Calls to the same service are neighbours.
            let others =
                (at..self.places.len()).take_while(|it| self.places[*it].subject().0 == service);
            let attempts = Vec::from_iter(others.filter(is_attempt).filter(is_harmed));
            if !attempts.is_empty() && !self.nodes[at].is_down {
                (self.nodes[at].role, self.nodes[at].callees) = (Role::Consequence, attempts);
            }
        }
    }

    /// The figures behind a call. If the spans of a service do not tell its instances apart, those of
    /// the whole service stand in.
    fn callee(&self, (service, id): (&'a str, &'a str)) -> Place<'a> {
        let instance = Place::Instance(service, id);
        match id.is_empty() || self.find(instance).is_some() {
            true => instance,
            false => Place::Service(service),
        }
    }

    /// Whether `from` calls `to`, directly or through other services.
    pub(crate) fn reaches(&self, from: &str, to: &str) -> bool {
        let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
        while let Some(caller) = next.pop() {
            let calls: &BTreeSet<(&str, &str)> = &self.calls;
            let calls = calls.range((caller, "")..).take_while(|it| it.0 == caller);
            next.extend(calls.map(|it| it.1).filter(|it| seen.insert(*it)));
        }
        seen.contains(to)
    }

    /// The nodes of a service's calls to databases that fail or stall.
    pub(crate) fn failing_databases(&self, service: &str) -> Vec<usize> {
        let is_own = |at: &usize| matches!(self.places[*at], Place::Call { from, kind: Kind::Database, .. } if from.0 == service);
        let is_failing = |&at: &usize| {
            let failures = self.rise(at, Measure::Errors) * self.count(at);
            let latency = self.anomaly(at, Measure::Latency);
            failures.round() >= FAILURES_MIN
                || latency
                    .is_some_and(|(usual, recent)| usual > 0.0 && recent >= SLOWDOWN_MIN * usual)
        };
        (0..self.places.len())
            .filter(is_own)
            .filter(is_failing)
            .collect()
    }

    pub(crate) fn find(&self, place: Place<'_>) -> Option<usize> {
        self.places.binary_search_by(|it| it.cmp(&place)).ok()
    }

    /// The usual and the recent value of a node, if the recent one is anomalous.
    pub(crate) fn anomaly(&self, at: usize, measure: Measure) -> Option<(f64, f64)> {
        let (usual, ceiling) = normal_range(&self.nodes[at].normal, measure);
        let recent = self.nodes[at].recent[0].value(measure)?;
        (recent > ceiling).then_some((usual, recent))
    }

    /// How far a node's value has risen.
    pub(crate) fn rise(&self, at: usize, measure: Measure) -> f64 {
        let anomaly = self.anomaly(at, measure);
        anomaly.map_or(0.0, |(usual, recent)| recent - usual)
    }

    /// The extra milliseconds of all recent operations of a node.
    pub(crate) fn lost_ms(&self, at: usize) -> f64 {
        self.rise(at, Measure::Latency) * self.count(at)
    }

    /// The recent operations of a node.
    pub(crate) fn count(&self, at: usize) -> f64 {
        self.nodes[at].recent[0].count
    }

    /// Whether another instance of the same service uses the same database, cache or queue without
    /// this call's trouble. The fault then lies with the caller.
    pub(crate) fn is_callers_fault(&self, at: usize, measure: Measure) -> bool {
        let Place::Call { to, from, kind } = self.places[at] else {
            return false;
        };

        let is_sibling = |other: &usize| {
            matches!(self.places[*other], Place::Call { to: peer, from: caller, .. }
                if peer == to && caller.0 == from.0)
        };

        let is_well = |other: usize| {
            let is_calm = |it| self.rise(other, it) <= self.rise(at, it) / 10.0;
            other != at && self.count(other) >= self.count(at) && is_calm(measure)
        };

        // Calls to the same peer are neighbours.
        let before = (0..at).rev().take_while(is_sibling);
        let after = (at..self.places.len()).take_while(is_sibling);
        kind != Kind::Call && before.chain(after).any(is_well)
    }
}

impl<'a> Place<'a> {
    /// The name and the instance that the figures are about.
    pub(crate) fn subject(self) -> (&'a str, &'a str) {
        match self {
            Self::Service(name) | Self::Callers(name) | Self::Waits(name, _) => (name, ""),
            Self::Instance(service, id) => (service, id),
            Self::Call { to, .. } => to,
        }
    }
}

/// The figures of each place in each period.
fn by_place<'a>(periods: &[&'a Bucket]) -> BTreeMap<Place<'a>, Vec<Figures>> {
    let mut all = BTreeMap::new();
    for (at, period) in periods.iter().enumerate() {
        for (key, figures) in &period.series {
            let (from, kind) = ((&*key.service, &*key.instance), key.kind);
            let call = |id| Place::Call {
                to: (&key.peer, id),
                from,
                kind,
            };

            let places = match kind {
                Kind::Request | Kind::Consume => {
                    vec![Place::Service(from.0), Place::Instance(from.0, from.1)]
                }
                Kind::Call => vec![Place::Callers(&key.peer), call(&key.detail)],
                Kind::Database | Kind::Cache | Kind::Publish => vec![call("")],
                Kind::Wait => vec![Place::Waits(from.0, &key.peer)],
            };

            for place in places {
                let empty = || vec![Figures::default(); periods.len()];
                all.entry(place).or_insert_with(empty)[at].add(figures);
            }
        }
    }
    all
}

fn sample(figures: &Figures) -> Sample {
    let mean = |sum: f64| (figures.count > 0).then(|| sum / figures.count as f64);
    Sample {
        count: figures.count as f64,
        latency: mean(figures.time_above_ms(0.0)),
        errors: mean(figures.errors as f64),
        saturation: None,
    }
}

/// Removes the values above the median, because they can belong to this fault or to an earlier one.
fn keep_lower_half(samples: &mut [Sample], field: fn(&mut Sample) -> &mut Option<f64>) {
    let values = samples.iter_mut().map(field);
    let mut values: Vec<_> = values.filter(|value| value.is_some()).collect();
    values.sort_by(|a, b| a.unwrap_or(0.0).total_cmp(&b.unwrap_or(0.0)));
    let kept = values.len().div_ceil(2);
    values.into_iter().skip(kept).for_each(|it| *it = None);
}
