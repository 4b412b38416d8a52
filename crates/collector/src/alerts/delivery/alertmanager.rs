//! Sends alerts and silences to Alertmanager's API v2.
//!
//! Alertmanager resolves an alert that is not repeated. A silenced alert is therefore still sent,
//! after a copy of its silence. The copies are compared with Alertmanager's list before each delivery,
//! so they are right again after an error, and after a restart of either side.
//!
//! The severity is a label. So Alertmanager takes a rise for a new alert, and notifies.

use std::collections::BTreeMap;

use catena_data::now_ms;
use http::{Method, StatusCode};
use serde_json::{Value, json};

use super::receiver::{Failure, Outcome, Receiver, accepted};
use crate::alerts::{
    Alert, AlertKey, Alerts, Incident, Severity, Silence,
    silences::Silences,
    text::{advice_lines, cause_lines, exact_time},
};

/// How often alerts are repeated, and how long they stay valid without a collector. These times belong
/// to Alertmanager, so they do not follow the resolution.
const REPEAT_MS: i64 = 30_000;
const VALID_MS: i64 = 15 * 60_000;

/// A test alert must outlast Alertmanager's `group_wait` and `group_interval`, 5 minutes by default.
const TEST_VALID_MS: i64 = 6 * 60_000;

/// What this collector has sent to one Alertmanager.
#[derive(Debug, Default)]
pub(super) struct Sent {
    at_ms: i64,
    /// The incident, the key, the severity and the end of each alert.
    alerts: Vec<(u64, AlertKey, Severity, Option<i64>)>,
    /// Alertmanager's id for each silence. Behind a load balancer, its list can lack a new copy.
    copies: BTreeMap<(u64, i64), String>,
}

impl Sent {
    /// The end of an alert that fires in Alertmanager with another severity.
    fn replaced_by(&self, incident: u64, alert: &Alert, now_ms: i64) -> Option<Alert> {
        let own = alert.key();
        let &(_, _, severity, _) = self
            .alerts
            .iter()
            .find(|(id, key, _, end)| *id == incident && *key == own && end.is_none())?;
        (severity != alert.severity()).then(|| Alert {
            severity: Some(severity),
            resolved_ms: Some(now_ms),
            ..alert.clone()
        })
    }
}

pub(super) async fn test(receiver: &Receiver, incident: &Incident) -> Result<(), Failure> {
    let bodies = incident.alerts.iter().map(|alert| {
        let mut body = postable(incident, alert, alert.started_ms);
        body["labels"]["alertname"] = "catena_test".into();
        body["endsAt"] = exact_time(alert.started_ms + TEST_VALID_MS).into();
        body
    });
    let bodies = Value::from_iter(bodies);
    receiver.post("/api/v2/alerts", &bodies).await.map(drop)
}

pub(super) async fn update(
    receiver: &Receiver,
    alerts: &Alerts,
    sent: &mut Sent,
) -> Result<Outcome, Failure> {
    let (silences, mut incidents) = (alerts.silences(), alerts.record.get().incidents);
    silences.mark(&mut incidents);

    let copied = copy_silences(receiver, &silences, sent).await;
    let (mut bodies, mut names, now) = (Vec::new(), Vec::new(), now_ms());
    for incident in &incidents {
        for alert in &incident.alerts {
            let fires_again = |it: &Alert| it.is_firing() && it.key() == alert.key();
            let is_wanted = match alert.resolved_ms {
                Some(end_ms) => end_ms > now - VALID_MS && !incident.alerts.iter().any(fires_again),
                None => !alert.is_silenced || copied.is_ok(),
            };
            if is_wanted {
                names.push((
                    incident.id,
                    alert.key(),
                    alert.severity(),
                    alert.resolved_ms,
                ));
                let replaced = sent.replaced_by(incident.id, alert, now);
                bodies.extend(replaced.map(|old| postable(incident, &old, now)));
                bodies.push(postable(incident, alert, now));
            }
        }
    }

    let is_due = names != sent.alerts || !(0..REPEAT_MS).contains(&(now - sent.at_ms));
    if is_due && !bodies.is_empty() {
        receiver.post("/api/v2/alerts", &bodies.into()).await?;
        (sent.at_ms, sent.alerts) = (now, names);
        return copied.and(Ok(Outcome::Done));
    }
    copied
}

