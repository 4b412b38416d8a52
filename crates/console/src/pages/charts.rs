//! Rate, errors and latency of a service, a route or a version over time, with the changes beside them.

use std::ops::Range;

use catena_client::request;
use catena_collector::{
    charts::{Chart, OTHER_ROUTES, Point, Selection},
    topology::Summary,
    traces::Search,
};
use catena_config::{DocumentName, Meta, SHARED, center::HistoryEntry};
use catena_middleware::Result;
use catena_util::{now_ms, task::try_join_all};
use maud::{Html, html};

use super::{documents, services};
use crate::{
    console::Console,
    errors::invalid,
    language::t,
    params::{Params, link, link_to},
    secrets::hide,
    timeouts::part,
    user::User,
    view::{
        Page, card,
        chart::{Column, Line, Mark, Plot},
        failures, figure_cells, figure_titles, hidden, millis, notice, percent, problem, rate,
        select, shorten, table, time, time_range,
    },
};

const HOUR_MS: i64 = 3_600_000;
const RANGE_MAX_MS: i64 = 24 * HOUR_MS;

/// The most marks, the latest ones. More would cover the lines.
const MARKS_MAX: usize = 30;

/// Figures count when they arrive, which is up to this long after a request has ended.
const ARRIVAL_MS: i64 = 10_000;

pub(super) async fn page(console: &Console, user: &User, params: &Params) -> Result<Page> {
    if params.text("service").is_empty() {
        return choose_service(console).await;
    }

    let (range, is_cut) = range(params)?;
    let selection = Selection {
        service: params.text("service"),
        route: params.text("route"),
        version: params.text("version"),
        since_ms: range.start,
        until_ms: range.end,
    };
    let (chart, publications, has_traced_version) = tokio::join!(
        part(console.collector.chart(&selection)),
        part(publications(console, user, &selection.service, &range)),
        has_traced_version(console, &selection),
    );

    let content = html! {
        (form(params, &selection, chart.as_ref().unwrap_or(&Chart::default())))
        div { @if is_cut { (notice(t("A chart shows at most a day. This is the last day of the time range.", "图表最多显示一天，以下是该时间范围的最后一天。"))) } }
        @match &chart {
            Ok(chart) => ((View { selection: &selection, chart, has_traced_version }).draw(params, publications)),
            Err(error) => (problem(error)),
        }
    };

    let title = format!(
        "{} {} {}",
        selection.service,
        hide(&selection.route),
        selection.version
    );
    Ok(Page::new(title.trim_end(), content))
}

async fn choose_service(console: &Console) -> Result<Page> {
    let names = services::names(console).await.0?;
    let rows = html! { @for name in &names { tr { td { a href=(link_to("charts", "service", name)) { (name) } } } } };
    let content = html! { section.card { (table(&[t("Service", "服务")], &rows)) } };
    Ok(Page::new(t("Charts", "图表"), content))
}

/// The time range, and whether it was too long.
fn range(params: &Params) -> Result<(Range<i64>, bool)> {
    let now = now_ms();
    let until = time_range::read(params, "until", now)?.unwrap_or(now);
    let since = time_range::read(params, "since", now)?.unwrap_or(until - HOUR_MS);
    if since >= until {
        return Err(invalid(t(
            "the time range must begin before it ends",
            "起始时间必须早于截止时间",
        )));
    }
    let earliest = until - RANGE_MAX_MS;
    Ok((since.max(earliest)..until, since < earliest))
}

/// Spans need not name the version under which their instance is registered.
async fn has_traced_version(console: &Console, selection: &Selection) -> bool {
    let search = Search {
        service: selection.service.clone(),
        version: selection.version.clone(),
        until_ms: Some(0),
        ..Search::default()
    };
    !search.version.is_empty() && part(console.collector.search_traces(&search)).await.is_ok()
}

/// The publications of the service's documents, with those of its profiles and of all applications.
async fn publications(
    console: &Console,
    user: &User,
    service: &str,
    range: &Range<i64>,
) -> Result<Vec<Mark>> {
    let (store, prefix) = (&console.store, console.store.prefix("config-meta"));
    let mut apps = vec![service, store.main_name(service), SHARED];
    apps.dedup();

    let prefixes = apps
        .iter()
        .flat_map(|app| ['/', '@'].map(|end| format!("{prefix}{app}{end}")));
    let metas =
        try_join_all(prefixes.map(|prefix| store.records(request::get_prefix(prefix)))).await?;
    let mut changed = Vec::from_iter(metas.iter().flatten().filter_map(|kv| {
        let (app, doc) = str::from_utf8(kv.key.get(prefix.len()..)?)
            .ok()?
            .split_once('/')?;
        let at_ms = serde_json::from_slice::<Meta>(&kv.value)
            .ok()?
            .at_ms
            .cast_signed();
        let name = DocumentName::new(console.app.namespace(), app, doc).ok()?;
        (at_ms >= range.start).then_some((at_ms, name))
    }));

    changed.sort_by_key(|(at_ms, _)| (*at_ms >= range.end, -at_ms));
    changed.truncate(MARKS_MAX);

    let histories = try_join_all(changed.iter().map(|(_, name)| store.history(name, user)));

    let mut marks = Vec::new();
    for ((_, name), history) in changed.iter().zip(histories.await?) {
        marks.extend(history.iter().map(|entry| publication(name, entry)));
    }
    marks.retain(|it| range.contains(&it.at_ms));
    Ok(marks)
}

