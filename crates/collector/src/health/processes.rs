//! The checks that follow from the reports of processes: disks, certificates, shards, the problems
//! that services report, and queue lag.

use std::{cmp::Reverse, collections::BTreeMap};

use catena_exporter::Metric;

use super::{Check, State, check::CORRECT_FILE};
use crate::{
    ProcessReport,
    alerts::{Alert, AlertKind, Incident, time},
};

/// Precedes the host in the place of an alert about ACME.
pub(crate) const ACME: &str = "acme:";

/// The disks, certificates, shards and problems of services. Of several processes with the same one, the
/// report closest to the limit counts.
pub(crate) fn resources<'a>(
    processes: impl IntoIterator<Item = &'a ProcessReport>,
    now_ms: i64,
) -> Vec<Check> {
    let mut checks = Vec::new();
    for process in processes {
        let metrics = process.metrics.iter();
        for check in metrics.filter_map(|metric| resource(metric, process, now_ms)) {
            checks.push(Check {
                host: process.host().to_owned(),
                ..check
            });
        }
    }
    checks.sort_by(|a, b| a.alert.cmp(&b.alert).then(a.room().total_cmp(&b.room())));
    checks.dedup_by(|a, b| a.alert == b.alert);
    checks
}

/// The keys of the settings that running instances of a service cannot carry out, each with the cause.
/// `None` if no such instance has reported.
pub fn failing_settings(
    processes: &[ProcessReport],
    service: &str,
) -> Option<Vec<(String, String)>> {
    let runs_service = |process: &&ProcessReport| {
        !process.has_stopped
            && process
                .instances
                .iter()
                .any(|instance| instance.service == service)
    };
    let mut running = processes.iter().filter(runs_service).peekable();
    running.peek()?;

    let metrics = running.flat_map(|process| &process.metrics);
    let failing = metrics.filter(|metric| metric.name == "catena_setting_failing");
    let with_cause = |metric: &Metric| {
        Some((
            metric.labels.get("setting")?.clone(),
            metric.labels.get("error")?.clone(),
        ))
    };
    Some(failing.filter_map(with_cause).collect())
}

fn resource(metric: &Metric, process: &ProcessReport, now_ms: i64) -> Option<Check> {
    let service = metric.labels.get("service")?.as_str();
    let machine = match process.instances.first() {
        Some(instance) if process.machine.is_empty() => instance.id.as_str(),
        _ => process.machine.as_str(),
    };
    match &*metric.name {
        "catena_certificate_expiry_timestamp_seconds" => {
            Some(Check::certificate((service, machine), metric.value, now_ms))
        }
        "catena_tls_reload_failing" => {
            let place = format!("{machine} TLS files");
            let check = Check::of_alert(
                AlertKind::Service,
                (service, &place),
                metric.labels.get("error")?,
            );
            Some(check.with(State::Failure, CORRECT_FILE))
        }
        "catena_setting_failing" => {
            let place = format!("{machine} {}", metric.labels.get("setting")?);
            let check = Check::of_alert(
                AlertKind::Service,
                (service, &place),
                metric.labels.get("error")?,
            );
            Some(check.with(State::Failure, "remove the cause, or correct the setting"))
        }
        "catena_service_problems" if metric.value > 0.0 => {
            let place = (service, metric.labels.get("subject")?.as_str());
            let verb = if metric.value > 1.0 { "need" } else { "needs" };
            let detail = format!("{} {verb} a person", metric.value);
            let check = Check::of_alert(AlertKind::Service, place, detail);
            Some(check.with(State::Failure, metric.labels.get("advice")?))
        }
        "catena_disk_free_bytes" => {
            let size = process.limit(metric, "catena_disk_size_bytes")?;
            let directory = metric.labels.get("directory");
            let place =
                directory.map_or_else(|| machine.to_owned(), |path| format!("{machine}:{path}"));
            Some(Check::disk((service, &place), (size - metric.value, size)))
        }
        "catena_acme_overdue" if metric.value > 0.0 => {
            let host = metric.labels.get("host")?;
            let detail = match process.limit(metric, "catena_acme_expiry_timestamp_seconds") {
                Some(end) => format!(
                    "the certificate cannot be renewed or used, and expires at {}",
                    time((end * 1e3) as i64)
                ),
                None => "the host has no certificate".to_owned(),
            };
            let check = Check::of_alert(
                AlertKind::Certificate,
                (service, &format!("{ACME}{host}")),
                detail,
            );

            let advice = "the gateways' logs have the cause, and so does `catena etcdctl get \
                --prefix /acme/v1/ | grep -A1 orders/`";
            Some(check.with(State::Failure, advice))
        }
        "catena_buckets_unavailable" if metric.value > 0.0 => {
            let detail = format!("{} buckets of users have no working shard", metric.value);
            let check = Check::of_alert(AlertKind::Service, (service, "shards"), detail);
            let advice = "read the log of the service; for orders, `catena ctl order shards` \
                names the shard";
            Some(check.with(State::Failure, advice))
        }
        _ => None,
    }
}

