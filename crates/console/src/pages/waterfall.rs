//! One trace as a waterfall with its log lines, and the details of a span.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use catena_collector::traces::{Attributes, LogLine, Row, SpanKind, Trace};
use catena_middleware::Result;
use catena_util::secrets::attributes::{Secrets, without_secrets as hide};
use maud::{Html, html};

use crate::{
    console::Console,
    language::t,
    params::{Params, link, link_to},
    timeouts::{part, within},
    view::{Page, Paging, Tone, badge, micros, notice, percent, shorten, time},
};

/// Large traces take longer than other parts.
const TIME_LIMIT: Duration = Duration::from_secs(10);

const PAGE_ROWS: usize = 200;
const SLOWEST: usize = 3;

/// A log line shows this much until the user opens it.
const LINE_CHARS_MAX: usize = 300;

/// Deeper spans are not indented further.
const DEPTH_MAX: u32 = 20;

/// The number of colours in the style sheet.
const COLOURS: usize = 6;

pub(super) async fn page(console: &Console, params: &Params) -> Result<Page> {
    let id = params.text("id");
    let trace = match within(TIME_LIMIT, Box::pin(console.collector.trace(&id))).await {
        Err(error) if error.code() == 404 => {
            let text = t(
                "Waiting for the spans of this trace. They never arrive if it was not sampled, or is too old.",
                "正在等待此链路的 Span。如果它未被采样或已过期，则不会出现。",
            );
            return Ok(Page::new(t("Trace", "链路"), notice(text)));
        }
        trace => trace?,
    };

    let waits = waits(&trace);
    let slowest = slowest(&trace, &waits);
    let shows_all = params.text("spans") == "all";
    let is_shown =
        |at: &usize| shows_all || !is_minor(&trace, *at) || slowest.iter().any(|it| it.0 == *at);
    let shown = Vec::from_iter((0..trace.rows.len()).filter(is_shown));
    let page_of = |at: usize| shown.partition_point(|shown| *shown < at) / PAGE_ROWS;

    let cause = cause(&trace.rows);
    let paging = Paging::starting_at(cause.map_or(0, page_of), params, shown.len(), PAGE_ROWS)?;
    let services = Vec::from_iter(BTreeSet::from_iter(
        trace.rows.iter().map(|row| &*row.service),
    ));
    let content = html! {
        (facts(&trace))
        @if trace.is_unsampled {
            p.muted #unsampled { (t(
                "This trace was not sampled. It has only the requests and the calls to services that have failed or were slow.",
                "此链路未被采样，只记录了失败或缓慢的请求和服务调用。",
            )) }
        }
        @if let Some(at) = cause {
            @let row = &trace.rows[at];
            p.notice.bad #cause data-span={ "span-" (row.id) } {
                a href={ (params.link_with("page", page_of(at).to_string())) "#span-" (row.id) } { (row.service) ": " (hide(&row.name)) }
                (t(" has failed: ", " 失败：")) (hide(row.error.as_deref().unwrap_or_default()))
            }
        }
        section.card #slowest {
            h2 { (t("Slowest hops", "最慢的环节")) }
            ol {
                @for (at, row) in &slowest {
                    @let page = page_of(*at);
                    li {
                        a href={ (params.link_with("page", page.to_string())) "#span-" (row.id) } { (row.service) ": " (hide(&row.name)) }
                        " " (micros(row.self_us + waits[*at]))
                        span.muted {
                            " · " (percent(share(row.self_us + waits[*at], &trace)))
                            @if waits[*at] > 0 { (t(" · its message has waited ", " · 消息等待了 ")) (micros(waits[*at])) }
                        }
                    }
                }
            }
        }
        section.card.waterfall {
            div.axis {
                span {
                    @if shows_all { a href=(params.link_with("spans", "")) { (t("Fold short calls", "折叠短调用")) } }
                    @else if shown.len() < trace.rows.len() {
                        a href=(params.link_with("spans", "all")) { (t("Show short calls", "显示短调用")) " (" (trace.rows.len() - shown.len()) ")" }
                    }
                }
                span {}
                span.ticks { @for quarter in 0..=4 { span { (micros(trace.duration_us / 4 * quarter)) } } }
            }
            @for at in &shown[paging.range] {
                @let row = &trace.rows[*at];
                @let colour = services.binary_search(&&*row.service).unwrap_or(0) % COLOURS;
                (bar(&trace, row, waits[*at], colour, slowest[0].0 == *at))
                @for line in &row.logs { (log_line(line, row.depth + 1)) }
            }
            (paging.links)
        }
        @if !trace.logs.is_empty() {
            section.card {
                h2 { (t("Log lines without a span", "没有 Span 的日志")) }
                @for line in &trace.logs { (log_line(line, 0)) }
            }
        }
    };

    let title = trace.rows.first().map(|root| hide(&root.name).into_owned());
    Ok(Page::new(&title.unwrap_or(id), content))
}

