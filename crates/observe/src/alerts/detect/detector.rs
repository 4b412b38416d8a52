//! [`Detector`]: decides from figures and time which incidents are open. It does no I/O.

use std::collections::BTreeMap;

use catena_data::millis;

use super::{
    backlogs::Backlogs,
    budgets::Budgets,
    clock::{Clock, LONG, SHORT},
    finding::{AlertKey, Finding},
    limits::Limits,
    objectives::Objectives,
};
use crate::alerts::{
    Alert, AlertKind, Cause, Incident, ObjectiveStatus,
    diagnose::call_graph::CallGraph,
    diagnose::causes::{Diagnosis, Publication},
    diagnose::fleet::Fleet,
};
use crate::history::History;

/// The most open and resolved incidents, and the most alerts in one.
const OPEN_MAX: usize = 100;
const RESOLVED_MAX: usize = 50;
const ALERTS_MAX: usize = 50;

/// An alert ends after its condition has not held for this many buckets.
const QUIET: i64 = SHORT;

/// Causes are ranked again every `RANKING_STEP` buckets, until the newest alert of an incident is
/// `RANKING_TIME` buckets old. Later figures show the recovery rather than the fault.
const RANKING_STEP: i64 = 10;
const RANKING_TIME: i64 = 2 * SHORT;

pub(crate) struct Detector {
    history: History,
    clock: Clock,
    started_ms: i64,
    budgets: Budgets,
    limits: Limits,
    backlogs: Backlogs,
    pub(crate) fleet: Fleet,
    /// The end of the last bucket that was added, and the state of the history at that time.
    added_ms: i64,
    restorations: Option<u64>,
    trimmed_ms: i64,
    ranked_ms: i64,
    findings: BTreeMap<AlertKey, Finding>,
    /// When the condition of each firing alert has last held.
    held_ms: BTreeMap<AlertKey, i64>,
}

impl Detector {
    pub(crate) fn new(history: History, now_ms: i64) -> Self {
        let bucket_ms = millis(history.resolution());
        Self {
            history,
            clock: Clock { now_ms, bucket_ms },
            started_ms: now_ms,
            budgets: Budgets::default(),
            limits: Limits::default(),
            backlogs: Backlogs::default(),
            fleet: Fleet::default(),
            added_ms: now_ms,
            restorations: None,
            trimmed_ms: 0,
            ranked_ms: 0,
            findings: BTreeMap::new(),
            held_ms: BTreeMap::new(),
        }
    }

    /// Reads the new figures, and checks all conditions.
    pub(crate) fn observe(&mut self, objectives: &Objectives, now_ms: i64) {
        self.clock.now_ms = now_ms.max(self.clock.now_ms);
        let (clock, restorations) = (self.clock, Some(self.history.restorations()));
        if self.restorations != restorations || self.budgets.objectives != *objectives {
            (self.budgets, self.restorations) = (Budgets::new(objectives.clone()), restorations);
            for bucket in self.history.until(self.added_ms) {
                self.budgets.add(&bucket, clock);
            }
        }
        for bucket in self.history.fine() {
            if bucket.end_ms > self.added_ms && bucket.end_ms <= now_ms {
                self.budgets.add(&bucket, clock);
                self.backlogs.add(&bucket);
                self.added_ms = bucket.end_ms;
            }
        }
        if self.trimmed_ms <= clock.ago(SHORT) {
            self.budgets.trim(clock);
            self.trimmed_ms = now_ms;
        }
        let processes = self.history.processes(now_ms);
        self.fleet.sample(&processes, clock);
        self.limits.sample(&processes, clock);
        self.backlogs.sample(&processes, clock);
        let gauges = [self.limits.findings(clock), self.backlogs.findings(clock)];
        self.findings.clear();
        for finding in (self.budgets.findings(clock).into_iter()).chain(gauges.concat()) {
            self.findings.entry(finding.alert.key()).or_insert(finding);
        }
    }

    pub(crate) fn statuses(&self) -> Vec<ObjectiveStatus> {
        self.budgets.statuses(self.clock)
    }

    /// Whether [`update`](Self::update) will rank causes, and so needs the publications.
    pub(crate) fn will_rank(&self, incidents: &[Incident]) -> bool {
        let is_due = self.ranked_ms <= self.clock.ago(RANKING_STEP);
        !self.new_findings(incidents).is_empty()
            || (is_due && incidents.iter().any(|it| self.is_developing(it)))
    }

    /// Opens, extends and resolves incidents. They are in the order of their ids.
    pub(crate) fn update(&mut self, incidents: &mut Vec<Incident>, publications: &[Publication]) {
        if self.will_rank(incidents) {
            self.rank(incidents, publications);
            self.ranked_ms = self.clock.now_ms;
        }
        for incident in incidents.iter_mut().filter(|it| it.resolved_ms.is_none()) {
            for alert in incident.alerts.iter_mut().filter(|it| it.is_firing()) {
                self.refresh(alert);
            }
            if !incident.alerts.iter().any(Alert::is_firing) {
                incident.resolved_ms = Some(self.clock.now_ms);
            }
        }
        let resolved = incidents.iter().filter(|it| it.resolved_ms.is_some());
        if resolved.clone().count() > RESOLVED_MAX {
            let oldest = resolved.min_by_key(|it| it.resolved_ms).map(|it| it.id);
            // The last incident stays, because the next id follows from it.
            let last = incidents.last().map(|it| it.id);
            incidents.retain(|it| Some(it.id) != oldest || oldest == last);
        }
    }

