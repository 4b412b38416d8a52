//! [`Grouping`]: decides to which incident a new alert belongs, so that one fault opens one incident.

use std::collections::BTreeSet;

use super::finding::{Finding, STORE};
use crate::alerts::{
    Alert, AlertKind, Cause, CauseKind, Incident, Severity, diagnose::call_graph::CallGraph,
    kind::Property,
};

/// The most open incidents, and the most alerts in one.
const OPEN_MAX: usize = 100;
pub(super) const ALERTS_MAX: usize = 50;

/// How much later than its callers the registry notices a lost service: a lease must expire, or
/// health checks must fail.
const REGISTRY_DELAY_MS: i64 = 20_000;

/// How long a fault takes to show in the figures of all services on a path. Agents send their spans
/// in batches, and calls end only at their timeouts.
const SPREAD_MS: i64 = 60_000;

/// A service that is lost again within this time is in a crash loop.
const RELAPSE_MS: i64 = 600_000;

/// How long services go on after a certificate has expired or a disk has filled: connections stay
/// open, and files have free pages.
const AFTERMATH_MS: i64 = 600_000;

pub(super) struct Grouping<'a> {
    pub(super) graph: &'a CallGraph<'a>,
    /// The incidents that have a silenced alert.
    pub(super) silenced: &'a [u64],
    /// The distance from the last id to that of a new incident.
    pub(super) id_step: u64,
}

