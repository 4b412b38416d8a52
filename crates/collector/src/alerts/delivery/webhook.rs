//! Notifies a webhook when an incident opens, worsens or is resolved, and reminds it in between.

use catena_util::{millis, now_ms};
use serde::Serialize;
use serde_json::{Value, json};

use super::receiver::{Failure, Outcome, Receiver};
use crate::alerts::{
    Alert, Alerts, Incident,
    record::Sent,
    text::{advice_lines, cause_lines},
};

/// The default time between two notifications of an open incident, in buckets: 4 hours.
pub(crate) const REPEAT_BUCKETS: u32 = 1440;

/// The most first causes that notify, so that close causes do not flood the receiver.
const CAUSES_MAX: usize = 3;

/// Why a notification is sent.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Reason {
    Opened,
    Escalated,
    NewAlert,
    NewCause,
    Reminder,
    Resolved,
    Test,
}

pub(super) async fn update(receiver: &Receiver, alerts: &Alerts) -> Result<Outcome, Failure> {
    let (incidents, mut sent) = (alerts.incidents(), alerts.record.get().webhook);
    let mut result = Ok(Outcome::NothingDue);
    for incident in &incidents {
        let (known, now) = (sent.remove(&incident.id).unwrap_or_default(), now_ms());
        let Some(reason) = due(incident, &known, now, millis(receiver.repeat_interval)) else {
            continue;
        };

        // A notification that the receiver refuses must not hold up the others.
        match receiver
            .notify(&id(incident, &known), &body(incident, reason))
            .await
        {
            Ok(_) => {
                let next = after_notification(incident, known, now);
                alerts
                    .record
                    .change(|it| it.webhook.insert(incident.id, next));
                let _repeated_later = alerts.record.sync().await;
                result = result.and(Ok(Outcome::Done));
            }
            Err(failure) => result = Err(failure),
        }
    }
    result
}

pub(super) async fn test(receiver: &Receiver, incident: &Incident) -> Result<(), Failure> {
    let id = format!("test-{:016x}", rand::random::<u64>());
    receiver
        .notify(&id, &body(incident, Reason::Test))
        .await
        .map(drop)
}

/// The reason for a notification, if one is due.
fn due(incident: &Incident, known: &Sent, now_ms: i64, repeat_ms: i64) -> Option<Reason> {
    let is_known = !known.causes.is_empty();
    let mut news = Vec::from_iter(incident.alerts.iter().filter(|it| !it.is_silenced));
    if incident.resolved_ms.is_some() {
        // An incident that has come and gone while the webhook was down is still reported.
        let is_wanted = is_known || !news.is_empty();
        return (is_wanted && !known.is_resolved).then_some(Reason::Resolved);
    }

    news.retain(|it| !known.alerts.contains(&(it.key(), it.worsened_ms())));
    if incident.is_silenced() {
        None
    } else if !is_known {
        Some(Reason::Opened)
    } else if news.iter().any(|it| it.escalated_ms.is_some()) {
        Some(Reason::Escalated)
    } else if !news.is_empty() {
        Some(Reason::NewAlert)
    } else if new_cause(incident, known).is_some() {
        Some(Reason::NewCause)
    } else {
        // The clock may have been set back.
        (now_ms.abs_diff(known.at_ms) >= repeat_ms.cast_unsigned()).then_some(Reason::Reminder)
    }
}

fn new_cause(incident: &Incident, known: &Sent) -> Option<String> {
    let cause = incident
        .causes
        .first()
        .map(|it| it.name.clone())
        .unwrap_or_default();
    (known.causes.len() < CAUSES_MAX && !known.causes.contains(&cause)).then_some(cause)
}

fn after_notification(incident: &Incident, mut known: Sent, at_ms: i64) -> Sent {
    known.causes.extend(new_cause(incident, &known));
    let is_resolved = incident.resolved_ms.is_some();
    let alerts = incident.alerts.iter().filter(|_| !is_resolved);
    Sent {
        causes: known.causes,
        is_resolved,
        alerts: alerts.map(|it| (it.key(), it.worsened_ms())).collect(),
        at_ms,
    }
}

fn status(incident: &Incident) -> &'static str {
    incident.resolved_ms.map_or("firing", |_| "resolved")
}

/// Receivers drop a notification whose id they know, so only a retry has the same id.
fn id(incident: &Incident, known: &Sent) -> String {
    // Incidents of different systems can have the same number.
    let (number, opened, status) = (incident.id, incident.opened_ms, status(incident));
    let worsened = incident
        .alerts
        .iter()
        .map(Alert::worsened_ms)
        .max()
        .unwrap_or(opened);
    format!(
        "incident-{number}-{opened}-{status}-{worsened}-{}",
        known.at_ms
    )
}

fn body(incident: &Incident, reason: Reason) -> Value {
    let status = status(incident);
    let note = match reason {
        Reason::Opened | Reason::Resolved => "",
        Reason::Escalated => ", and has become more severe",
        Reason::NewAlert => ", and has a new alert",
        Reason::NewCause => ", and has another likely cause",
        Reason::Reminder => " (reminder)",
        Reason::Test => " (test)",
    };

    let line = |alert: &Alert| match alert.is_firing() {
        true => format!("{alert} [{}]", alert.severity().name()),
        false => format!("{alert} [resolved]"),
    };
    let mut lines = vec![format!("Incident {} is {status}{note}", incident.id)];
    lines.extend(incident.alerts.iter().map(line));
    lines.extend(advice_lines(&incident.alerts));
    lines.extend(cause_lines(&incident.causes));

    json!({
        "status": status,
        "reason": reason,
        "severity": incident.worst_alert().map(Alert::severity),
        "text": lines.join("\n"),
        "incident": incident,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::alerts::{AlertKind, Signal};

    #[test]
    fn each_new_alert_rise_and_reminder_notifies_once_with_its_own_id() {
        let (mut incident, mut known, mut ids) =
            (Incident::default(), Sent::default(), BTreeSet::new());
        let mut notify = |incident: &Incident, now_ms| {
            let reason = due(incident, &known, now_ms, 100)?;
            assert!(ids.insert(id(incident, &known)));
            known = after_notification(incident, known.clone(), now_ms);
            assert_eq!(due(incident, &known, now_ms, 100), None);
            Some(reason)
        };

        for (now_ms, kind) in (1..).zip(AlertKind::ALL) {
            incident
                .alerts
                .push(Alert::new(kind, ("shop", ""), Signal::Check, now_ms));
            let expected = if now_ms == 1 {
                Reason::Opened
            } else {
                Reason::NewAlert
            };
            assert_eq!(notify(&incident, now_ms), Some(expected));
        }

        incident.alerts[0].escalated_ms = Some(50);
        assert_eq!(notify(&incident, 50), Some(Reason::Escalated));
        assert_eq!(notify(&incident, 149), None);
        assert_eq!(notify(&incident, 150), Some(Reason::Reminder));
        assert_eq!(notify(&incident, 250), Some(Reason::Reminder));

        incident
            .alerts
            .iter_mut()
            .for_each(|it| it.is_silenced = true);
        assert_eq!(notify(&incident, 400), None);

        incident.resolved_ms = Some(500);
        assert_eq!(notify(&incident, 500), Some(Reason::Resolved));
        assert_eq!(notify(&incident, 900), None);
    }
}
