//! What the scaler has done, as cards of the pages of services. Without a scaler, they are left out.

use catena_scaler::{Reason, Record};
use maud::{Html, html};

use crate::{
    console::Console,
    errors::unavailable,
    language::t,
    params::link_to,
    timeouts::part,
    user::User,
    view::{Tone, badge, card, table, time},
};

async fn records(console: &Console) -> Vec<Record> {
    let read = async {
        Record::all(&console.app, &console.collector)
            .await
            .map_err(unavailable)
    };
    // The other parts of the page show the errors of the store.
    part(read).await.unwrap_or_default()
}

pub(super) async fn overview(console: &Console, user: &User) -> Html {
    let records = records(console).await;
    html! { @if !records.is_empty() { (card(t("Autoscaling", "自动扩缩容"), &counts(&records, user))) } }
}

pub(super) async fn decisions(console: &Console, user: &User, service: &str) -> Html {
    let mut records = records(console).await;
    records.retain(|record| record.service == service);
    let Some(record) = records.first() else {
        return Html::default();
    };

    let rows = html! {
        @for decision in &record.decisions {
            tr {
                td { (time(decision.time_ms)) }
                td { (decision.from) @if decision.to != decision.from { " → " (decision.to) } }
                td { (reason(decision.reason)) }
                td { @for input in &decision.inputs { div { (input) } } }
            }
        }
    };

    let titles = [
        t("Time", "时间"),
        t("Instances", "实例"),
        t("Reason", "原因"),
        t("Inputs", "输入"),
    ];
    card(
        t("Autoscaling", "自动扩缩容"),
        &html! { (counts(&records, user)) (table(&titles, &rows)) },
    )
}

fn counts(records: &[Record], user: &User) -> Html {
    let rows = html! {
        @for record in records {
            @let tone = if record.ready < record.desired { Tone::Warning } else { Tone::Good };
            tr {
                td { a href=(link_to("service", "name", &record.service)) { (record.service) } }
                td { (badge(tone, &format!("{} / {}", record.ready, record.desired))) div.muted { (user.quote(&record.problem)) } }
                td { (record.min) " – " (record.max) }
                td { (record.load()) }
            }
        }
    };

    let titles = [
        t("Service", "服务"),
        t("Ready", "就绪"),
        t("Range", "范围"),
        t("Load, of the target", "负载（占目标）"),
    ];
    table(&titles, &rows)
}

fn reason(reason: Reason) -> &'static str {
    let chinese = match reason {
        Reason::Load => "按输入指标",
        Reason::Minimum => "已达最小值",
        Reason::Maximum => "已达最大值",
        Reason::Growth => "15 秒内最多增加 4 个或 100 %",
        Reason::Stabilization => "等待 scale-down-after",
        Reason::MissingMetric => "缺少指标，不缩容",
    };
    t(reason.text(), chinese)
}
