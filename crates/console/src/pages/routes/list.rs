//! The tables of routes: one for each host.

use std::collections::{BTreeMap, HashMap, HashSet};

use catena_collector::topology::{Node, Summary};
use catena_gateway::routing::survey::{RouteState, RouteSummary, Survey};
use catena_middleware::path::HostPatterns;
use catena_util::task::join_all;
use maud::{Html, html};

use crate::{
    console::Console,
    language::t,
    params::{link, link_to},
    secrets::hide,
    sources::routes::{GATEWAY, ROUTES, Rule, settings, text, texts},
    timeouts::part,
    user::User,
    view::{Tone, badge, failures, figure_cells, figure_titles, omitted, percent, table},
};

/// The most routes on the page of a service.
const ROUTES_OF_SERVICE_MAX: usize = 100;

/// The gateways' figures, by names such as `GET /users`.
pub(super) type Figures = BTreeMap<String, Summary>;

/// A route on one of its hosts.
pub(super) struct Entry<'a> {
    /// `*` for all hosts.
    host: String,
    position: usize,
    route: &'a Rule<'a>,
    /// The names of its figures, with the figures.
    figures: Vec<(&'a String, &'a Summary)>,
    /// Its name in the figures, without a method.
    label: String,
}

impl Entry<'_> {
    pub(super) fn figure_names(&self) -> impl Iterator<Item = &String> {
        self.figures.iter().map(|(name, _)| *name)
    }
}

/// All routes by host. Those for all hosts come last.
pub(super) fn entries<'a>(routes: &'a [Rule<'a>], figures: &'a Figures) -> Vec<Entry<'a>> {
    let mut hosts_by_path = HashMap::<_, HashSet<_>>::new();
    for route in routes {
        hosts_by_path
            .entry(&route.path)
            .or_default()
            .insert(route.hosts());
    }
    let mut figures_by_label = HashMap::<_, Vec<_>>::new();
    for (name, summary) in figures {
        let label = &name[name.find('/').unwrap_or(0)..];
        figures_by_label
            .entry(label)
            .or_default()
            .push((name, summary));
    }

    let mut entries = Vec::new();
    for (position, route) in routes.iter().enumerate() {
        // The label has the hosts if other hosts have the path too.
        let label = match hosts_by_path[&route.path].len() {
            1 => route.path.clone(),
            _ => route.with_hosts(&route.path),
        };
        let mut own = figures_by_label
            .get(label.as_str())
            .cloned()
            .unwrap_or_default();
        own.retain(|(name, _)| route.serves(HostPatterns::unqualified(name)));

        let hosts = HostPatterns::from_iter(route.hosts());
        for host in hosts.iter().chain(hosts.is_empty().then_some("*")) {
            entries.push(Entry {
                host: host.to_owned(),
                position,
                route,
                figures: own.clone(),
                label: label.clone(),
            });
        }
    }
    entries.sort_by_cached_key(|entry| (entry.host == "*", entry.host.clone()));
    entries
}

/// The card with the routes to a service, if there are any.
pub(in crate::pages) async fn to_service(
    console: &Console,
    user: &User,
    name: &str,
    gateway: Option<&Node>,
) -> Html {
    let Ok(values) = console.store.values(user) else {
        return Html::default();
    };
    let settings = settings(values).await.unwrap_or_default();
    let all = Rule::all(&settings, ROUTES);
    let figures = gateway.map(|it| it.routes.clone()).unwrap_or_default();
    let mut entries = entries(&all, &figures);
    entries.retain(|entry| entry.route.leads_to(name));
    let total = entries.len();
    entries.truncate(ROUTES_OF_SERVICE_MAX);
    if entries.is_empty() {
        return Html::default();
    }

    let survey = part(console.surveyor.survey(values, &[])).await;
    let tables = by_host(&entries, survey.as_ref().ok()).await;
    html! {
        section.card #gateway-routes {
            h2 { (t("Routes of the gateway", "网关路由")) }
            (tables)
            (omitted(total, ROUTES_OF_SERVICE_MAX))
        }
    }
}

