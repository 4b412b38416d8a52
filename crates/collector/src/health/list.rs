//! The whole list, as people see it.

use std::time::Duration;

use catena_app::App;
use catena_data::now_ms;
use catena_exporter::COLLECTOR;
use tokio::{
    time::{Instant, timeout_at},
    try_join,
};

use super::{Check, DeclaredChecks, State, processes, receivers, renewal, roster::Roster};
use crate::{Client, alerts::Incident, client::cause};

/// The order of the checks. Other checks come before the incidents.
#[rustfmt::skip]
const ORDER: [&str; 11] = ["quorum", "member", "endpoint", "quota", "service", "disk", "certificate", "lag", "backup", "collector", "receiver"];
const INCIDENT: &str = "incident";

/// The most services without a problem that a summary lists.
const SERVICES_SHOWN: usize = 12;

/// The services that have run, and have no instance that is up now.
pub async fn lost_services(app: &App, limit: Duration) -> Vec<String> {
    let checks = Roster::new(app).checks(limit).await;
    checks
        .into_iter()
        .filter(|check| check.state == State::Failure)
        .map(|check| check.subject)
        .collect()
}

/// All checks and the open incidents, within `limit`. `store` has the checks of the store.
pub async fn list(
    app: &App,
    collector: &Client,
    declared: &DeclaredChecks,
    store: impl Future<Output = Vec<Check>>,
    limit: Duration,
) -> Vec<Check> {
    let deadline = Instant::now() + limit;
    let others = async {
        let mut checks = Roster::new(app).checks(limit * 2 / 3).await;
        if checks
            .iter()
            .any(|it| [COLLECTOR, ""].contains(&it.subject.as_str()))
        {
            let (reported, deliveries) = tokio::join!(
                of_collector(collector, deadline),
                of_receivers(collector, deadline)
            );
            checks.extend(reported.into_iter().chain(deliveries));
        } else {
            let detail = "none runs: there are no alerts, and no checks of lost services or of \
                their disks and queues";
            let advice = "start `catena run collector` on several machines";
            checks.push(Check::new("collector", "", detail).with(State::Warning, advice));
        }
        checks
    };

    let store = async {
        let mut checks = store.await;
        let left = deadline.saturating_duration_since(Instant::now());
        declared.name_old_databases(&mut checks, left).await;
        checks
    };

    let (mut checks, others, declared) =
        tokio::join!(store, others, declared.checks(limit * 2 / 3));
    checks.extend(others.into_iter().chain(declared));
    renewal::accept_renewed(&mut checks);
    checks.sort_by_key(|check| {
        let at = ORDER.iter().position(|name| *name == check.name);
        (check.name == INCIDENT, at.unwrap_or(ORDER.len()))
    });
    checks
}

async fn of_collector(collector: &Client, deadline: Instant) -> Vec<Check> {
    let read = async { try_join!(collector.processes(), collector.incidents()) };
    let error = match timeout_at(deadline, read).await {
        Ok(Ok((processes, incidents))) => {
            let mut checks = processes::resources(&processes, now_ms());
            checks.extend(processes::lags(&processes, &incidents));
            checks.extend(open_incidents(&incidents));
            return checks;
        }
        Ok(Err(error)) => cause(&error),
        Err(_elapsed) => "no answer".to_owned(),
    };

    let detail = format!("cannot read incidents, or the disks and queues of services: {error}");
    let advice =
        "a collector must run, and the store needs a quorum to name it; for TLS, set --services-ca";
    vec![Check::new("collector", "", detail).with(State::Unknown, advice)]
}

async fn of_receivers(collector: &Client, deadline: Instant) -> Vec<Check> {
    // `of_collector` reports that no collector can be found.
    receivers::checks(
        &Box::pin(collector.receivers(deadline))
            .await
            .unwrap_or_default(),
    )
}

fn open_incidents(incidents: &[Incident]) -> Vec<Check> {
    let open: Vec<_> = incidents.iter().filter_map(check_incident).collect();
    if open.is_empty() {
        return vec![Check::new(INCIDENT, "", "none is open")];
    }
    open
}

fn check_incident(incident: &Incident) -> Option<Check> {
    let worst = incident.worst_alert().filter(|alert| alert.is_firing())?;
    let firing = incident
        .alerts
        .iter()
        .filter(|alert| alert.is_firing())
        .count();

    let mut detail = worst.to_string();
    if firing > 1 {
        detail += &format!(" (and {} more)", firing - 1);
    }

    let mut state = State::Failure;
    if incident.is_silenced() {
        state = State::Warning;
        detail = format!("silenced: {detail}");
    }

    let advice = "`catena ctl alerts show ID` has its alerts and likely causes";
    Some(Check::new(INCIDENT, &incident.id.to_string(), detail).with(state, advice))
}

/// Shortens a [`list`] to one screen. All members and problems stay. Of the other checks with one name,
/// the check closest to its limit stands for all.
pub fn summary(checks: &[Check]) -> Vec<Check> {
    let mut shown = Vec::new();
    for group in checks.chunk_by(|a, b| a.name == b.name) {
        let room = match group[0].name {
            "member" => {
                shown.extend_from_slice(group);
                continue;
            }
            "service" => SERVICES_SHOWN,
            _ => 1,
        };

        let (mut good, bad): (Vec<_>, Vec<_>) = group
            .iter()
            .cloned()
            .partition(|check| check.state == State::Ok);
        good.sort_by(|a, b| a.room().total_cmp(&b.room()));

        let hidden = good.len().saturating_sub(room);
        good.truncate(room);
        if hidden > 0
            && let Some(last) = good.last_mut()
        {
            last.detail += &format!(" ({hidden} more are ok)");
        }
        shown.extend(bad.into_iter().chain(good));
    }
    shown
}
