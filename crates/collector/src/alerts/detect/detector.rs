//! [`Detector`]: decides from figures and time which incidents are open. It does no I/O.

use std::{collections::BTreeMap, sync::Arc};

use catena_data::millis;

use super::{
    backlogs::Backlogs,
    budgets::Budgets,
    clock::{Clock, LONG, SHORT},
    failures::Failures,
    finding::{AlertKey, Finding, STORE},
    grouping::{ALERTS_MAX, Grouping},
    limits::Limits,
    objectives::Objectives,
};
use crate::alerts::{
    Alert, AlertKind, CauseKind, Incident, ObjectiveStatus, Severity, Signal,
    diagnose::call_graph::CallGraph,
    diagnose::causes::{Diagnosis, Publication},
    diagnose::fleet::Fleet,
};
use crate::{
    ProcessReport,
    health::{
        Check,
        processes::{ACME, resources},
        renewal,
    },
    history::History,
};

/// The most resolved incidents.
const RESOLVED_MAX: usize = 50;

/// An alert ends after its condition has not held for this many buckets. An outage has a clear end.
const QUIET: i64 = SHORT;
const OUTAGE_QUIET: i64 = 3;

/// A collector without a quorum leaves room for the ids that the majority gives out meanwhile.
/// Incidents with the same id would be merged later.
const ID_STEP_WITHOUT_QUORUM: u64 = 100;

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
    failures: Failures,
    pub(crate) fleet: Fleet,
    /// The incidents that have a silenced alert.
    pub(crate) silenced: Vec<u64>,
    /// The number of the bucket in which figures and limits were last measured, and their findings.
    measured: (i64, Vec<Finding>),
    /// The end of the last bucket that was added, and the state of the history at that time.
    added_ms: i64,
    restorations: Option<u64>,
    trimmed_ms: i64,
    ranked_ms: i64,
    findings: BTreeMap<AlertKey, Finding>,
    /// When the condition of each firing alert has last held.
    held_ms: BTreeMap<AlertKey, i64>,
    /// Since when the findings of each firing alert have been less severe than the alert.
    milder_ms: BTreeMap<AlertKey, i64>,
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
            failures: Failures::default(),
            fleet: Fleet::default(),
            silenced: Vec::new(),
            measured: (0, Vec::new()),
            added_ms: now_ms,
            restorations: None,
            trimmed_ms: 0,
            ranked_ms: 0,
            findings: BTreeMap::new(),
            held_ms: BTreeMap::new(),
            milder_ms: BTreeMap::new(),
        }
    }

    /// Checks all conditions; those of figures and limits once in each bucket. `checks` are the health
    /// checks that do not follow from reports.
    pub(crate) fn observe(&mut self, objectives: &Objectives, mut checks: Vec<Check>, now_ms: i64) {
        // Otherwise, a clock that was far ahead would stop the detector for that long.
        if self.history.is_in_future(self.clock.now_ms, now_ms) {
            *self = Self::new(self.history.clone(), now_ms);
        }

        self.clock.now_ms = now_ms.max(self.clock.now_ms);
        let (clock, reports) = (self.clock, self.history.recent_reports(now_ms));
        let (stopped, running): (Vec<_>, Vec<_>) =
            reports.into_iter().partition(|it| it.has_stopped);
        let of = |all: &[Arc<ProcessReport>]| resources(all.iter().map(|it| &**it), now_ms);
        checks.extend(of(&running));
        renewal::accept_renewed(&mut checks);

        // The detector's clock stands still after the system's was set back. Outages must not wait for it.
        let wall = Clock { now_ms, ..clock };
        self.failures.sample(checks, of(&stopped), wall);

        let bucket = now_ms / clock.bucket_ms;
        if self.measured.0 != bucket {
            match running.is_empty() {
                true => self.forget_figures(now_ms),
                false => self.add_figures(objectives, &running, now_ms),
            }
            self.limits.sample(&running, self.failures.usages(), clock);
            let all = [
                self.budgets.findings(clock),
                self.limits.findings(clock),
                self.backlogs.findings(clock),
            ];
            self.measured = (bucket, all.concat());
        }

        self.findings.clear();
        for finding in &self.measured.1 {
            let mut finding = finding.clone();
            finding.alert.started_ms = clock.now_ms;
            finding.add_to(&mut self.findings);
        }
        self.failures.add_to(&mut self.findings, wall);
    }

    /// Without reports, the detector starts afresh, and so takes no gap in the figures for a recovery.
    fn forget_figures(&mut self, now_ms: i64) {
        (self.budgets, self.backlogs, self.fleet) = Default::default();
        (self.started_ms, self.added_ms, self.restorations) = (now_ms, now_ms, None);
    }

    fn add_figures(
        &mut self,
        objectives: &Objectives,
        processes: &[Arc<ProcessReport>],
        now_ms: i64,
    ) {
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

        let registered = self.history.directory.running();
        self.fleet.sample(processes, &registered, clock);
        self.backlogs.sample(processes, clock);
    }

    /// Takes the place of [`update`](Self::update) while another collector keeps the incidents.
    pub(crate) fn stand_by(&mut self) {
        self.held_ms.clear();
        self.milder_ms.clear();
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
        let alerts = incidents.iter_mut().flat_map(|it| &mut it.alerts);
        for alert in alerts.filter(|it| it.is_firing()) {
            self.refresh(alert);
        }
        if self.will_rank(incidents) {
            self.rank(incidents, publications);
            self.ranked_ms = self.clock.now_ms;
        }

        for incident in incidents.iter_mut().filter(|it| it.resolved_ms.is_none()) {
            // The quiet time of new alerts counts from here.
            for alert in incident.alerts.iter().filter(|it| it.is_firing()) {
                self.held_ms.entry(alert.key()).or_insert(self.clock.now_ms);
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

    /// The findings without an alert. One alert stands for all users of a certificate or directory,
    /// preferably that of the store.
    fn new_findings(&self, incidents: &[Incident]) -> Vec<&Finding> {
        let alerts = incidents.iter().flat_map(|it| &it.alerts);
        let firing = alerts.filter(|it| it.is_firing());
        let keys = Vec::from_iter(firing.clone().map(Alert::key));
        let mut resources =
            Vec::from_iter(firing.filter_map(|it| Some((it.resource()?, it.severity()))));
        let new = self.findings.iter().filter(|it| !keys.contains(it.0));
        let mut new = Vec::from_iter(new.map(|it| it.1));
        new.sort_by_key(|it| (it.alert.kind, it.alert.service != STORE));

        new.retain(|finding| {
            let (alert, names) = (&finding.alert, finding.resources());
            let Some(resource) = alert.resource() else {
                return true;
            };
            let is_known = resources
                .iter()
                .any(|(known, severity)| names.contains(known) && *severity >= alert.severity());
            if !is_known {
                resources.push((resource, alert.severity()));
            }
            !is_known
        });
        new.truncate(ALERTS_MAX);
        new
    }

    /// Whether the causes of an incident can still change.
    fn is_developing(&self, incident: &Incident) -> bool {
        let is_young = |it: &Alert| it.worsened_ms() > self.clock.ago(RANKING_TIME);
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

        let id_step = match self.failures.lacks_quorum() {
            true => ID_STEP_WITHOUT_QUORUM,
            false => 1,
        };
        let grouping = Grouping {
            graph: &diagnosis.graph,
            silenced: &self.silenced,
            id_step,
        };
        for finding in self.new_findings(incidents) {
            grouping.add(incidents, finding, diagnosis.causes(&[finding]));
        }

        for incident in incidents.iter_mut().filter(|it| self.is_developing(it)) {
            let firing = incident.alerts.iter().filter(|it| it.is_firing());
            let findings = firing.filter_map(|it| self.findings.get(&it.key()));
            let findings: Vec<_> = findings.collect();

            // A service that is not ready gets no requests, so its failed database leaves the figures.
            let is_explained = incident
                .causes
                .first()
                .is_some_and(|it| it.kind == CauseKind::Database)
                && findings
                    .iter()
                    .any(|it| it.alert.kind == AlertKind::Service);
            if !findings.is_empty() && !is_explained {
                incident.causes = diagnosis.causes(&findings);
            }
        }
    }

    /// The quiet time counts only what this detector has seen, so a restart resolves nothing.
    fn refresh(&mut self, alert: &mut Alert) {
        let (key, clock) = (alert.key(), self.clock);
        let finding = self.findings.get(&key);
        if let Some(finding) = finding {
            *alert = Alert {
                started_ms: alert.started_ms,
                severity: Some(alert.severity()),
                escalated_ms: alert.escalated_ms,
                member: alert.member.clone(),
                ..finding.alert.clone()
            };
        }
        self.failures.name_member(alert);

        let holds = finding.is_some()
            || self.failures.holds(alert)
            || match alert.kind {
                AlertKind::Errors | AlertKind::Latency | AlertKind::LatencyForecast => {
                    self.started_ms > clock.ago(2 * SHORT) || self.budgets.holds(alert, clock)
                }
                AlertKind::Lag => {
                    self.started_ms > clock.ago(SHORT) || self.backlogs.holds(alert, clock)
                }
                AlertKind::Certificate if alert.route.starts_with(ACME) => false,
                AlertKind::Certificate if self.failures.is_renewed_in_time(alert) => false,
                kind if kind.is_outage() => false,
                _ => self.limit_holds(alert),
            };

        if let Some(severity) = finding.map(|it| it.alert.severity()) {
            self.grade(alert, severity);
        } else if holds && alert.kind == AlertKind::Certificate && !self.limits.has_value(&key) {
            self.count_down(alert);
        }

        let quiet = if alert.kind.is_outage() {
            OUTAGE_QUIET
        } else {
            QUIET
        };

        let held_ms = self.held_ms.entry(key.clone()).or_insert(clock.now_ms);
        if holds {
            *held_ms = clock.now_ms;
        } else if *held_ms <= clock.ago(quiet) {
            alert.resolved_ms = Some(clock.now_ms);
            self.held_ms.remove(&key);
            self.milder_ms.remove(&key);
        }
    }

    /// A severity rises at once. It falls only after the quiet time, so that a value near a threshold
    /// does not notify again and again. The expiry of a certificate does not fluctuate.
    fn grade(&mut self, alert: &mut Alert, found: Severity) {
        let (key, clock) = (alert.key(), self.clock);
        if found > alert.severity() {
            alert.escalated_ms = Some(clock.now_ms);
        } else if found < alert.severity() && alert.kind != AlertKind::Certificate {
            let since_ms = *self.milder_ms.entry(key.clone()).or_insert(clock.now_ms);
            if since_ms > clock.ago(QUIET) {
                return;
            }
        }
        alert.severity = Some(found);
        self.milder_ms.remove(&key);
    }

    /// Follows a certificate by the clock alone, because its expiry can be what has stopped the reports.
    fn count_down(&mut self, alert: &mut Alert) {
        alert.severity = Some(alert.severity());
        if let Signal::Forecast {
            value,
            limit,
            seconds_left,
        } = &mut alert.signal
        {
            *value = self.clock.now_ms as f64 / 1000.0;
            *seconds_left = (*limit - *value).max(0.0);
        }
        self.grade(alert, Severity::of(alert.kind, alert.signal));
    }

    /// A missing value is no recovery, unless its subject was removed on purpose.
    fn limit_holds(&self, alert: &Alert) -> bool {
        let is_new = self.started_ms > self.clock.ago(LONG);
        self.limits.holds(alert, is_new).unwrap_or_else(|| {
            // These alerts of 0.3.0 name no machine, so new ones take their place.
            let is_replaced = matches!(alert.kind, AlertKind::Disk | AlertKind::Certificate)
                && alert.route.is_empty();
            !is_replaced && !self.failures.is_removed(alert)
        })
    }
}