/// The span that has caused the failure of a trace. From the outermost failed span, the search goes to
/// the failed span below it that has ended last: earlier failures were retried or tolerated.
fn cause(rows: &[Row]) -> Option<usize> {
    let (mut cause, mut below) = (None, 0..rows.len());
    let rank = |at: &usize| {
        let row = &rows[*at];
        (
            Reverse(row.depth),
            row.offset_us.saturating_add(row.duration_us),
        )
    };

    while let Some(at) = below
        .filter(|at| rows[*at].error.is_some())
        .max_by_key(rank)
    {
        let descendants = rows[at + 1..]
            .iter()
            .take_while(|row| row.depth > rows[at].depth);
        (cause, below) = (Some(at), at + 1..at + 1 + descendants.count());
    }
    cause
}

/// For each span that handles a message, the time since the end of its publication; otherwise 0.
fn waits(trace: &Trace) -> Vec<i64> {
    let mut ancestor_ends: Vec<i64> = Vec::new();
    let wait = |row: &Row| {
        ancestor_ends.truncate(row.depth as usize);
        let published = ancestor_ends
            .last()
            .filter(|_| row.kind == SpanKind::Consumer);
        let wait = published.map_or(0, |end| (row.offset_us - end).max(0));
        ancestor_ends.push(row.offset_us.saturating_add(row.duration_us));
        wait
    };
    trace.rows.iter().map(wait).collect()
}

/// The spans with the most own time and waiting, and their positions.
fn slowest<'a>(trace: &'a Trace, waits: &[i64]) -> Vec<(usize, &'a Row)> {
    let time = |(at, row): &(usize, &Row)| Reverse(row.self_us + waits[*at]);
    let mut rows = Vec::from_iter(trace.rows.iter().enumerate());
    if rows.len() > SLOWEST {
        rows.select_nth_unstable_by_key(SLOWEST, time);
        rows.truncate(SLOWEST);
    }
    rows.sort_by_key(time);
    rows
}

/// Whether a span is a successful call without children, events or log lines that takes under 2 % of the trace.
fn is_minor(trace: &Trace, at: usize) -> bool {
    let row = &trace.rows[at];
    let is_leaf = trace
        .rows
        .get(at + 1)
        .is_none_or(|next| next.depth <= row.depth);
    let is_plain = row.kind == SpanKind::Client && row.error.is_none() && row.events.is_empty();
    is_leaf && is_plain && row.logs.is_empty() && share(row.duration_us, trace) < 0.02
}

fn share(time_us: i64, trace: &Trace) -> f64 {
    time_us as f64 / trace.duration_us.max(1) as f64
}

fn facts(trace: &Trace) -> Html {
    let failed = trace.rows.iter().filter(|row| row.error.is_some()).count();
    let corrected = trace.rows.iter().filter(|row| row.clock_us != 0);
    let clocks = BTreeMap::from_iter(corrected.map(|row| (&row.service, row.clock_us)));
    html! {
        p.row {
            code { (trace.id) } (time(trace.start_us / 1000)) strong { (micros(trace.duration_us)) }
            span { (trace.rows.len()) (t(" spans", " 个 Span")) }
            @if failed > 0 { (badge(Tone::Bad, &format!("{failed} {}", t("failed", "个失败")))) }
            @if trace.dropped > 0 { (badge(Tone::Warning, &format!("{} {}", trace.dropped, t("dropped", "个已丢弃")))) }
            @if trace.logs_omitted > 0 { (badge(Tone::Warning, &format!("{} {}", trace.logs_omitted, t("log lines left out", "行日志未显示")))) }
            @for (service, clock_us) in clocks {
                @let direction = if clock_us > 0 { t("clock behind by", "时钟落后") } else { t("clock ahead by", "时钟超前") };
                (badge(Tone::Warning, &format!("{service}: {direction} {}", micros(clock_us.abs()))))
            }
        }
    }
}

