//! The search for traces.

use std::time::Duration;

use catena_collector::traces::{Search, Sort, Status, TraceSummary};
use catena_middleware::Result;
use catena_util::now_ms;
use maud::{Html, html};

use crate::{
    console::Console,
    errors::invalid,
    language::t,
    params::{Params, link_to},
    secrets::hide,
    timeouts::part,
    view::{Page, Tone, badge, field, micros, problem, select, shorten, table, time, time_range},
};

const RESULTS: usize = 100;

/// Clients choose these texts. The page of a trace has them whole.
const HOST_CHARS_MAX: usize = 32;
const PATH_CHARS_MAX: usize = 48;

pub(super) async fn list(console: &Console, params: &Params) -> Result<Page> {
    let (found, services) = tokio::join!(
        part(find(console, params)),
        part(console.collector.traced_services())
    );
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
    let sorts = [
        ("newest", t("newest", "最新")),
        ("oldest", t("oldest", "最早")),
        ("slowest", t("slowest", "最慢")),
        ("fastest", t("fastest", "最快")),
    ];

    let content = html! {
        form.card.stack {
            div.row {
                (select(t("Service", "服务"), "service", &chosen, &services))
                (input(t("Version", "版本"), "version", ""))
                (input(t("Route or span", "路由或 Span"), "name", "GET /ping"))
                (select(t("Status", "状态"), "status", &params.text("status"), &[any, ("ok", t("succeeded", "成功")), ("error", t("failed", "失败"))]))
                (input(t("Attributes", "属性"), "attributes", r#"key=value, key="a, b""#))
            }
            div.row {
                (time_range::fields(&params.text("since"), &params.text("until")))
                (input(t("At least", "最短耗时"), "min", "100ms"))
                (input(t("At most", "最长耗时"), "max", "2s"))
                (select(t("Order", "排序"), "sort", &params.text("sort"), &sorts))
                button.primary { (t("Search", "搜索")) }
            }
        }
        section.card {
            (found.as_ref().map_or_else(problem, |found| summaries(&found.traces)))
            (page_links(params, found.as_ref().ok()))
        }
    };

    let page = Page::new(t("Traces", "链路"), content);
    let is_expensive = Sort::of(&params.text("sort")).is_some_and(Sort::is_by_duration);
    Ok(if is_expensive { page.once() } else { page })
}

/// A page of results.
struct Found {
    traces: Vec<TraceSummary>,
    has_previous: bool,
    has_next: bool,
}

/// The page before a trace is the page after it in the opposite order.
async fn find(console: &Console, params: &Params) -> Result<Found> {
    let (mut search, before) = (search(params)?, params.text("before"));
    let is_backwards = !before.is_empty();
    if is_backwards {
        (search.sort, search.after) = (search.sort.reversed(), before);
    }

    let mut traces = console.collector.search_traces(&search).await?;
    let has_more = traces.len() > RESULTS;
    traces.truncate(RESULTS);
    if is_backwards {
        traces.reverse();
    }

    Ok(Found {
        traces,
        has_previous: if is_backwards {
            has_more
        } else {
            !search.after.is_empty()
        },
        has_next: is_backwards || has_more,
    })
}

fn page_links(params: &Params, found: Option<&Found>) -> Html {
    let link = |before: &str, after: &str| {
        params.link_with_all(&[("before", before.as_bytes()), ("after", after.as_bytes())])
    };
    let first = found
        .filter(|it| it.has_previous)
        .and_then(|it| it.traces.first());

    let last = found
        .filter(|it| it.has_next)
        .and_then(|it| it.traces.last());
    let is_first_page = params.bytes("before").is_empty() && params.bytes("after").is_empty();
    html! {
        @if !is_first_page || last.is_some() {
            p.row {
                @if !is_first_page { a.button #first-page href={ "traces" (link("", "")) } { (t("First page", "第一页")) } }
                @if let Some(first) = first { a.button #previous href={ "traces" (link(&first.id, "")) } { (t("Previous", "上一页")) } }
                @if let Some(last) = last { a.button #next href={ "traces" (link("", &last.id)) } { (t("Next", "下一页")) } }
            }
        }
    }
}

/// Parses `key=value, key="value, with a comma"`.
fn attributes(text: &str) -> Result<Vec<(String, String)>> {
    let (mut pairs, mut rest) = (Vec::new(), text);
    let is_between = |c: char| c.is_whitespace() || c == ',' || c == '，';
    while !rest.trim_start_matches(is_between).is_empty() {
        let pair = rest
            .trim_start_matches(is_between)
            .split_once('=')
            .filter(|it| !it.0.contains(','));
        let (key, after) = pair.ok_or_else(|| {
            invalid(t(
                "write an attribute as key=value, and a value with a comma in double quotes",
                "属性的格式为 key=value；含逗号的值请加双引号",
            ))
        })?;
        let after = after.trim();

        let value;
        let quoted = after.strip_prefix('"').and_then(|it| {
            it.split_once("\",")
                .or_else(|| Some((it.strip_suffix('"')?, "")))
        });
        (value, rest) = quoted
            .or(after.split_once([',', '，']))
            .unwrap_or((after, ""));
        pairs.push((key.trim().to_owned(), value.trim().to_owned()));
    }
    Ok(pairs)
}

fn search(params: &Params) -> Result<Search> {
    let duration = |name| -> Result<Option<Duration>> {
        let text = Some(params.text(name)).filter(|text| !text.is_empty());
        text.map(|text| catena_text::duration(&text).map_err(invalid))
            .transpose()
    };

    let (now, period) = (now_ms(), duration("since").unwrap_or_default());
    Ok(Search {
        service: params.text("service"),
        version: params.text("version"),
        name: params.text("name"),
        status: match &*params.text("status") {
            "" => None,
            "ok" => Some(Status::Ok),
            "error" => Some(Status::Error),
            _ => return Err(invalid("status: expected ok or error")),
        },
        min_duration: duration("min")?,
        max_duration: duration("max")?,
        attributes: attributes(&params.text("attributes"))?,
        period,
        after_key: None,
        id: String::new(),
        since_ms: time_range::read(params, "since", now)?.filter(|_| period.is_none()),
        until_ms: time_range::read(params, "until", now)?,
        sort: match &*params.text("sort") {
            "" => Sort::Newest,
            name => Sort::of(name)
                .ok_or_else(|| invalid("sort: expected newest, oldest, slowest or fastest"))?,
        },
        after: params.text("after"),
        // One more tells whether there is a further page.
        limit: Some(RESULTS + 1),
    })
}

/// A table of the traces that have a span with this attribute.
pub async fn traces_with(console: &Console, attribute: &str, value: &str) -> Result<Html> {
    let search = Search {
        attributes: vec![(attribute.to_owned(), value.to_owned())],
        ..Search::default()
    };
    Ok(summaries(&console.collector.search_traces(&search).await?))
}

pub(super) fn summaries(traces: &[TraceSummary]) -> Html {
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
                td { (shorten(&hide(&trace.host), HOST_CHARS_MAX)) }
                td { (shorten(&hide(&trace.path), PATH_CHARS_MAX)) }
                td.number.failed[trace.status >= Some(500)] { @if let Some(status) = trace.status { (status) } }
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
            t("Host", "主机"),
            t("Path", "路径"),
            t("#Status", "#状态码"),
            t("#Spans", "#Span 数"),
            t("#Duration", "#耗时"),
        ],
        &rows,
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_quoted_value_can_have_commas() {
        let pairs = super::attributes(r#" a = 1, sql="SET b=1, c=2", d="e", "#).unwrap();
        let pairs = Vec::from_iter(pairs.iter().map(|(key, value)| (&**key, &**value)));
        assert_eq!(pairs, [("a", "1"), ("sql", "SET b=1, c=2"), ("d", "e")]);
        assert!(super::attributes("a=1, 2").is_err());
    }
}
