//! The gateway's routes and limits, with their figures and the forms that add one.

use std::collections::BTreeMap;

use catena_collector::{
    ProcessReport,
    topology::{Node, Summary},
};
use catena_middleware::Result;
use catena_registry::config::SHARED;
use maud::{Markup, html};
use serde_json::Value;

use super::{documents::document_link, overview::PERIOD};
use crate::{
    console::Console,
    language::t,
    params::{Params, link, link_to},
    secrets::hide,
    sources::{
        document::Current,
        routes::{GATEWAY, Limit, POLICIES, ROUTES, Rule, list, settings, text, texts},
    },
    timeouts::part,
    user::User,
    view::{
        Page, Paging, Tone, action_title, badge, card, field, figure_cells, figure_titles, percent,
        problem, select, table,
    },
};

const PAGE_ROUTES: usize = 100;

/// The gateways' figures, by names such as `GET /users`.
type Figures = BTreeMap<String, Summary>;

pub(super) async fn page(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let (settings, documents, topology, processes) = tokio::join!(
        settings(&console.store),
        part(Current::read_all(&console.store, &[SHARED, GATEWAY])),
        part(console.collector.topology(PERIOD)),
        part(console.collector.processes()),
    );
    let (settings, documents) = (settings?, documents.unwrap_or_default());
    let mut nodes = topology.iter().flat_map(|it| &it.nodes);
    let gateway = nodes.find(|it| it.name == GATEWAY);
    let figures = gateway.map(|it| it.routes.clone()).unwrap_or_default();

    let routes = Rule::all(&settings, ROUTES);
    let paging = Paging::new(params, routes.len(), PAGE_ROUTES)?;
    let content = html! {
        div { @if let Some(error) = topology.as_ref().err().or(processes.as_ref().err()) { (problem(error)) } }
        section.card #routes {
            h2 { (t("Configured routes", "已配置的路由")) (sources(&documents, ROUTES)) }
            (configured(&Vec::from_iter(&routes[paging.range]), &routes, &figures))
            (paging.links)
            @if user.may_change { (route_form()) }
        }
        section.card #limits {
            h2 { (t("Limits", "限流")) (sources(&documents, POLICIES)) }
            (policies(&settings, processes.as_deref().unwrap_or_default()))
            @if user.may_change { (limit_form()) }
        }
        (card(t("Other routes with requests in the last minute", "最近一分钟有请求的其他路由"), &others(&routes, &figures)))
    };
    Ok(Page::new(t("Routes and limits", "路由与限流"), content))
}

/// Links to the documents that have a list.
fn sources(documents: &[Current], pointer: &str) -> Markup {
    let holders = documents
        .iter()
        .filter(|it| it.tree().pointer(pointer).is_some());
    html! { @for document in holders { " · " (document_link(&document.name)) } }
}

fn charts(route: &str) -> String {
    link(
        "charts",
        &[("service", GATEWAY.as_bytes()), ("route", route.as_bytes())],
    )
}

/// The card with the routes to a service, if there are any.
pub(super) async fn to_service(console: &Console, name: &str, gateway: Option<&Node>) -> Markup {
    let settings = settings(&console.store).await.unwrap_or_default();
    let all = Rule::all(&settings, ROUTES);
    let routes = Vec::from_iter(all.iter().filter(|route| route.leads_to(name)));
    let figures = gateway.map(|it| it.routes.clone()).unwrap_or_default();

    html! {
        @if !routes.is_empty() {
            section.card #gateway-routes {
                h2 { (t("Routes of the gateway", "网关路由")) }
                (configured(&routes, &all, &figures))
            }
        }
    }
}

