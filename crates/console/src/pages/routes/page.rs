//! The page: the explanation of a request, the routes, the limits, and the forms that add one.

use std::collections::HashSet;

use catena_collector::topology::Topology;
use catena_config::SHARED;
use catena_gateway::routing::survey::Survey;
use catena_middleware::Result;
use maud::{Html, html};

use super::{
    explanation, limits,
    list::{self, Entry, Figures},
};
use crate::{
    console::Console,
    language::t,
    pages::{documents::document_link, overview::PERIOD},
    params::Params,
    secrets::hide,
    sources::{
        document::Current,
        routes::{GATEWAY, POLICIES, ROUTES, Rule, lists_in, settings},
    },
    timeouts::part,
    user::User,
    view::{
        Page, Paging, action_title, card, field, figure_cells, figure_titles, notice, omitted,
        problem, select, table, try_card, values_notice,
    },
};

const PAGE_ROUTES: usize = 100;
const WARNINGS_SHOWN: usize = 10;

pub(in crate::pages) async fn page(
    console: &Console,
    user: &User,
    params: &Params,
) -> Result<Page> {
    let Ok(values) = console.store.values(user) else {
        return page_without_values(console).await;
    };
    let (settings, documents, topology, processes) = tokio::join!(
        settings(values),
        part(Current::read_all(values, &[SHARED, GATEWAY])),
        part(console.collector.topology(PERIOD)),
        part(console.collector.processes()),
    );
    let (settings, documents) = (settings?, documents.unwrap_or_default());
    let reports = processes.as_deref().unwrap_or_default();
    let survey = part(console.surveyor.survey(values, reports)).await;

    let figures = topology.as_ref().map(figures).unwrap_or_default();

    let routes = Rule::all(&settings, ROUTES);
    let entries = list::entries(&routes, &figures);
    let paging = Paging::new(params, entries.len(), PAGE_ROUTES)?;
    let tables = list::by_host(&entries[paging.range], survey.as_ref().ok()).await;
    let explanation = explanation::card(params, &survey).await;

    let error = topology.as_ref().err().or(processes.as_ref().err());
    let content = html! {
        div {
            @if let Some(error) = error.or(survey.as_ref().err()) { (problem(error)) }
            @if let Ok(survey) = &survey { (notices(survey)) }
        }
        (explanation)
        section.card #routes {
            h2 { (t("Configured routes", "已配置的路由")) (sources(&documents, ROUTES)) }
            (tables)
            (paging.links)
            @if user.may_change { (route_form()) }
        }
        section.card #limits {
            h2 { (t("Limits", "限流")) (sources(&documents, POLICIES)) }
            (limits::policies(&settings, reports))
            @if user.may_change { (limit_form()) }
        }
        (card(t("Other routes with requests in the last minute", "最近一分钟有请求的其他路由"), &others(&entries, &figures)))
    };
    Ok(Page::new(t("Routes and limits", "路由与限流"), content))
}

/// Routes and limits are parts of documents, so this page has only the gateways' metrics.
async fn page_without_values(console: &Console) -> Result<Page> {
    let topology = part(console.collector.topology(PERIOD)).await;
    let title = t(
        "Routes with requests in the last minute",
        "最近一分钟有请求的路由",
    );
    let content = html! {
        (values_notice())
        (try_card(title, &topology, |topology| others(&[], &figures(topology))))
    };
    Ok(Page::new(t("Routes and limits", "路由与限流"), content))
}

fn figures(topology: &Topology) -> Figures {
    let gateway = topology.nodes.iter().find(|node| node.name == GATEWAY);
    gateway.map(|node| node.routes.clone()).unwrap_or_default()
}

/// The sites in maintenance, and the rules that cover less than they seem to.
fn notices(survey: &Survey) -> Html {
    let closed = survey.closed_sites().into_iter();
    let closed = closed.map(|hosts| format!("{}{hosts}", t("In maintenance: ", "维护中：")));
    let all: Vec<_> = closed.chain(survey.warnings()).collect();
    html! {
        @for text in all.iter().take(WARNINGS_SHOWN) { (notice(&hide(text))) }
        (omitted(all.len(), WARNINGS_SHOWN))
    }
}

/// Links to the documents that have a list.
fn sources(documents: &[Current], pointer: &str) -> Html {
    let holders = documents
        .iter()
        .filter(|it| !lists_in(&it.tree(), pointer).is_empty());
    html! { @for document in holders { " · " (document_link(&document.name)) } }
}

/// The figures of built-in routes, and of requests without a route.
fn others(entries: &[Entry<'_>], figures: &Figures) -> Html {
    let configured = HashSet::<_>::from_iter(entries.iter().flat_map(Entry::figure_names));
    let rows = html! {
        @for (name, summary) in figures.iter().filter(|(name, _)| !configured.contains(name)) {
            tr { td { a href=(list::charts(name)) { (name) } } (figure_cells(Some(summary), &list::failures_of(name))) }
        }
    };
    table(&figure_titles(&[t("Route", "路由")], &[]), &rows)
}

fn requests_fields() -> Html {
    html! {
        (field(t("Path", "路径"), "path", "", "/shop/{*rest}"))
        (field(t("Methods (optional)", "方法（可选）"), "methods", "", "GET, POST"))
    }
}

fn route_form() -> Html {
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

fn limit_form() -> Html {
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