impl Grouping<'_> {
    /// Adds an alert to a related open incident, or opens one.
    pub(super) fn add(&self, incidents: &mut Vec<Incident>, finding: &Finding, causes: Vec<Cause>) {
        let id = incidents.last().map_or(0, |it| it.id) + self.id_step;
        let open = incidents.iter_mut().filter(|it| it.resolved_ms.is_none());
        let mut open: Vec<_> = open.collect();
        let (is_full, alert) = (open.len() >= OPEN_MAX, finding.alert.clone());
        open.retain(|it| it.alerts.len() < ALERTS_MAX);

        let mut chosen = open
            .iter()
            .rposition(|it| self.is_related(it, finding, &causes));
        if chosen.is_none() && is_full {
            // In an unrelated incident, the alert still notifies.
            chosen = open.iter().rposition(|it| !self.silenced.contains(&it.id));
        }

        match chosen {
            Some(at) => open[at].alerts.push(alert),
            None if is_full => {}
            None => incidents.push(Incident {
                id,
                opened_ms: alert.started_ms,
                resolved_ms: None,
                alerts: vec![alert],
                causes,
            }),
        }
    }

    /// Alerts are related if they share a service, a failing database server or their first cause, or if they
    /// begin together and one first cause calls the other. There are three exceptions:
    ///
    /// - An outage or a full disk only joins alerts that begin at the same time, or that the same fault has
    ///   raised. It never joins an earlier incident that is silenced.
    /// - Members, disks, certificates and backups can alert for days, so they collect only their consequences.
    /// - Services that fail just after a member probably ran on its machine, so their alerts join its incident.
    fn is_related(&self, incident: &Incident, finding: &Finding, causes: &[Cause]) -> bool {
        let alert = &finding.alert;
        let has =
            |is_wanted: fn(AlertKind) -> bool| incident.alerts.iter().any(|it| is_wanted(it.kind));
        let is_simultaneous = incident.opened_ms == alert.started_ms;
        let is_repeated = incident.alerts.iter().any(|it| {
            it.key() == alert.key() && it.resolved_ms >= Some(alert.started_ms - RELAPSE_MS)
        });

        let (age_ms, is_not_silenced) = (
            alert.started_ms - incident.opened_ms,
            !self.silenced.contains(&incident.id),
        );
        let is_after_member =
            |limit_ms| is_not_silenced && age_ms <= limit_ms && has(|it| it == AlertKind::Member);
        let is_with_outage = incident
            .alerts
            .iter()
            .any(|it| it.kind.is_outage() && it.started_ms >= finding.onset_ms);

        if is_not_silenced
            && incident
                .alerts
                .iter()
                .any(|it| self.follows_from(it, alert))
        {
            return true;
        }

        if is_not_silenced
            && !can_last_for_days(alert.kind)
            && !has(can_last_for_days)
            && self.has_same_database(incident, alert, causes)
        {
            return true;
        }

        match alert.kind {
            AlertKind::Service if is_after_member(REGISTRY_DELAY_MS) => true,
            kind if is_symptom(kind) && is_after_member(SPREAD_MS) => true,
            AlertKind::Member if !has(|it| !is_symptom(it)) => {
                is_not_silenced && incident.opened_ms >= finding.onset_ms
            }
            AlertKind::Service if is_repeated => is_not_silenced,
            AlertKind::Service if !has(AlertKind::is_outage) => {
                self.is_raised_by(incident, finding)
            }
            kind if kind.is_outage() => is_not_silenced && is_with_outage,
            AlertKind::Disk => is_simultaneous && has(|it| it == AlertKind::Disk),
            AlertKind::Certificate => has(|it| it == AlertKind::Certificate),
            _ if has(can_last_for_days) => false,
            _ => self.has_same_fault(incident, alert, causes),
        }
    }

    /// Whether a new alert is explained by a certificate that has just expired, or by a disk.
    fn follows_from(&self, known: &Alert, new: &Alert) -> bool {
        let has_just_failed = known.severity() > Severity::Warning
            && new.started_ms - known.worsened_ms() <= AFTERMATH_MS;
        let users = || known.shared_with.iter().chain([&known.service]);
        let is_affected =
            || users().any(|user| *user == new.service || self.graph.reaches(&new.service, user));
        match (known.kind, new.kind) {
            _ if !known.is_firing() => false,
            (AlertKind::Disk, AlertKind::Disk) => {
                disk(known).is_some_and(|it| Some(it) == disk(new))
            }
            (AlertKind::Certificate, kind) if kind.is_outage() || is_symptom(kind) => {
                has_just_failed && (users().any(|user| user == STORE) || is_affected())
            }
            (AlertKind::Disk, kind) if kind.has(Property::NeedsDisk) => {
                has_just_failed && is_affected()
            }
            _ => false,
        }
    }

    fn has_same_database(&self, incident: &Incident, alert: &Alert, causes: &[Cause]) -> bool {
        let new = self.failing_servers(std::slice::from_ref(alert), causes);
        !new.is_empty()
            && !new.is_disjoint(&self.failing_servers(&incident.alerts, &incident.causes))
    }

    /// The database servers that are the first cause, or that fail for it or for the services of the alerts.
    fn failing_servers<'a>(&'a self, alerts: &[Alert], causes: &'a [Cause]) -> BTreeSet<&'a str> {
        let first = causes.first();
        let services = alerts
            .iter()
            .map(|it| &it.service)
            .chain(first.map(|it| &it.name));
        let calls = services.flat_map(|service| self.graph.failing_databases(service));
        let called = calls.map(|at| self.graph.places[at].subject().0);
        let blamed = first.filter(|it| it.kind == CauseKind::Database);
        // A database on a server has a name such as `postgres:HOST:PORT/DATABASE`.
        called
            .chain(blamed.map(|it| &*it.name))
            .filter_map(|name| name.split('/').next())
            .collect()
    }

    /// Whether the callers of a lost service have opened an incident before the registry has noticed.
    fn is_raised_by(&self, incident: &Incident, outage: &Finding) -> bool {
        let service = &outage.alert.service;
        incident.opened_ms >= outage.onset_ms - REGISTRY_DELAY_MS
            && !self.silenced.contains(&incident.id)
            && incident.alerts.iter().all(|it| is_symptom(it.kind))
            && incident.causes.first().is_some_and(|it| {
                it.name == *service
                    || self.graph.reaches(&it.name, service)
                    || self.graph.reaches(service, &it.name)
            })
    }

    fn has_same_fault(&self, incident: &Incident, alert: &Alert, causes: &[Cause]) -> bool {
        let [known, new] = [&*incident.causes, causes].map(|it| it.first().map(|it| &*it.name));
        let names = [Some(&*alert.service), new];
        let services = incident.alerts.iter().map(|it| Some(&*it.service));
        let mut all_known = services.chain([known]);
        let is_on_path =
            |(known, new)| self.graph.reaches(known, new) || self.graph.reaches(new, known);
        all_known.any(|name| name.is_some() && names.contains(&name))
            || (alert.started_ms - incident.opened_ms <= SPREAD_MS
                && !self.silenced.contains(&incident.id)
                && known.zip(new).is_some_and(is_on_path))
    }
}