/// The policy for content forbids inline styles, so the indent and the bar are SVG.
fn bar(trace: &Trace, row: &Row, wait_us: i64, colour: usize, is_slowest: bool) -> Html {
    let length = |share: f64| format!("{:.2}%", 100.0 * share);
    let source = link(
        "span",
        &[("trace", trace.id.as_bytes()), ("id", row.id.as_bytes())],
    );

    let name = hide(&row.name);
    html! {
        details.span.slowest[is_slowest].failing[row.error.is_some()] id={ "span-" (row.id) } data-colour=(colour) {
            summary {
                span.name title={ (row.service) ": " (name) } {
                    svg width=(row.depth.min(DEPTH_MAX) * 9) height="1" aria-hidden="true" {}
                    b { (row.service) } " " (name)
                }
                span.number {
                    @if row.error.is_some() { (badge(Tone::Bad, t("failed", "失败"))) }
                    @else if is_slowest { (badge(Tone::Warning, t("slowest", "最慢"))) }
                    @else if row.is_orphan { (badge(Tone::Plain, t("no parent", "缺父级"))) }
                    @else if !row.events.is_empty() { span.muted title=(hide(&row.events)) { "◆" } }
                    " " (micros(row.duration_us))
                }
                svg.bar height="12" aria-hidden="true" {
                    @if wait_us > 0 { rect x=(length(share(row.offset_us - wait_us, trace))) y="5" width=(length(share(wait_us, trace))) height="2" {} }
                    rect x=(length(share(row.offset_us, trace).min(0.997))) width=(length(share(row.duration_us, trace).max(0.003))) height="12" rx="2" {}
                }
            }
            div data-source=(source) {}
        }
    }
}

fn log_line(line: &LogLine, depth: u32) -> Html {
    let tone = match &*line.level {
        "error" | "fatal" => Tone::Bad,
        "warn" => Tone::Warning,
        _ => Tone::Plain,
    };

    let (message, mut secrets) = (hide(&line.message), Secrets::default());
    let field = |(key, value): (&String, &String)| format!(" {key}={}", secrets.hide(key, value));
    let fields = String::from_iter(line.attributes.iter().map(field));
    let sign = if line.offset_us < 0 { "−" } else { "+" };
    html! {
        details.log {
            summary {
                svg width=(depth.min(DEPTH_MAX) * 9) height="1" aria-hidden="true" {}
                (badge(tone, if line.level.is_empty() { "log" } else { &line.level }))
                span.muted { " " (sign) (micros(line.offset_us.abs())) " " }
                code { (shorten(&message, LINE_CHARS_MAX)) span.muted { (shorten(&fields, LINE_CHARS_MAX)) } }
            }
            div { pre { (line.service) ": " (message) } (attributes(&line.attributes)) }
        }
    }
}

/// The script reads this when the user opens a row.
pub(crate) async fn span(console: &Console, params: &Params) -> Result<Html> {
    let span = part(
        console
            .collector
            .span(&params.text("trace"), &params.text("id")),
    )
    .await?;

    Ok(html! {
        @if let Some(error) = &span.error { p.problem { (t("Failed: ", "失败：")) (hide(error)) } }
        p { strong { (hide(&span.name)) } " " (badge(Tone::Plain, span.kind.as_str())) }
        (attributes(&span.attributes))
        @for event in &span.events {
            p { "◆ " strong { (hide(&event.name)) } span.muted { " +" (micros(event.offset_us)) } }
            (attributes(&event.attributes))
        }
        @for link in &span.links {
            p { a href={ (link_to("trace", "id", &link.trace)) "#span-" (link.span) } { (t("Linked trace ", "关联的链路 ")) (link.trace) } }
        }
        p { strong { (t("Process", "进程")) } }
        (attributes(&span.resource))
    })
}

/// Files of earlier releases, and the spans of Catena's own services, can have secrets.
fn attributes(attributes: &Attributes) -> Html {
    let mut secrets = Secrets::default();
    html! {
        dl.facts { @for (key, value) in attributes { dt { (key) } dd { code { (secrets.hide(key, value)) } } } }
    }
}