fn publication(name: &DocumentName, entry: &HistoryEntry) -> Mark {
    let meta = &entry.meta;
    let (app, doc) = (name.app().app(), name.doc());
    let mut text = format!("{} {app}/{doc} v{}", t("Published", "已发布"), meta.version);
    for detail in [&entry.shown_author(), &meta.comment]
        .into_iter()
        .filter(|it| !it.is_empty())
    {
        text += &format!(" · {}", shorten(&hide(detail), 80));
    }
    Mark {
        at_ms: meta.at_ms.cast_signed(),
        text,
        link: documents::link_of(app, doc),
    }
}

fn form(params: &Params, selection: &Selection, chart: &Chart) -> Html {
    let (mut since, until) = (params.text("since"), params.text("until"));
    if since.is_empty() && until.is_empty() {
        since += "1h";
    }

    let choices = [
        ("15m", t("15 min", "15 分钟")),
        ("1h", t("1 h", "1 小时")),
        ("6h", t("6 h", "6 小时")),
        ("24h", t("24 h", "24 小时")),
    ];

    html! {
        form.card.row {
            (hidden(&[("service", &selection.service)]))
            (choice(t("Route or topic", "路由或主题"), "route", &selection.route, chart.routes.iter()))
            (choice(t("Version", "版本"), "version", &selection.version, chart.versions.keys()))
            (time_range::fields(&since, &until))
            button.primary { (t("Show", "显示")) }
            span.row.grow {
                @for (value, title) in choices {
                    a.tab href=(params.link_with_all(&[("since", value.as_bytes()), ("until", &[])]))
                        aria-current=[(since == value && until.is_empty()).then_some("true")] { (title) }
                }
            }
            a.button href=(link_to("service", "name", &selection.service)) { (t("Instances", "实例")) }
        }
    }
}

fn choice<'a>(
    label: &str,
    name: &str,
    chosen: &'a str,
    known: impl Iterator<Item = &'a String>,
) -> Html {
    let mut options = vec![("", t("all", "全部"))];
    options.extend(known.filter(|it| !it.is_empty()).map(|it| (&**it, &**it)));
    if options.iter().all(|(value, _)| *value != chosen) {
        options.push((chosen, chosen));
    }
    select(label, name, chosen, &options)
}

/// What a plot shows.
#[derive(Clone, Copy)]
enum Measure {
    Rate,
    Errors,
    Latency,
}

struct View<'a> {
    selection: &'a Selection,
    chart: &'a Chart,
    has_traced_version: bool,
}