/// The machine and the size of an alert's disk. Its place is a member, or `MACHINE:/DIRECTORY`.
fn disk(alert: &Alert) -> Option<(&str, u64)> {
    Some((alert.route.split(":/").next()?, alert.resource()?.2))
}

fn is_symptom(kind: AlertKind) -> bool {
    matches!(kind, AlertKind::Errors | AlertKind::Latency)
}

fn can_last_for_days(kind: AlertKind) -> bool {
    kind.has(Property::Lasting)
}

#[cfg(test)]
mod tests {
    //! Faults of registered services that send no reports: gateway ──► shop ──► stock ──► price.

    use std::time::Duration;

    use catena_exporter::{Figures, Kind, Report, SeriesKey};

    use super::super::{detector::Detector, objectives::Objectives, simulation::instance};
    use crate::{
        alerts::{AlertKind, Incident},
        directory::Registered,
        health::{Check, State},
        history::History,
    };

    const CHAIN: [&str; 4] = ["gateway", "shop", "stock", "price"];

    #[derive(Clone, Copy, Default)]
    struct Situation {
        /// The requests of the services up to this place in the chain fail.
        failing: Option<usize>,
        /// Whether the last of them is dead, and whether the registry has noticed that.
        is_dead: bool,
        is_deregistered: bool,
        /// Whether its machine is lost, with a member of the store.
        is_member_lost: bool,
        /// Whether the spans of the last of them have not arrived yet.
        is_late: bool,
        /// Whether the services call each other through the gateway.
        has_cycles: bool,
        /// Whether their spans have no id of a registered instance.
        is_anonymous: bool,
        /// Whether the gateway's breaker refuses most calls to `shop`.
        is_breaker_open: bool,
    }

    struct System {
        history: History,
        detector: Detector,
        incidents: Vec<Incident>,
        now_ms: i64,
    }

    impl System {
        /// A system that has been healthy for 20 minutes.
        fn warm(healthy: Situation) -> Self {
            let (history, now_ms) = (History::new(Duration::from_secs(10)), 1_800_000_000_000);
            let detector = Detector::new(history.clone(), now_ms);
            let mut system = Self {
                history,
                detector,
                incidents: Vec::new(),
                now_ms,
            };
            system.run(healthy, 120);
            system
        }

        fn run(&mut self, situation: Situation, buckets: usize) {
            let lost = situation
                .failing
                .filter(|_| situation.is_deregistered)
                .map(|at| CHAIN[at]);
            for _ in 0..buckets {
                self.now_ms += 10_000;
                let listed = CHAIN[1..].iter().filter(|it| Some(**it) != lost);
                let listed = listed.map(|service| Registered::at(service, "1", service));
                self.history.directory.update(listed, self.now_ms);

                let report = Report {
                    instances: vec![instance("gateway", "1")],
                    series: series(situation),
                    ..Report::default()
                };
                self.history.add(report, self.now_ms - 1);

                let check = |name| {
                    Check::of_alert(AlertKind::Service, (name, ""), "").with(State::Failure, "")
                };
                let mut checks = Vec::from_iter(lost.map(check));
                let member = Check::of_alert(AlertKind::Member, ("store", "m3"), "")
                    .with(State::Failure, "");
                checks.extend(situation.is_member_lost.then_some(member));
                self.detector
                    .observe(&Objectives::default(), checks, self.now_ms);
                self.detector.update(&mut self.incidents, &[]);
            }
        }

        fn first_causes(&self) -> Vec<String> {
            Vec::from_iter(self.incidents.iter().map(|it| it.causes[0].to_string()))
        }
    }

