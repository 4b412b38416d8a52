//! [`Diagnosis`]: turns the ranking of a call graph into causes with evidence.

use std::collections::BTreeMap;

use catena_config::SHARED;
use catena_data::QUEUE;
use catena_exporter::Kind;

use super::{
    call_graph::{CallGraph, Place},
    fleet::Fleet,
    rank::{Measure, rank},
};
use crate::alerts::{
    AlertKind, Cause, CauseKind, Evidence, Signal,
    detect::clock::{Clock, SHORT},
    detect::finding::{Finding, OUTBOX, STORE},
};

const CAUSES_MAX: usize = 3;

/// The share of a service's score from which one instance is named.
const INSTANCE_SHARE: f64 = 0.7;

/// The score of whoever should take the waiting messages. It is low, so that a burning
/// objective of another service weighs more.
const BACKLOG_SCORE: f64 = 0.4;

/// The score of a consumer whose messages wait, if nothing measured has stalled for a larger share
/// of the time. A process that is paused measures almost nothing.
const PAUSED_SCORE: f64 = 0.15;

/// A lost member comes before the services of its incident, which have probably run on its machine.
/// So it scores this much for each alert of the incident.
const MEMBER_SCORE: f64 = 2.0;

/// A failing database comes before the service that is not ready without it.
const DATABASE_SCORE: f64 = 2.0;

/// A change just before a fault scores this much, relative to the service that it has changed. A
/// new version or document comes before the service, and a mere restart after it.
const CHANGE_WEIGHT: f64 = 1.1;
const RESTART_WEIGHT: f64 = 0.4;

/// The last publication of a configuration document.
#[derive(Clone, Debug)]
pub(crate) struct Publication {
    /// The service that follows it, or [`SHARED`].
    pub(crate) service: String,
    pub(crate) document: String,
    pub(crate) at_ms: i64,
}

pub(crate) struct Diagnosis<'a> {
    pub(crate) graph: CallGraph<'a>,
    pub(crate) fleet: &'a Fleet,
    pub(crate) publications: &'a [Publication],
    pub(crate) clock: Clock,
}

/// The blame of one name in one ranking.
#[derive(Default)]
struct Blame<'a> {
    /// As it measures itself, and as its callers measure it.
    views: [f64; 2],
    instances: BTreeMap<&'a str, f64>,
    /// The nodes and their scores, the highest first.
    nodes: Vec<(usize, f64)>,
}

