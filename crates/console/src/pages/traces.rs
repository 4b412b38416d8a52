//! The search for traces.

use std::time::Duration;

use catena_middleware::Result;
use catena_observe::traces::{Search, Status, TraceSummary};
use maud::{Markup, html};

use super::Page;
use crate::{
    console::{Console, invalid, part},
    params::{Params, link_to},
    secrets::hide,
    view::{Tone, badge, field, micros, problem, select, t, table, time},
};

const RESULTS: usize = 100;

pub(super) async fn list(console: &Console, params: &Params) -> Result<Page> {
    let found = async { console.collector.search_traces(&search(params)?).await };
    let (found, services) = tokio::join!(part(found), part(console.collector.traced_services()));
    let (chosen, mut services) = (params.text("service"), services.unwrap_or_default());
    if !chosen.is_empty() && !services.contains(&chosen) {
        services.push(chosen.clone());
    }
    let any = ("", t("any", "全部"));
    let services = Vec::from_iter(
        [any]
            .into_iter()
            .chain(services.iter().map(|it| (&**it, &**it))),
    );
    let input = |label, name, example| field(label, name, &params.text(name), example);
    let content = html! {
        form.card.row {
            (select(t("Service", "服务"), "service", &chosen, &services))
            (input(t("Route or span", "路由或 Span"), "name", "POST /orders"))
            (select(t("Status", "状态"), "status", &params.text("status"), &[any, ("ok", t("succeeded", "成功")), ("error", t("failed", "失败"))]))
            (input(t("At least", "最短耗时"), "min", "100ms"))
            (input(t("At most", "最长耗时"), "max", "2s"))
            (input(t("Attributes", "属性"), "attributes", "key=value, key=value"))
            button.primary { (t("Search", "搜索")) }
        }
        section.card { (found.as_deref().map_or_else(problem, summaries)) }
    };
    Ok(Page::new(t("Traces", "链路"), content))
}

fn search(params: &Params) -> Result<Search> {
    let duration = |name| -> Result<Option<Duration>> {
        let text = Some(params.text(name)).filter(|text| !text.is_empty());
        text.map(|text| catena_text::duration(&text).map_err(invalid))
            .transpose()
    };
    let attribute = |pair: &str| {
        let (key, value) = pair.split_once('=').ok_or_else(|| {
            invalid(t(
                "write an attribute as key=value",
                "属性的格式为 key=value",
            ))
        })?;
        Ok((key.trim().to_owned(), value.trim().to_owned()))
    };
    Ok(Search {
        service: params.text("service"),
        name: params.text("name"),
        status: match &*params.text("status") {
            "" => None,
            "ok" => Some(Status::Ok),
            "error" => Some(Status::Error),
            _ => return Err(invalid("status: expected ok or error")),
        },
        min_duration: duration("min")?,
        max_duration: duration("max")?,
        attributes: catena_text::list(&params.text("attributes"))
            .map(attribute)
            .collect::<Result<_>>()?,
        limit: Some(RESULTS),
        ..Search::default()
    })
}

pub(super) fn summaries(traces: &[TraceSummary]) -> Markup {
    let longest = traces
        .iter()
        .map(|it| it.duration_us)
        .max()
        .unwrap_or(0)
        .max(1);
    let rows = html! {
        @for trace in traces {
            tr id={ "trace " (trace.id) } {
                td { (time(trace.start_us / 1000)) }
                td { (trace.service) }
                td {
                    a href=(link_to("trace", "id", &trace.id)) { (hide(&trace.name)) }
                    @if trace.errors > 0 { " " (badge(Tone::Bad, &format!("{} {}", trace.errors, t("failed", "个失败")))) }
                }
                td.number { (trace.spans) }
                td.number {
                    (micros(trace.duration_us)) " "
                    svg.meter width="120" height="8" aria-hidden="true" {
                        rect height="8" rx="2" width=(format!("{:.0}", 2.0 + 118.0 * trace.duration_us as f64 / longest as f64)) {}
                    }
                }
            }
        }
    };
    table(
        &[
            t("Start", "开始时间"),
            t("Service", "服务"),
            t("Request", "请求"),
            t("#Spans", "#Span 数"),
            t("#Duration", "#耗时"),
        ],
        &rows,
    )
}
