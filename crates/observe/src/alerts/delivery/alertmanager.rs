//! Sends alerts and silences to Alertmanager's API v2.
//!
//! Alertmanager resolves an alert that is not repeated. A silenced alert is therefore still sent,
//! after a copy of its silence.

use std::collections::{BTreeMap, btree_map::Entry};

use catena_data::now_ms;
use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::receiver::{Failure, Receiver};
use crate::alerts::{
    Alert, Incident, Silence,
    storage::Storage,
    text::{cause_lines, exact_time},
};

const DOCUMENT: &str = "alertmanager";

/// How often firing alerts are repeated, and how long they stay valid without a collector. These
/// times belong to Alertmanager, so they do not follow the resolution.
const REPEAT_MS: i64 = 30_000;
const VALID_MS: i64 = 15 * 60_000;

/// What Alertmanager knows.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Sent {
    at_ms: i64,
    /// The incident and the position of each firing alert.
    firing: Vec<(u64, usize)>,
    /// The latest end of a resolved alert.
    resolved_ms: i64,
    /// Alertmanager's id for each silence.
    silences: BTreeMap<u64, String>,
}

pub(super) async fn update(receiver: &Receiver, storage: &Storage) -> Result<(), Failure> {
    let mut sent: Sent = storage.read(DOCUMENT).await?;
    let copied = copy_silences(receiver, storage, &mut sent).await;
    let (incidents, now) = (storage.incidents().await?, now_ms());
    let (mut alerts, mut firing, mut resolved_ms) = (Vec::new(), Vec::new(), sent.resolved_ms);
    for incident in &incidents {
        for (at, alert) in incident.alerts.iter().enumerate() {
            match alert.resolved_ms {
                Some(end_ms) if end_ms <= sent.resolved_ms => continue,
                Some(end_ms) => resolved_ms = resolved_ms.max(end_ms),
                None if alert.is_silenced && copied.is_err() => continue,
                None => firing.push((incident.id, at)),
            }
            alerts.push(postable(incident, alert, now));
        }
    }
    let has_changed = firing != sent.firing || resolved_ms != sent.resolved_ms;
    if !alerts.is_empty() && (has_changed || !(0..REPEAT_MS).contains(&(now - sent.at_ms))) {
        receiver.post("/api/v2/alerts", &alerts.into()).await?;
        (sent.at_ms, sent.firing, sent.resolved_ms) = (now, firing, resolved_ms);
        storage.write(DOCUMENT, &sent).await?;
    }
    copied
}

async fn copy_silences(
    receiver: &Receiver,
    storage: &Storage,
    sent: &mut Sent,
) -> Result<(), Failure> {
    let silences = storage.silences().await?.all;
    for silence in &silences {
        if let Entry::Vacant(entry) = sent.silences.entry(silence.id) {
            entry.insert(copy_silence(receiver, silence).await?);
            storage.write(DOCUMENT, sent).await?;
        }
    }
    for (id, copy) in sent.silences.clone() {
        if silences.iter().all(|silence| silence.id != id) {
            // Any answer will do: Alertmanager refuses to delete a silence that it has forgotten.
            let path = format!("/api/v2/silence/{copy}");
            receiver.send(Method::DELETE, &path, String::new()).await?;
            sent.silences.remove(&id);
            storage.write(DOCUMENT, sent).await?;
        }
    }
    Ok(())
}

/// Returns Alertmanager's id. A collector that was killed may have made the copy already, and a second
/// copy would keep the alerts silenced after the first one is deleted.
async fn copy_silence(receiver: &Receiver, silence: &Silence) -> Result<String, Failure> {
    let body = postable_silence(silence);
    let path = "/api/v2/silences?filter=source%3Dcatena";
    let all = receiver.send(Method::GET, path, String::new()).await;
    let all: Vec<Value> = all
        .ok()
        .and_then(|it| serde_json::from_slice(it.body()).ok())
        .unwrap_or_default();
    // Alertmanager writes fractions of a second in its own way.
    let end = |it: &Value| Some(it["endsAt"].as_str()?.split('.').next()?.to_owned());
    let is_copy = |it: &&Value| {
        it["status"]["state"] != "expired"
            && it["comment"] == body["comment"]
            && end(it) == end(&body)
    };
    let id = match all.iter().find(is_copy) {
        Some(copy) => copy["id"].clone(),
        None => {
            let answer = receiver.post("/api/v2/silences", &body).await?;
            serde_json::from_slice::<Value>(&answer).unwrap_or_default()["silenceID"].take()
        }
    };
    Ok(id.as_str().unwrap_or_default().to_owned())
}

fn postable(incident: &Incident, alert: &Alert, now_ms: i64) -> Value {
    let mut labels = json!({
        "alertname": format!("catena_{}", alert.kind.name()),
        "source": "catena",
        "service": alert.service,
        "incident": incident.id.to_string(),
    });
    if !alert.route.is_empty() {
        labels["route"] = alert.route.clone().into();
    }
    json!({
        "labels": labels,
        "annotations": {
            "summary": alert.to_string(),
            "description": cause_lines(&incident.causes).join("\n"),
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
    json!({
        "matchers": Vec::from_iter(matchers),
        "startsAt": exact_time(silence.created_ms),
        "endsAt": exact_time(silence.ends_ms),
        "createdBy": silence.author,
        "comment": format!("Catena silence {}. {}", silence.id, silence.comment),
    })
}