impl Diagnosis<'_> {
    /// The most likely causes of these findings together.
    pub(crate) fn causes(&self, findings: &[&Finding]) -> Vec<Cause> {
        let mut causes = Vec::new();
        for finding in findings {
            for cause in self.candidates(finding, findings.len()) {
                merge(&mut causes, cause);
            }
        }

        let onset_ms = findings.iter().map(|it| it.onset_ms).min().unwrap_or(0);
        for change in self.changes(&causes, onset_ms) {
            merge(&mut causes, change);
        }

        let sum: f64 = causes.iter().map(|it| it.score).sum();
        causes.sort_by(|a, b| b.score.total_cmp(&a.score));
        causes.truncate(CAUSES_MAX);
        causes.iter_mut().for_each(|it| it.score /= sum);
        causes
    }

    fn candidates(&self, finding: &Finding, alerts: usize) -> Vec<Cause> {
        let (alert, service) = (&finding.alert, &*finding.alert.service);
        let limit = match alert.signal {
            Signal::Forecast { value, limit, .. } => {
                let kind = alert.kind;
                vec![Evidence::Limit { kind, value, limit }]
            }
            Signal::Burn { .. } | Signal::Check => Vec::new(),
        };

        let mut causes = match alert.kind {
            AlertKind::Errors => self.ranked(service, Measure::Errors),
            AlertKind::Latency | AlertKind::LatencyForecast => self.of_latency(service),
            AlertKind::Lag => return self.of_backlog(finding),
            AlertKind::Service => self.of_lost_service(service),
            AlertKind::Member => vec![Cause {
                instance: Some(alert.route.clone()),
                ..cause(CauseKind::Store, STORE, MEMBER_SCORE * alerts as f64, limit)
            }],
            AlertKind::StoreQuota
            | AlertKind::Disk
            | AlertKind::Certificate
            | AlertKind::Quorum
                if service == STORE =>
            {
                vec![cause(CauseKind::Store, STORE, 1.0, limit)]
            }
            // A consumer that lags fills the queue, so the queue scores less.
            AlertKind::QueueBudget | AlertKind::Outbox => {
                vec![cause(CauseKind::Queue, QUEUE, BACKLOG_SCORE / 2.0, limit)]
            }
            _ => vec![cause(CauseKind::Service, service, 1.0, limit)],
        };

        if causes.is_empty() {
            causes.push(cause(CauseKind::Service, service, 0.01, Vec::new()));
        }
        causes
    }

    /// A service that still reports has not crashed, so its database can be the cause.
    fn of_lost_service(&self, service: &str) -> Vec<Cause> {
        let mut causes = vec![cause(CauseKind::Service, service, 1.0, Vec::new())];
        if self.fleet.down_since(service).is_none() {
            for at in self.graph.failing_databases(service) {
                let name = self.graph.places[at].subject().0;
                let kind = if name == STORE {
                    CauseKind::Store
                } else {
                    CauseKind::Database
                };
                causes.push(cause(kind, name, DATABASE_SCORE, self.evidence(at)));
            }
        }
        causes
    }

    /// Messages wait for whatever stalls on their way: the publisher, the queue or the consumer.
    /// Each of them scores the share of the time for which it has stalled.
    fn of_latency(&self, service: &str) -> Vec<Cause> {
        let graph = &self.graph;
        let lost_ms = |name| {
            let places = [Place::Service(name), Place::Callers(name)].map(|it| graph.find(it));
            places
                .into_iter()
                .flatten()
                .map(|at| graph.lost_ms(at))
                .fold(0.0, f64::max)
        };

        let waits = graph
            .places
            .iter()
            .enumerate()
            .filter_map(|(at, place)| match *place {
                Place::Waits(consumer, publisher) if consumer == service => Some((at, publisher)),
                _ => None,
            });

        let longest = waits
            .clone()
            .map(|it| it.0)
            .max_by(|a, b| graph.lost_ms(*a).total_cmp(&graph.lost_ms(*b)));
        let Some(longest) = longest.filter(|at| graph.lost_ms(*at) > lost_ms(service)) else {
            return self.ranked(service, Measure::Latency);
        };

        let share = |lost_ms: f64| (lost_ms / 1000.0 / graph.recent_seconds).min(1.0);
        let mut causes = vec![cause(
            CauseKind::Consumer,
            service,
            PAUSED_SCORE,
            self.evidence(longest),
        )];

        let mut services: Vec<&str> = waits.map(|it| it.1).collect();
        services.retain(|name| *name != service);
        services.push(service);
        for name in &services {
            for mut cause in self.ranked(name, Measure::Latency) {
                cause.score *= share(lost_ms(name));
                causes.push(cause);
            }
        }

        for (at, place) in graph.places.iter().enumerate() {
            if let Place::Call {
                to,
                from,
                kind: Kind::Publish,
            } = place
                && services.contains(&from.0)
                && !graph.is_callers_fault(at, Measure::Latency)
            {
                causes.push(cause(
                    CauseKind::Queue,
                    to.0,
                    share(graph.lost_ms(at)),
                    self.evidence(at),
                ));
            }
        }

        causes.retain(|cause| cause.score > 0.0);
        causes
    }

    fn of_backlog(&self, finding: &Finding) -> Vec<Cause> {
        let (service, messages) = (&*finding.alert.service, finding.backlog);
        let evidence = vec![Evidence::Backlog { messages }];
        let mut taker = match finding.alert.route == OUTBOX {
            true => cause(CauseKind::Queue, QUEUE, BACKLOG_SCORE, evidence),
            false => cause(CauseKind::Consumer, service, BACKLOG_SCORE, evidence),
        };
        if let Some(since_ms) = self.fleet.down_since(service) {
            taker.evidence.push(Evidence::Silent { since_ms });
            taker.score = 1.0;
            return vec![taker];
        }

        // The ranking counts as far as the consumer is slower or fails more than usual, and the
        // backlog for the rest.
        let mut causes = vec![taker];
        for measure in [Measure::Latency, Measure::Errors] {
            let at = self.graph.find(Place::Service(service));
            let weight = match (at.and_then(|at| self.graph.anomaly(at, measure)), measure) {
                (Some((usual, recent)), Measure::Errors) => recent - usual,
                (Some((usual, recent)), _) => (1.0 - 2.0 * usual / recent).max(0.0),
                (None, _) => continue,
            };
            causes[0].score *= (1.0 - weight).max(0.1);
            for mut cause in self.ranked(service, measure) {
                cause.score *= weight;
                causes.push(cause);
            }
        }

        causes.retain(|cause| cause.score > 0.0);
        causes
    }

    /// Ranks from a service's own figures and from its callers', weighted by their harm.
    fn ranked(&self, service: &str, measure: Measure) -> Vec<Cause> {
        let graph = &self.graph;
        let targets = [Place::Service(service), Place::Callers(service)];
        let harm = |at| graph.rise(at, measure) * graph.count(at) + f64::EPSILON;
        let targets: Vec<usize> = targets.iter().filter_map(|it| graph.find(*it)).collect();
        let all: f64 = targets.iter().copied().map(harm).sum();

        let mut blames = BTreeMap::<&str, Blame<'_>>::new();
        for &target in &targets {
            for (at, score) in rank(&graph.nodes, target, measure) {
                let (view, (name, instance)) = match graph.places[at] {
                    Place::Service(_) | Place::Callers(_) | Place::Waits(..) => continue,
                    Place::Instance(service, id) => (0, (service, id)),
                    Place::Call { from, .. } if graph.is_callers_fault(at, measure) => (1, from),
                    Place::Call { to, .. } => (1, to),
                };
                let (blame, score) = (blames.entry(name).or_default(), score * harm(target) / all);
                blame.views[view] += score;
                *blame.instances.entry(instance).or_default() += score;
                blame.nodes.push((at, score));
            }
        }

        let causes = blames.into_iter();
        causes.map(|(name, it)| self.describe(name, &it)).collect()
    }

    fn describe(&self, name: &str, blame: &Blame<'_>) -> Cause {
        let worst = blame.nodes.iter().max_by(|a, b| a.1.total_cmp(&b.1));
        let at = worst.map_or(0, |it| it.0);
        let [own, of_callers] = blame.views;
        let is_main = |it: &(&&str, &f64)| *it.1 >= INSTANCE_SHARE * (own + of_callers);
        let main = blame.instances.iter().find(is_main).map(|it| *it.0);

        let is_in_fleet = self.fleet.of(name).next().is_some();
        // Spans can have ids that belong to no instance in particular.
        let is_instance = |id: &str| match is_in_fleet {
            true => self.fleet.get(name, id).is_some(),
            false => !id.is_empty(),
        };
        let has_sibling = |id: &str| {
            let mut places = self.graph.places.iter().map(|it| it.subject()).enumerate();
            places.any(|(at, it)| {
                it.0 == name && it.1 != id && is_instance(it.1) && self.graph.count(at) > 0.0
            })
        };

        let instance = main.filter(|id| is_instance(id) && has_sibling(id));
        let kind = match self.graph.places[at] {
            _ if instance.is_some() => CauseKind::Instance,
            Place::Call { to, kind, .. } if to == (name, "") => match kind {
                Kind::Database if name == STORE => CauseKind::Store,
                Kind::Database => CauseKind::Database,
                Kind::Cache => CauseKind::Cache,
                Kind::Publish => CauseKind::Queue,
                _ if is_in_fleet => CauseKind::Service,
                _ => CauseKind::External,
            },
            _ => CauseKind::Service,
        };

        let member = instance.and_then(|id| self.fleet.get(name, id));
        let silent = member.filter(|it| it.is_silent).map(|it| it.reported_ms);
        let silent = silent.or(self.fleet.down_since(name));
        let mut evidence = Vec::from_iter(silent.map(|since_ms| Evidence::Silent { since_ms }));
        evidence.extend(self.evidence(at));
        Cause {
            instance: instance.map(str::to_owned),
            ..cause(kind, name, own.max(of_callers), evidence)
        }
    }

    fn evidence(&self, at: usize) -> Vec<Evidence> {
        let graph = &self.graph;
        let errors = graph.anomaly(at, Measure::Errors);
        let doubled = |measure| graph.anomaly(at, measure).filter(|it| it.1 >= 2.0 * it.0);
        let (latency, cpu) = (
            graph.anomaly(at, Measure::Latency),
            doubled(Measure::Saturation),
        );
        let count: f64 = graph.nodes[at].normal.iter().map(|it| it.count).sum();
        let normal = count / graph.normal_seconds;

        let recent = graph.count(at) / graph.recent_seconds;
        let has_changed = normal > 0.0 && !(0.5..2.0).contains(&(recent / normal));
        let evidence = [
            errors.map(|(normal, recent)| Evidence::Errors { normal, recent }),
            latency
                .filter(|it| it.0 > 0.0)
                .map(|(normal_ms, recent_ms)| Evidence::Latency {
                    normal_ms,
                    recent_ms,
                }),
            cpu.map(|(normal, recent)| Evidence::Saturation { normal, recent }),
            has_changed.then_some(Evidence::Rate { normal, recent }),
        ];
        evidence.into_iter().flatten().collect()
    }

    /// The deployments and publications that have changed a suspect just before the fault.
    fn changes(&self, suspects: &[Cause], onset_ms: i64) -> Vec<Cause> {
        let margin = SHORT * self.clock.bucket_ms;
        let just_before = onset_ms.saturating_sub(margin)..=onset_ms + margin / 3;
        let mut changes = Vec::new();
        for suspect in suspects {
            let is_suspect = |id: &String| suspect.instance.as_ref().is_none_or(|it| it == id);
            let members = self.fleet.of(&suspect.name);
            let mut deployed = members.filter(|it| is_suspect(&it.instance.id));

            let is_recent = |at_ms: &i64| just_before.contains(at_ms);
            let deployed = deployed.find_map(|it| Some((it, it.deployed_ms.filter(is_recent)?)));
            if let Some((member, at_ms)) = deployed {
                let version = member.instance.version.clone();
                let weight = match member.is_new_version {
                    true => CHANGE_WEIGHT,
                    false => RESTART_WEIGHT,
                };
                let mut change = suspect.clone();
                (change.kind, change.score) = (CauseKind::Deployment, weight * suspect.score);
                (change.evidence).insert(0, Evidence::Deployed { at_ms, version });
                changes.push(change);
            }

            for it in self.publications.iter().filter(|it| is_recent(&it.at_ms)) {
                let weight = match &*it.service {
                    service if service == suspect.name => CHANGE_WEIGHT,
                    SHARED => RESTART_WEIGHT,
                    _ => continue,
                };

                let (at_ms, document) = (it.at_ms, it.document.clone());
                let evidence = vec![Evidence::Configured { at_ms, document }];
                let score = weight * suspect.score;
                changes.push(cause(
                    CauseKind::Configuration,
                    &it.document,
                    score,
                    evidence,
                ));
            }
        }
        changes
    }
}

fn cause(kind: CauseKind, name: &str, score: f64, evidence: Vec<Evidence>) -> Cause {
    Cause {
        kind,
        name: name.to_owned(),
        instance: None,
        score,
        evidence,
    }
}

/// Adds up the scores of the same suspect. The higher score decides how it is described.
fn merge(causes: &mut Vec<Cause>, mut new: Cause) {
    let is_change =
        |it: &Cause| matches!(it.kind, CauseKind::Deployment | CauseKind::Configuration);
    let is_same = |it: &&mut Cause| it.name == new.name && is_change(it) == is_change(&new);
    let Some(known) = causes.iter_mut().find(is_same) else {
        return causes.push(new);
    };

    if new.score > known.score {
        std::mem::swap(known, &mut new);
    }
    known.score += new.score;
    for evidence in new.evidence {
        let mut types = known.evidence.iter().map(std::mem::discriminant);
        if !types.any(|it| it == std::mem::discriminant(&evidence)) {
            known.evidence.push(evidence);
        }
    }
}
