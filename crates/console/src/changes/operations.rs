//! Changes of orders, dead letters and silences. Their owners have no conditional writes, so the
//! state is compared just before the call.

use catena_api::order::{Reconciliation, State};
use catena_collector::alerts::NewSilence;
use catena_middleware::Result;
use catena_queue::dead_letters;
use maud::html;

use super::Plan;
use crate::{
    console::Console,
    errors::{invalid, not_found},
    language::t,
    pages::{alerts, orders},
    params::Params,
    secrets::hide,
    timeouts::part,
    user::User,
};

pub(super) async fn repair<'a>(
    console: &'a Console,
    action: &str,
    params: &Params,
) -> Result<Plan<'a>> {
    let order = part(console.chain.order(&params.text("id"))).await?;
    let (state, effect) = match action {
        "confirm" => (
            State::Confirmed,
            t(
                "The order takes any outstanding stock and payment, and is then confirmed.",
                "将补扣缺少的库存和款项，然后确认订单。",
            ),
        ),
        "cancel" => (
            State::Cancelled,
            t("Its stock and money are returned.", "将退回库存和款项。"),
        ),
        _ => (
            State::Unspecified,
            t("Its current step is retried now.", "将立即重试当前步骤。"),
        ),
    };

    Ok(Plan {
        object: order.id.clone(),
        preview: html! { (orders::timeline(&order)) p { (effect) } },
        state: format!("{} {}", order.state, order.history.len()),
        run: Box::pin(async move {
            let order = console.chain.repair(order.id, state).await?;
            Ok(order.state().as_str_name().to_owned().into())
        }),
    })
}

pub(super) async fn take_dead_letters<'a>(
    console: &'a Console,
    user: &User,
    action: &str,
    params: &Params,
) -> Result<Plan<'a>> {
    let (topic, group) = (params.text("topic"), params.text("group"));
    let queue = part(console.chain.queue()).await?;
    let letters = part(dead_letters::list(&*queue, &topic, &group)).await?;
    if letters.is_empty() {
        return Err(invalid(t(
            "this group has no dead letters",
            "该消费组没有死信",
        )));
    }

    let count = part(dead_letters::count(&*queue, &topic, &group)).await?;
    let positions = Vec::from_iter(letters.iter().map(|it| (it.partition, it.offset)));
    let replays = action == "replay";
    Ok(Plan {
        object: format!("{topic}/{group}"),
        preview: html! { p { (t("Dead letters: ", "死信数：")) (count) } (orders::letters(&letters, user)) },
        state: format!("{count} {positions:?}"),
        run: Box::pin(async move {
            let count = match replays {
                true => dead_letters::replay(&*queue, &topic, &group).await?,
                false => dead_letters::discard(&*queue, &topic, &group).await?,
            };
            Ok(format!("{count} {}", t("messages", "条消息")).into())
        }),
    })
}

/// The preview is a dry run.
pub(super) async fn reconcile(console: &Console) -> Result<Plan<'_>> {
    let report = console.chain.reconcile(true).await?;
    Ok(Plan {
        object: "orders".to_owned(),
        preview: html! {
            p { (summary(&report)) }
            ul { @for finding in &report.findings { li { (hide(finding)) } } }
        },
        state: report.findings.join("\n"),
        run: Box::pin(async { Ok(summary(&console.chain.reconcile(false).await?).into()) }),
    })
}

fn summary(report: &Reconciliation) -> String {
    format!(
        "{} {}, {} {}, {} {}",
        t("compared orders:", "已比对订单："),
        report.compared_orders,
        t("findings:", "差异："),
        report.findings.len(),
        t("need manual repair:", "需人工处理："),
        report.unresolved
    )
}

pub(super) async fn silence<'a>(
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

pub(super) async fn unsilence<'a>(console: &'a Console, params: &Params) -> Result<Plan<'a>> {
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
