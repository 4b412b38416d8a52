//! Notifies a webhook when an incident opens, gets another first cause, spreads from a member to services, or is resolved.

use serde_json::json;

use super::receiver::{Failure, Receiver};
use crate::alerts::{
    AlertKind, Alerts, Incident,
    record::Sent,
    text::{advice_lines, cause_lines},
};

/// The most notifications of an open incident, so that two close causes do not flood the receiver.
const FIRING_MAX: usize = 3;

pub(super) async fn update(receiver: &Receiver, alerts: &Alerts) -> Result<(), Failure> {
    let (incidents, mut sent) = (alerts.incidents(), alerts.record.get().webhook);
    let mut result = Ok(());
    for incident in &incidents {
        let Some(next) = next(incident, &sent.remove(&incident.id).unwrap_or_default()) else {
            continue;
        };
        let status = if next.is_resolved {
            "resolved"
        } else {
            "firing"
        };
        let mut lines = vec![format!("Incident {} is {status}", incident.id)];
        lines.extend(incident.alerts.iter().map(ToString::to_string));
        lines.extend(advice_lines(&incident.alerts));
        lines.extend(cause_lines(&incident.causes));
        let body = json!({ "status": status, "text": lines.join("\n"), "incident": incident });
        // Incidents of different systems can have the same number.
        let (opened, causes) = (incident.opened_ms, next.causes.len());
        let id = format!("incident-{}-{opened}-{status}-{causes}", incident.id);
        // A notification that the receiver refuses must not hold up the others.
        match receiver.notify(&id, &body).await {
            Ok(_) => {
                alerts
                    .record
                    .change(|it| it.webhook.insert(incident.id, next));
                let _repeated_later = alerts.record.sync().await;
            }
            Err(failure) => result = Err(failure),
        }
    }
    result
}

/// What the webhook knows after the notification that is due, if one is.
fn next(incident: &Incident, known: &Sent) -> Option<Sent> {
    let mut next = known.clone();
    if incident.resolved_ms.is_some() {
        // An incident that has come and gone while the webhook was down is still reported.
        let is_wanted = incident.alerts.iter().any(|it| !it.is_silenced);
        next.is_resolved |= is_wanted || !known.causes.is_empty();
    } else if !incident.is_silenced() && known.causes.len() < FIRING_MAX {
        let cause = incident.causes.first().map(|it| it.name.clone());
        let mut cause = cause.unwrap_or_default();
        // A lost member stays the first cause, and is less urgent than the services that fail after it.
        let mut are_members = incident
            .alerts
            .iter()
            .map(|it| it.kind == AlertKind::Member);
        if are_members.clone().any(|it| it) && !are_members.all(|it| it) {
            cause += " and services";
        }
        if !known.causes.contains(&cause) {
            next.causes.push(cause);
        }
    }
    (next != *known).then_some(next)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerts::{Alert, Signal};

    #[test]
    fn services_that_fail_after_a_member_are_notified_once() {
        let (mut incident, mut known) = (Incident::default(), Sent::default());
        let kinds = [AlertKind::Member, AlertKind::Errors, AlertKind::Latency];
        let is_notified = kinds.map(|kind| {
            incident.alerts.push(Alert {
                kind,
                service: String::new(),
                route: String::new(),
                started_ms: 0,
                resolved_ms: None,
                is_silenced: false,
                signal: Signal::Check,
                series: Vec::new(),
                detail: String::new(),
                advice: String::new(),
            });
            next(&incident, &known).map(|next| known = next).is_some()
        });
        assert_eq!(is_notified, [true, true, false]);
    }
}