impl View<'_> {
    fn draw(&self, params: &Params, publications: Result<Vec<Mark>>) -> Html {
        let failure = publications.as_ref().err().map(problem);
        let mut marks = publications.unwrap_or_default();
        marks.extend(self.chart.new_versions.iter().map(|it| Mark {
            at_ms: it.at_ms,
            text: format!("{} {}", t("New version", "新版本"), it.version),
            link: params.link_with("version", &it.version),
        }));
        marks.sort_by_key(|it| it.at_ms);

        let marks = &marks[marks.len().saturating_sub(MARKS_MAX)..];
        let is_empty = self
            .chart
            .points
            .iter()
            .all(|it| it.own.count + it.of_callers.count == 0);

        html! {
            div { @if is_empty { (notice(t("The collector has no such requests in this time range. It keeps metrics for a day.", "采集器在此时间范围内没有这类请求。指标保留一天。"))) } }
            div {
                @if self.chart.selected_routes.iter().any(|it| *it != self.selection.route) {
                    p.muted { (t("The pattern covers: ", "该模式包含：")) (shorten(&Vec::from_iter(self.chart.selected_routes.iter().cloned()).join(", "), 400)) }
                }
            }
            @for measure in [Measure::Rate, Measure::Errors, Measure::Latency] { (self.plot(measure, marks).draw()) }
            div.columns {
                (card(t("Changes", "变更"), &html! { (failure.unwrap_or_default()) (marks_table(marks)) }))
                (card(t("Versions", "版本"), &self.versions_table(params)))
            }
        }
    }

    fn plot<'a>(&self, measure: Measure, marks: &'a [Mark]) -> Plot<'a> {
        let (id, title, format, top_min): (_, _, fn(f64) -> String, _) = match measure {
            Measure::Rate => ("rate", t("Rate", "速率"), rate, 0.2),
            Measure::Errors => ("errors", t("Errors", "错误率"), percent, 0.002),
            Measure::Latency => ("latency", t("Latency", "延迟"), millis, 1.0),
        };

        let column = |point: &Point| Column {
            period: point.start_ms..point.end_ms,
            link: self.traces_link(measure, point),
        };
        Plot {
            id,
            title,
            format,
            top_min,
            range: self.selection.since_ms..self.selection.until_ms,
            columns: self.chart.points.iter().map(column).collect(),
            lines: self.lines(measure),
            marks,
        }
    }

    /// Only callers see a service that has crashed or hangs, so their figures have a line too.
    fn lines(&self, measure: Measure) -> Vec<Line> {
        let points = &self.chart.points;
        let line =
            |name, class, side: fn(&Point) -> &Summary, value: fn(&Summary) -> Option<f64>| {
                let values = points.iter().map(|it| value(side(it))).collect();
                points.iter().any(|it| side(it).count > 0).then_some(Line {
                    name,
                    class,
                    values,
                })
            };

        let own = |name, class, value| line(name, class, |it| &it.own, value);
        let callers = |name, value| line(name, "callers", |it| &it.of_callers, value);
        let (own_name, callers_name) = (t("service", "服务自身"), t("callers", "调用方"));
        let errors = |it: &Summary| (it.count > 0).then_some(it.error_ratio);
        let lines = match measure {
            Measure::Rate => vec![
                own(own_name, "main", |it| Some(it.rate)),
                callers(callers_name, |it| Some(it.rate)),
            ],
            Measure::Errors => vec![
                own(own_name, "failures", errors),
                callers(callers_name, errors),
            ],
            Measure::Latency => vec![
                own("p50", "low", |it| it.p50_ms),
                own("p95", "main", |it| it.p95_ms),
                own("p99", "high", |it| it.p99_ms),
                callers(t("p95 of callers", "调用方 p95"), |it| it.p95_ms),
            ],
        };
        lines.into_iter().flatten().collect()
    }

    /// The search for the traces behind a value. A failure that only callers see is in their spans.
    fn traces_link(&self, measure: Measure, point: &Point) -> String {
        let (
            Selection {
                service,
                route,
                version,
                ..
            },
            own,
            callers,
        ) = (self.selection, &point.own, &point.of_callers);

        let is_of_callers = match measure {
            Measure::Errors if callers.error_ratio > 0.0 => own.error_ratio == 0.0,
            Measure::Latency if callers.p95_ms > own.p99_ms.map(|it| 2.0 * it) => true,
            _ => own.count == 0 && callers.count > 0,
        };
        let (service, figures) = if is_of_callers {
            (&point.caller, callers)
        } else {
            (service, own)
        };

        let since_ms = point.start_ms - ARRIVAL_MS - figures.p99_ms.unwrap_or(0.0) as i64;
        let (since, until) = (
            time_range::text(since_ms / 1000 * 1000),
            time_range::text((point.end_ms + 999) / 1000 * 1000),
        );
        let mut fields = vec![
            ("service", service.clone()),
            ("since", since),
            ("until", until),
        ];

        // The names of spans have no patterns.
        if self.chart.routes.contains(route) && route != OTHER_ROUTES {
            fields.push(("name", format!("\"{route}\"")));
        }
        if self.has_traced_version && !is_of_callers {
            fields.push(("version", version.clone()));
        }

        match measure {
            Measure::Errors if figures.error_ratio > 0.0 => {
                fields.push(("status", "error".to_owned()))
            }
            Measure::Latency => {
                fields.push(("sort", "slowest".to_owned()));
                // A percentile can be a quarter above the true value.
                fields.extend(
                    figures
                        .p95_ms
                        .map(|it| ("min", format!("{}ms", (it * 7.5).floor() / 10.0))),
                );
            }
            Measure::Rate | Measure::Errors => {}
        }

        link(
            "traces",
            &Vec::from_iter(fields.iter().map(|(name, value)| (*name, value.as_bytes()))),
        )
    }

    fn versions_table(&self, params: &Params) -> Html {
        let rows = html! {
            @for (version, summary) in &self.chart.versions {
                tr {
                    td { @if version.is_empty() { span.muted { (t("without a version", "无版本")) } } @else { a href=(params.link_with("version", version)) { (version) } } }
                    (figure_cells(Some(summary), &failures(&params.text("service"), ("version", version))))
                }
            }
        };
        table(&figure_titles(&[t("Version", "版本")], &[]), &rows)
    }
}

fn marks_table(marks: &[Mark]) -> Html {
    let rows = html! {
        @for (number, mark) in (1..).zip(marks) {
            tr { td { span.badge { (number) } } td { (time(mark.at_ms)) } td { a href=(mark.link) { (mark.text) } } }
        }
    };
    table(
        &[t("Mark", "标记"), t("Time", "时间"), t("Change", "变更")],
        &rows,
    )
}