    fn new_findings(&self, incidents: &[Incident]) -> Vec<&Finding> {
        let alerts = incidents.iter().flat_map(|it| &it.alerts);
        let firing: Vec<_> = alerts.filter(|it| it.is_firing()).map(Alert::key).collect();
        let new = self.findings.iter().filter(|it| !firing.contains(it.0));
        new.map(|it| it.1).take(ALERTS_MAX).collect()
    }

    /// Whether the causes of an incident can still change.
    fn is_developing(&self, incident: &Incident) -> bool {
        let is_young = |it: &Alert| it.started_ms > self.clock.ago(RANKING_TIME);
        let mut young = incident.alerts.iter().filter(|it| is_young(it));
        incident.resolved_ms.is_none() && young.any(|it| self.findings.contains_key(&it.key()))
    }

    fn rank(&self, incidents: &mut Vec<Incident>, publications: &[Publication]) {
        let clock = self.clock;
        let mut earlier = self.history.since(clock.ago(2 * LONG));
        earlier.retain(|bucket| bucket.end_ms <= clock.ago(SHORT));
        let recent = self.history.sum(clock.ago(2 * SHORT), clock.now_ms);
        let diagnosis = Diagnosis {
            graph: CallGraph::new(&earlier, &recent, &self.fleet),
            fleet: &self.fleet,
            publications,
            clock,
        };
        for finding in self.new_findings(incidents) {
            add(incidents, &finding.alert, diagnosis.causes(&[finding]));
        }
        for incident in incidents.iter_mut().filter(|it| self.is_developing(it)) {
            let firing = incident.alerts.iter().filter(|it| it.is_firing());
            let findings = firing.filter_map(|it| self.findings.get(&it.key()));
            let findings: Vec<_> = findings.collect();
            if !findings.is_empty() {
                incident.causes = diagnosis.causes(&findings);
            }
        }
    }

    /// The quiet time counts only what this detector has seen, so a restart resolves nothing.
    fn refresh(&mut self, alert: &mut Alert) {
        let (key, clock) = (alert.key(), self.clock);
        let finding = self.findings.get(&key);
        if let Some(finding) = finding {
            (alert.signal, alert.series) = (finding.alert.signal, finding.alert.series.clone());
        }
        let holds = finding.is_some()
            || match alert.kind {
                AlertKind::Errors | AlertKind::Latency | AlertKind::LatencyForecast => {
                    self.started_ms > clock.ago(2 * SHORT) || self.budgets.holds(alert, clock)
                }
                AlertKind::Lag => {
                    self.started_ms > clock.ago(SHORT) || self.backlogs.holds(alert, clock)
                }
                _ => self.limits.holds(alert, self.started_ms > clock.ago(LONG)),
            };
        let held_ms = self.held_ms.entry(key.clone()).or_insert(clock.now_ms);
        if holds {
            *held_ms = clock.now_ms;
        } else if *held_ms <= clock.ago(QUIET) {
            alert.resolved_ms = Some(clock.now_ms);
            self.held_ms.remove(&key);
        }
    }
}

/// Adds an alert to a related open incident, or opens one.
fn add(incidents: &mut Vec<Incident>, alert: &Alert, causes: Vec<Cause>) {
    let id = incidents.last().map_or(1, |it| it.id + 1);
    let open = incidents.iter_mut().filter(|it| it.resolved_ms.is_none());
    let mut open: Vec<_> = open.collect();
    let is_full = open.len() >= OPEN_MAX;
    open.retain(|it| it.alerts.len() < ALERTS_MAX && is_related(it, alert, &causes));
    match open.pop() {
        Some(incident) => incident.alerts.push(alert.clone()),
        None if is_full => {}
        None => incidents.push(Incident {
            id,
            opened_ms: alert.started_ms,
            resolved_ms: None,
            alerts: vec![alert.clone()],
            causes,
        }),
    }
}

/// Alerts are related if they share a service or their first cause. Disks and certificates alert
/// for days, so they would collect unrelated alerts; they only join their own kind.
fn is_related(incident: &Incident, alert: &Alert, causes: &[Cause]) -> bool {
    let is_lasting = |it: &Alert| matches!(it.kind, AlertKind::Disk | AlertKind::Certificate);
    if is_lasting(alert) || incident.alerts.iter().any(is_lasting) {
        return incident.alerts.iter().any(|it| it.kind == alert.kind);
    }
    let first = |causes: &[Cause]| causes.first().map(|it| it.name.clone());
    let names = [Some(alert.service.clone()), first(causes)];
    let services = incident.alerts.iter().map(|it| Some(it.service.clone()));
    let mut known = services.chain([first(&incident.causes)]);
    known.any(|name| name.is_some() && names.contains(&name))
}