/// A route has a row for each method that has requests.
fn configured(routes: &[&Rule<'_>], all: &[Rule<'_>], figures: &Figures) -> Markup {
    let rows = html! {
        @for route in routes {
            @let own = Vec::from_iter(figures.iter().filter(|(name, _)| route.counts_as(name, all)));
            @let idle = format!("{} {}", route.methods.first().map_or("GET", String::as_str), hide(&route.label(all)));
            @let lines = own.len().max(1);
            @for line in 0..lines {
                tr {
                    @if line == 0 {
                        td rowspan=(lines) {
                            code { (hide(&route.name())) }
                            div.muted { (hide(&route.conditions().join(", "))) }
                        }
                        td rowspan=(lines) { (target(route)) }
                    }
                    @let name = own.get(line).map_or(&idle, |it| it.0);
                    td.method { a href=(charts(name)) { (name.split_once(' ').map_or("gRPC", |it| it.0)) } }
                    (figure_cells(own.get(line).map(|it| it.1)))
                }
            }
        }
    };

    let shares_path = |it: &&Rule<'_>| {
        let same = all
            .iter()
            .filter(|other| other.path == it.path && other.hosts() == it.hosts());
        same.count() > 1
    };
    html! {
        (table(&figure_titles(&[t("Route", "路由"), t("Target", "目标"), t("Charts", "图表")], &[]), &rows))
        @if routes.iter().any(shares_path) {
            p.muted { (t("Routes with the same path and method share their metrics.", "路径和方法相同的路由共用指标。")) }
        }
    }
}

pub(super) fn target(route: &Rule<'_>) -> Markup {
    let services = route.services();
    let total = services.iter().map(|it| it.weight).sum::<Option<u64>>();
    let options = [
        "name",
        "folder",
        "fallback",
        "redirect",
        "status",
        "grpc",
        "rewrite",
        "mirror",
        "timeout",
        "single-writer",
    ];

    html! {
        @for entry in &services {
            div {
                a href=(link_to("service", "name", hide(&entry.service))) { (hide(&entry.title())) }
                @if let Some((own, all)) = entry.weight.zip(total).filter(|_| services.len() > 1) {
                    " " span.muted { (percent(own as f64 / all.max(1) as f64)) }
                }
            }
        }
        @for url in texts(&route.settings["url"]) { div { (hide(&url)) } }
        div.muted {
            @for name in options {
                @if let Some(value) = route.settings.get(name) { (name) " " code { (hide(&text(value))) } " " }
            }
        }
    }
}

fn others(routes: &[Rule<'_>], figures: &Figures) -> Markup {
    let rows = html! {
        @for (name, summary) in figures {
            @if !routes.iter().any(|it| it.counts_as(name, routes)) {
                tr { td { a href=(charts(name)) { (name) } } (figure_cells(Some(summary))) }
            }
        }
    };
    table(&figure_titles(&[t("Route", "路由")], &[]), &rows)
}

/// The metrics of all running gateways, by their name and their policy.
struct Metrics<'a>(BTreeMap<(&'a str, &'a str), Vec<Sample<'a>>>);

/// Labels and a value.
type Sample<'a> = (&'a BTreeMap<String, String>, f64);

impl<'a> Metrics<'a> {
    fn of(processes: &'a [ProcessReport]) -> Self {
        let mut all = Self(BTreeMap::new());
        let running = processes.iter().filter(|it| !it.has_stopped);
        for metric in running.flat_map(|it| &it.metrics) {
            if let Some((name, policy)) = metric
                .name
                .strip_prefix("catena_policy_")
                .zip(metric.labels.get("policy"))
            {
                all.0
                    .entry((name, policy))
                    .or_default()
                    .push((&metric.labels, metric.value));
            }
        }
        all
    }

    /// The sum of the samples whose labels pass a test; `None` without such samples.
    fn sum(&self, name: &str, policy: &str, test: impl Fn(&str, &str) -> bool) -> Option<f64> {
        let samples = self.0.get(&(name, policy))?.iter();
        let samples = samples.filter(|(labels, _)| labels.iter().all(|(name, it)| test(name, it)));
        samples.map(|it| it.1).reduce(|a, b| a + b)
    }
}

fn count_cell(count: Option<f64>, is_failure: bool) -> Markup {
    html! {
        @match count {
            Some(count) => td.number.failed[is_failure && count > 0.0] { (count) },
            None => td.number.muted { "–" },
        }
    }
}

