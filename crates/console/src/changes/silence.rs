//! Changes of silences. The collector has no conditional writes, so the state is compared just before the call.

use catena_collector::alerts::NewSilence;
use catena_middleware::Result;
use maud::html;

use super::Plan;
use crate::{
    console::Console,
    errors::{invalid, not_found},
    language::t,
    pages::alerts,
    params::Params,
    secrets::hide,
    timeouts::part,
    user::User,
};

pub(super) async fn begin<'a>(
    console: &'a Console,
    user: &User,
    params: &Params,
) -> Result<Plan<'a>> {
    let duration = catena_text::duration(&params.text("duration")).map_err(invalid)?;
    let silence = NewSilence {
        service: Some(params.text("service")).filter(|name| !name.is_empty()),
        kind: None,
        severity: None,
        incident: params.optional("incident")?,
        author: user.name.clone(),
        comment: params.text("comment"),
        duration_ms: duration.as_millis().try_into().unwrap_or(u64::MAX),
    };
    silence.problem().map_or(Ok(()), |it| Err(invalid(it)))?;

    let incidents = part(console.collector.incidents()).await?;
    let chosen = incidents
        .iter()
        .filter(|it| silence.incident.is_none_or(|id| id == it.id));
    let mut covered = Vec::from_iter(chosen.flat_map(|incident| &incident.alerts));
    covered.retain(|it| {
        it.resolved_ms.is_none()
            && silence
                .service
                .as_ref()
                .is_none_or(|name| *name == it.service)
    });

    Ok(Plan {
        object: alerts::subject(silence.incident, silence.service.as_deref()),
        preview: html! {
            p { (t("No matching alert is delivered for ", "匹配的告警暂停发送，时长 ")) (params.text("duration")) }
            @if let Some(highest) = silence.highest_severity(&incidents) {
                p { (t("Highest severity that is silenced: ", "静默的最高级别：")) (alerts::severity(highest)) }
            }
            p { (t("Alerts that fire now: ", "当前触发的告警：")) (covered.len()) }
            ul { @for alert in &covered { li { (alerts::headline(alert)) } } }
        },
        state: covered
            .iter()
            .map(|it| format!("{} {} {:?} ", it.started_ms, it.is_silenced, it.severity()))
            .collect(),
        run: Box::pin(async move {
            let created = console.collector.silence(&silence).await?;
            Ok(format!("#{} {}", created.id, created.comment).into())
        }),
    })
}

pub(super) async fn end<'a>(console: &'a Console, params: &Params) -> Result<Plan<'a>> {
    let id: u64 = params.number("id")?;
    let silences = part(console.collector.silences()).await?;
    let silence = silences.into_iter().find(|silence| silence.id == id);
    let silence = silence.ok_or_else(|| not_found(&id.to_string()))?;
    Ok(Plan {
        object: alerts::subject(silence.incident, silence.service.as_deref()),
        preview: html! {
            p { (silence.author) ": " (hide(&silence.comment)) }
            p { (t("Matching alerts are delivered again.", "匹配的告警将恢复发送。")) }
        },
        state: silence.ends_ms.to_string(),
        run: Box::pin(async move {
            console.collector.unsilence(id).await?;
            Ok(format!("#{id}").into())
        }),
    })
}