pub(super) async fn by_host(entries: &[Entry<'_>], survey: Option<&Survey>) -> Html {
    let mut lookups = Vec::new();
    for entry in entries {
        let summary = async move { Ok(summarize(entry, survey).await) };
        lookups.push(part(summary));
    }
    let summaries = join_all(lookups)
        .await
        .into_iter()
        .map(|summary| summary.ok().flatten());
    let summarized = Vec::from_iter(entries.iter().zip(summaries));

    let titles = [
        t("Host and route", "主机与路由"),
        t("State", "状态"),
        t("Who may call it", "允许的调用方"),
        t("Target", "目标"),
        t("Charts", "图表"),
    ];
    let titles = figure_titles(&titles, &[]);
    let rows = html! {
        @for group in summarized.chunk_by(|(left, _), (right, _)| left.host == right.host) {
            @let host = &group[0].0.host;
            tr.group { th colspan=(titles.len()) scope="colgroup" {
                @if host == "*" { (t("All hosts", "所有主机")) } @else { (hide(host)) }
            } }
            @for (entry, summary) in group { (rows(entry, summary.as_ref())) }
        }
    };

    let mut labels = HashSet::new();
    let shares_figures = !entries.iter().all(|entry| labels.insert(&entry.label));
    html! {
        (table(&titles, &rows))
        @if shares_figures {
            p.muted { (t("The hosts of a route share its metrics, and so do routes with the same path and method.", "同一路由的各个主机共用指标；路径和方法相同的路由也共用指标。")) }
        }
    }
}

async fn summarize(entry: &Entry<'_>, survey: Option<&Survey>) -> Option<RouteSummary> {
    survey?
        .summarize(entry.position, &entry.route.path, &entry.host)
        .await
}

/// A route has a row for each method that has requests.
fn rows(entry: &Entry<'_>, summary: Option<&RouteSummary>) -> Html {
    let Entry { route, figures, .. } = entry;
    let idle = format!(
        "{} {}",
        route.methods.first().map_or("GET", String::as_str),
        hide(&entry.label)
    );
    let lines = figures.len().max(1);

    // Only its figures show that the servers of a `url` are down.
    let mut busy = figures
        .iter()
        .map(|(_, summary)| summary)
        .filter(|summary| summary.count > 0)
        .peekable();
    let is_failing = busy.peek().is_some() && busy.all(|summary| summary.error_ratio >= 1.0);

    html! {
        @for line in 0..lines {
            tr {
                @if line == 0 {
                    td rowspan=(lines) {
                        code { (hide(&route.name())) }
                        div.muted { (hide(&route.required_headers().join(", "))) }
                    }
                    td rowspan=(lines) { (state(summary.map(|summary| &summary.state), is_failing)) }
                    td rowspan=(lines) { @if let Some(summary) = summary { (hide(&summary.callers)) } }
                    td rowspan=(lines) { (target(route)) }
                }
                @let name = figures.get(line).map_or(&idle, |it| it.0);
                td.method { a href=(charts(name)) { (name.split_once(' ').map_or("gRPC", |it| it.0)) } }
                (figure_cells(figures.get(line).map(|it| it.1), &failures_of(name)))
            }
        }
    }
}

/// `is_failing` is whether all recent requests have failed.
pub(super) fn state(state: Option<&RouteState>, is_failing: bool) -> Html {
    let (tone, name) = match state {
        Some(RouteState::Serving) if is_failing => (Tone::Bad, t("failing", "请求失败")),
        Some(RouteState::Serving) => (Tone::Good, t("serving", "服务中")),
        Some(RouteState::Maintenance) => (Tone::Warning, t("maintenance", "维护中")),
        Some(RouteState::NoInstance(_)) => (Tone::Bad, t("no instance", "没有实例")),
        Some(RouteState::MissingFolder(_)) => (Tone::Bad, t("missing folder", "缺少目录")),
        Some(RouteState::Unknown(_)) | None => (Tone::Warning, t("unknown", "未知")),
    };
    html! { (badge(tone, name)) div.muted { (hide(state.map_or("", RouteState::cause))) } }
}

/// The span of a gRPC call has no slash before its name.
pub(super) fn failures_of(route: &str) -> String {
    let name = format!("\"{}\"", route.trim_start_matches('/'));
    failures(GATEWAY, ("name", &name))
}

pub(super) fn charts(route: &str) -> String {
    link(
        "charts",
        &[("service", GATEWAY.as_bytes()), ("route", route.as_bytes())],
    )
}

pub(in crate::pages) fn target(route: &Rule<'_>) -> Html {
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