/// The messages that wait for each consumer, the most first. Only the detector knows their age, so
/// its alerts decide the state.
pub(super) fn lags(processes: &[ProcessReport], incidents: &[Incident]) -> Vec<Check> {
    let mut lags = BTreeMap::<(&str, &str), u64>::new();
    let metrics = processes.iter().flat_map(|process| &process.metrics);
    for metric in metrics.filter(|metric| metric.name == "catena_queue_lag") {
        let label = |name: &str| metric.labels.get(name).map_or("", String::as_str);
        let lag = lags.entry((label("group"), label("topic"))).or_default();
        *lag = (*lag).max(metric.value as u64);
    }
    let mut lags = Vec::from_iter(lags);
    lags.sort_by_key(|(_, lag)| Reverse(*lag));
    lags.into_iter()
        .map(|((group, topic), lag)| check_lag(group, topic, lag, incidents))
        .collect()
}

fn check_lag(group: &str, topic: &str, lag: u64, incidents: &[Incident]) -> Check {
    let is_about_lag = |alert: &Alert| {
        alert.kind == AlertKind::Lag && alert.service == group && alert.route == topic
    };
    let mut alerts = incidents.iter().flat_map(|incident| &incident.alerts);
    let is_late = alerts.any(|alert| alert.is_firing() && is_about_lag(alert));
    let state = if is_late { State::Warning } else { State::Ok };

    let subject = format!("{group} {topic}");
    let advice = "read the log of the consumer, or start more instances";
    Check::new("lag", &subject, format!("{lag} messages wait")).with(state, advice)
}

impl ProcessReport {
    /// By default, the id of an instance is HOST-PORT.
    fn host(&self) -> &str {
        let parts = self
            .instances
            .iter()
            .find_map(|instance| instance.id.rsplit_once('-'));
        parts.map_or(&self.machine, |(host, _port)| host)
    }

    /// The positive value of the gauge `name` that has the same labels as `metric`.
    pub(crate) fn limit(&self, metric: &Metric, name: &str) -> Option<f64> {
        let is_limit = |other: &&Metric| other.name == name && other.labels == metric.labels;
        let limit = self.metrics.iter().find(is_limit)?.value;
        (limit > 0.0).then_some(limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FREE: &str = "catena_disk_free_bytes";
    const SIZE: &str = "catena_disk_size_bytes";
    const EXPIRY: &str = "catena_certificate_expiry_timestamp_seconds";

    fn report(machine: &str, gauges: &[(&str, f64)]) -> ProcessReport {
        let labels = [("service", "shop"), ("host", "shop.example")];
        let metric = |&(name, value): &(&str, f64)| Metric {
            name: name.to_owned(),
            labels: labels
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
            value,
        };

        ProcessReport {
            received_ms: 0,
            instances: Vec::new(),
            metrics: gauges.iter().map(metric).collect(),
            machine: machine.to_owned(),
            has_stopped: false,
        }
    }

    fn states(reports: &[ProcessReport]) -> Vec<State> {
        resources(reports, 1_000_000)
            .iter()
            .map(|check| check.state)
            .collect()
    }

    #[test]
    fn each_resource_fails_at_its_limit() {
        let cases: [(&[(&str, f64)], _); _] = [
            (&[(FREE, 50.0), (SIZE, 100.0)], Some(State::Ok)),
            (&[(FREE, 5.0), (SIZE, 100.0)], Some(State::Warning)),
            (&[(FREE, 0.0), (SIZE, 100.0)], Some(State::Failure)),
            (&[(FREE, 0.0), (SIZE, 0.0)], None),
            (&[(EXPIRY, 9e6)], Some(State::Ok)),
            (&[(EXPIRY, 1001.0)], Some(State::Warning)),
            (&[(EXPIRY, 1000.0)], Some(State::Failure)),
            (&[("catena_acme_overdue", 0.0)], None),
            (&[("catena_acme_overdue", 1.0)], Some(State::Failure)),
            (&[("catena_buckets_unavailable", 3.0)], Some(State::Failure)),
        ];

        for (gauges, expected) in cases {
            assert_eq!(
                states(&[report("m1", gauges)]),
                expected.as_slice(),
                "{gauges:?}"
            );
        }
    }

    #[test]
    fn problem_fails_once_for_all_machines_while_it_has_cases() {
        let with_cases = |machine, count| {
            let mut report = report(machine, &[("catena_service_problems", count)]);
            let labels = &mut report.metrics[0].labels;
            labels.insert("subject".to_owned(), "unpaid invoices".to_owned());
            labels.insert("advice".to_owned(), "call the customers".to_owned());
            report
        };
        assert_eq!(states(&[with_cases("m1", 0.0)]), []);

        let checks = resources(&[with_cases("m1", 2.0), with_cases("m2", 2.0)], 0);
        let [check] = &checks[..] else {
            panic!("{checks:?}");
        };
        assert_eq!(check.state, State::Failure);
        assert_eq!(check.subject, "shop unpaid invoices");
        assert_eq!(check.detail, "2 need a person");
        assert_eq!(check.advice, "call the customers");
    }

    #[test]
    fn worst_report_of_each_machine_counts() {
        let reports = [
            report("m1", &[(EXPIRY, 9e6)]),
            report("m1", &[(EXPIRY, 1.0)]),
            report("m2", &[(EXPIRY, 9e6)]),
        ];
        assert_eq!(states(&reports), [State::Failure, State::Ok]);
    }
}