    fn series(situation: Situation) -> Vec<(SeriesKey, Figures)> {
        let mut all = Vec::new();
        let mut count = |service: &str, kind, peer: &str, detail: &str, has_failed: bool| {
            let is_anonymous = situation.is_anonymous && service != "gateway";
            let names = [
                service,
                if is_anonymous { "unknown" } else { "1" },
                peer,
                detail,
            ];
            let [service, instance, peer, detail] = names.map(str::to_owned);

            let figures = Figures {
                count: 50,
                errors: 50 * u64::from(has_failed),
                latencies: vec![(30, 50)],
            };

            all.push((
                SeriesKey {
                    service,
                    instance,
                    kind,
                    peer,
                    detail,
                },
                figures,
            ));
        };

        count(
            "gateway",
            Kind::Request,
            "",
            "GET /",
            situation.failing.is_some(),
        );

        for _ in 0..4 * usize::from(situation.is_breaker_open) {
            count("gateway", Kind::Request, "", "GET /", true);
            count("gateway", Kind::Call, "shop", "", true);
        }

        for at in 1..=situation.failing.unwrap_or(CHAIN.len() - 1) {
            let (mut caller, service) = (CHAIN[at - 1], CHAIN[at]);
            let (has_failed, is_last) =
                (situation.failing.is_some(), situation.failing == Some(at));
            if situation.has_cycles && at > 1 {
                count(caller, Kind::Call, "gateway", "1", has_failed);
                count("gateway", Kind::Request, "", "GET /", has_failed);
                caller = "gateway";
            }

            let has_no_instance = is_last && situation.is_deregistered && caller == "gateway";
            count(
                caller,
                Kind::Call,
                service,
                if has_no_instance { "" } else { "1" },
                has_failed,
            );
            if !(is_last && (situation.is_dead || situation.is_late)) {
                count(service, Kind::Request, "", "GET /", has_failed);
            }
        }
        all
    }

    #[test]
    fn each_fault_opens_one_incident_that_names_its_service() {
        for (has_cycles, is_anonymous) in
            [(false, false), (true, false), (false, true), (true, true)]
        {
            for (at, service) in CHAIN.iter().enumerate().skip(1) {
                for is_dead in [false, true] {
                    let healthy = Situation {
                        has_cycles,
                        is_anonymous,
                        ..Situation::default()
                    };
                    let mut system = System::warm(healthy);

                    let fault = Situation {
                        failing: Some(at),
                        is_dead,
                        ..healthy
                    };

                    // The callers alert before the registry or the spans tell of the fault.
                    system.run(
                        Situation {
                            is_late: true,
                            ..fault
                        },
                        3,
                    );
                    assert_eq!(system.incidents.len(), 1);

                    system.run(
                        Situation {
                            is_deregistered: is_dead,
                            is_breaker_open: true,
                            ..fault
                        },
                        20,
                    );

                    let case = format!("{has_cycles} {is_anonymous} {is_dead}");
                    assert_eq!(
                        system.first_causes(),
                        [format!("service {service}")],
                        "{case}"
                    );
                }
            }
        }
    }

    #[test]
    fn lost_machine_opens_one_incident_that_names_its_member() {
        let mut system = System::warm(Situation::default());
        let dead = Situation {
            failing: Some(3),
            is_dead: true,
            is_member_lost: true,
            ..Situation::default()
        };

        system.run(dead, 1);
        system.run(
            Situation {
                is_deregistered: true,
                ..dead
            },
            20,
        );

        let causes = Vec::from_iter(
            system
                .incidents
                .iter()
                .map(|it| it.causes[0].instance.as_deref()),
        );
        assert_eq!(causes, [Some("m3")]);
    }

    #[test]
    fn crash_loop_opens_one_incident() {
        let mut system = System::warm(Situation::default());
        let dead = Situation {
            failing: Some(3),
            is_dead: true,
            is_deregistered: true,
            ..Situation::default()
        };
        for _ in 0..3 {
            system.run(dead, 5);
            system.run(Situation::default(), 5);
        }
        assert_eq!(system.first_causes(), ["service price"]);
    }

    #[test]
    fn outage_opens_its_own_incident_beside_an_earlier_or_silenced_one() {
        for (buckets, silenced) in [(10, vec![]), (3, vec![1])] {
            let mut system = System::warm(Situation::default());
            let fault = Situation {
                failing: Some(1),
                ..Situation::default()
            };
            system.run(fault, buckets);
            system.detector.silenced = silenced;

            system.run(
                Situation {
                    is_dead: true,
                    is_deregistered: true,
                    ..fault
                },
                5,
            );
            assert_eq!(system.first_causes(), ["service shop"; 2]);
        }
    }
}