/// A policy has a row for each limit, and one for its pool.
fn policies(settings: &Value, processes: &[ProcessReport]) -> Markup {
    let metrics = Metrics::of(processes);
    let rows = html! {
        @for policy in Rule::all(settings, POLICIES) {
            @let (name, limits) = (policy.with_hosts(&policy.name()), list(policy.settings, "/limits"));
            @for limit in limits.iter().map(Limit::of) {
                @let count = |result: &str| metrics.sum("limit_requests_total", &name, |label, it| match label {
                    "limit" => limit.has_name(it),
                    "result" => it == result,
                    _ => true,
                });
                tr {
                    td { code { (hide(&name)) } }
                    td { (limit_title(&limit)) }
                    (count_cell(count("allowed"), false)) (count_cell(count("refused"), true)) (count_cell(None, false))
                }
            }
            @let refused = metrics.sum("refused_total", &name, |label, it| label != "reason" || it != "RATE_LIMITED");
            @let has_pool = ["pool", "guarded"].contains(&&*text(&policy.settings["serve"]));
            @if has_pool || limits.is_empty() || refused.is_some() {
                tr {
                    td { code { (hide(&name)) } }
                    td {
                        (if has_pool { t("pool", "工作池") } else if refused.is_some() { t("overload", "过载") } else { t("no limit", "不限流") })
                        @for key in ["workers", "queue", "critical", "respond-async"] {
                            @if let Some(value) = policy.settings.get(key) { " " span.muted { (key) " " code { (hide(&text(value))) } } }
                        }
                    }
                    (count_cell(None, false)) (count_cell(refused, true))
                    (count_cell(metrics.sum("queue_length", &name, |_, _| true), false))
                }
            }
        }
    };

    let titles = [
        t("Requests", "请求"),
        t("Limit", "限制"),
        t("#Allowed", "#已放行"),
        t("#Refused", "#已拒绝"),
        t("#Waiting", "#排队中"),
    ];

    let sheds = settings
        .pointer("/gateway/policies/load-shedding")
        .map(text);
    html! {
        (table(&titles, &rows))
        @if !rows.0.is_empty() {
            p.muted { (t("Totals of all running gateways since they started.", "所有运行中网关自启动以来的合计。")) }
        }
        @if sheds.is_some_and(|it| catena_text::boolean(&it).unwrap_or(false)) {
            p { (badge(Tone::Plain, t("load shedding is on", "已开启过载保护"))) }
        }
    }
}

fn limit_title(limit: &Limit) -> Markup {
    html! {
        b { (hide(&limit.rate)) } " "
        @match &*limit.by {
            "address" => (t("for each address", "每个地址")),
            "user" => (t("for each user", "每个用户")),
            "route" => (t("for all requests together", "所有请求合计")),
            header => { (t("for each value of ", "按请求头 ")) code { (hide(header)) } }
        }
        @if !limit.scopes.is_empty() { (t(", with the scope ", "，权限范围 ")) code { (hide(&limit.scopes)) } }
        ", " (if limit.is_shared { t("all gateways together", "所有网关合计") } else { t("each gateway", "每个网关") })
    }
}

fn requests_fields() -> Markup {
    html! {
        (field(t("Path", "路径"), "path", "", "/shop/{*rest}"))
        (field(t("Methods (optional)", "方法（可选）"), "methods", "", "GET, POST"))
    }
}

fn route_form() -> Markup {
    html! {
        form.row.add #new-route method="post" action="preview" {
            (requests_fields())
            (field(t("Service or URL", "服务或 URL"), "target", "", "shop"))
            (field(t("Host (optional)", "主机（可选）"), "host", "", "shop.example.com"))
            (field(t("Rewrite (optional)", "路径重写（可选）"), "rewrite", "", "/{*rest}"))
            (field(t("Timeout (optional)", "超时（可选）"), "timeout", "", "30s"))
            button name="action" value="add-route" { (action_title("add-route")) }
        }
    }
}

fn limit_form() -> Markup {
    let by = [
        ("", t("each address", "每个地址")),
        ("user", t("each user", "每个用户")),
        ("route", t("all requests together", "所有请求合计")),
    ];

    let shared = [
        ("", t("each gateway", "每个网关")),
        ("true", t("all gateways together", "所有网关合计")),
    ];
    html! {
        form.row.add #new-limit method="post" action="preview" {
            (requests_fields())
            (field(t("Rate", "速率"), "rate", "", "100/s"))
            (select(t("For", "计数对象"), "by", "", &by))
            (select(t("Counted by", "计数范围"), "shared", "", &shared))
            button name="action" value="add-limit" { (action_title("add-limit")) }
        }
    }
}