/// Deletes the copies of removed silences, and creates the missing copies. Silences that people or
/// other systems have created stay.
async fn copy_silences(
    receiver: &Receiver,
    silences: &Silences,
    sent: &mut Sent,
) -> Result<Outcome, Failure> {
    sent.copies.retain(|(_, ends_ms), _| *ends_ms > now_ms());
    if silences.all.is_empty() && silences.removed.is_empty() {
        return Ok(Outcome::NothingDue);
    }

    let path = "/api/v2/silences?filter=source%3Dcatena";
    let listed = accepted(receiver.send(Method::GET, path, String::new()).await?)?;
    let listed: Vec<Value> = serde_json::from_slice(&listed)
        .map_err(|error| Failure(format!("cannot read the list of silences: {error}")))?;

    let mut result = Ok(());
    for &identity in &silences.removed {
        let mut copies = copies_of(identity, &listed);
        if copies.is_empty() {
            copies.extend(sent.copies.get(&identity).cloned());
        }

        for copy in copies {
            let path = format!("/api/v2/silence/{copy}");
            let response = receiver.send(Method::DELETE, &path, String::new()).await?;
            // Some versions answer 500 for a silence that they do not have. If the copy is still
            // there, the next list has it.
            let status = response.status();
            let is_unknown =
                [StatusCode::NOT_FOUND, StatusCode::INTERNAL_SERVER_ERROR].contains(&status);
            if status.is_success() || is_unknown {
                sent.copies.remove(&identity);
            }
            result = result.and(accepted(response).map(drop));
        }
    }

    for silence in &silences.all {
        if copies_of(silence.identity(), &listed).is_empty() {
            let answer = receiver
                .post("/api/v2/silences", &postable_silence(silence))
                .await?;
            let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
            let copy = answer["silenceID"].as_str();
            sent.copies
                .extend(copy.map(|copy| (silence.identity(), copy.to_owned())));
        }
    }
    result.and(Ok(Outcome::Done))
}

/// Alertmanager's ids of the copies of a silence that have not expired. Clustered Alertmanagers can
/// have several.
fn copies_of((id, ends_ms): (u64, i64), listed: &[Value]) -> Vec<String> {
    let (comment, end) = (format!("Catena silence {id}."), exact_time(ends_ms));
    // Alertmanager writes fractions of a second in its own way.
    let end = end.split('.').next().unwrap_or_default();
    let begins = |text: &Value, start: &str| text.as_str().is_some_and(|it| it.starts_with(start));
    let copies = listed.iter().filter(|it| {
        it["status"]["state"] != "expired"
            && begins(&it["comment"], &comment)
            && begins(&it["endsAt"], end)
    });
    copies
        .filter_map(|it| Some(it["id"].as_str()?.to_owned()))
        .collect()
}

fn postable(incident: &Incident, alert: &Alert, now_ms: i64) -> Value {
    let mut labels = json!({
        "alertname": format!("catena_{}", alert.kind.name()),
        "source": "catena",
        "severity": alert.severity().name(),
        "service": alert.service,
        "incident": incident.id.to_string(),
    });
    if !alert.route.is_empty() {
        labels["route"] = alert.route.clone().into();
    }

    let description = [
        advice_lines(std::slice::from_ref(alert)),
        cause_lines(&incident.causes),
    ];
    json!({
        "labels": labels,
        "annotations": {
            "summary": alert.to_string(),
            "description": description.concat().join("\n"),
        },
        "startsAt": exact_time(alert.started_ms),
        "endsAt": exact_time(alert.resolved_ms.unwrap_or(now_ms + VALID_MS)),
    })
}

fn postable_silence(silence: &Silence) -> Value {
    let name = silence.kind.map(|kind| format!("catena_{}", kind.name()));
    let labels = [
        ("source", Some("catena".to_owned())),
        ("alertname", name),
        ("service", silence.service.clone()),
        ("incident", silence.incident.map(|id| id.to_string())),
    ];
    let matchers = labels.into_iter().filter_map(|(name, value)| {
        Some(json!({ "name": name, "value": value?, "isRegex": false }))
    });

    let severities = silence
        .severity
        .filter(|it| *it < Severity::Critical)
        .map(|highest| {
            let covered = Severity::ALL.into_iter().filter(|it| *it <= highest);
            let pattern = Vec::from_iter(covered.map(Severity::name)).join("|");
            json!({ "name": "severity", "value": pattern, "isRegex": true })
        });

    json!({
        "matchers": Vec::from_iter(matchers.chain(severities)),
        "startsAt": exact_time(silence.created_ms),
        "endsAt": exact_time(silence.ends_ms),
        "createdBy": silence.author,
        "comment": format!("Catena silence {}. {}", silence.id, silence.comment),
    })
}
