//! The part of a service's page with its versions, and the shares of its canaries.

use std::collections::{BTreeMap, BTreeSet};

use catena_collector::topology::{Summary, Topology};
use catena_config::SHARED;
use catena_middleware::Result;
use catena_registry::Instance;
use maud::{Html, html};

use super::documents::document_link;
use crate::{
    console::Console,
    language::t,
    params::link,
    secrets::hide,
    sources::{
        document::Current,
        routes::{Entry, GATEWAY},
        splits::{Instances, Split},
    },
    timeouts::part,
    user::User,
    view::{
        action, action_title, failures, field, figure_cells, figure_titles, hidden, is_empty,
        notice, percent, problem, table,
    },
};

/// The application of the processes of `catena run`.
const PROGRAM: &str = "catena";

struct Card<'a> {
    service: &'a str,
    user: &'a User,
    topology: Option<&'a Topology>,
    instances: Instances,
}

pub(super) async fn card(
    console: &Console,
    user: &User,
    service: &str,
    topology: Option<&Topology>,
) -> Html {
    let content = part(content(console, user, service, topology)).await;
    let content = content.unwrap_or_else(|error| problem(&error));
    html! {
        @if !is_empty(&content) {
            section.card #canary { h2 { (t("Versions and canaries", "版本与灰度")) } (content) }
        }
    }
}

async fn content(
    console: &Console,
    user: &User,
    service: &str,
    topology: Option<&Topology>,
) -> Result<Html> {
    let mut apps = vec![SHARED, GATEWAY, PROGRAM];
    for edge in topology.iter().flat_map(|it| &it.edges) {
        if edge.to == service {
            apps.push(console.store.main_name(&edge.from));
        }
    }

    // The splits are parts of documents, but every reader sees the versions.
    let values = console.store.values(user).ok();
    let documents = match values {
        Some(values) => Current::read_all(values, &apps).await?,
        None => Vec::new(),
    };
    let splits = Split::all(&documents, service);
    let instances = match values {
        Some(values) => values.instances_in(service, &splits).await?,
        None => Instances::from([(
            service.to_owned(),
            console.store.instances(service, user).await?,
        )]),
    };
    if splits.is_empty() && instances.values().all(|it| it.is_empty()) {
        return Ok(Html::default());
    }

    let card = Card {
        service,
        user,
        topology,
        instances,
    };

    Ok(html! {
        @if splits.len() > 1 {
            (notice(t("These splits apply to different calls. To roll back a canary, change every split.", "每条分流规则作用于不同的调用。撤回灰度时，请逐条撤回。")))
        }
        @if !splits.iter().any(|it| it.is_shared() && !it.entries.is_empty()) { (card.versions()) }
        @for split in &splits { (card.split(split)) }
        p.muted { (t(
            "The metrics are from the last minute, and are estimates if they come from sampled spans. Latencies are those of the slowest instance.",
            "指标取自最近一分钟；来自采样 Span 的指标为估计值。延迟取最慢实例的值。",
        )) }
        @if user.may_change {
            details {
                summary { (t("Give a version a share of all calls", "为某个版本分配流量")) }
                form.row #new-canary method="post" action="preview" {
                    (hidden(&[("service", service)]))
                    (field(t("Version", "版本"), "version", "", "2"))
                    (field(t("Percent", "比例"), "percent", "", "10"))
                    button name="action" value="share" { (action_title("share")) }
                }
            }
        }
    })
}

impl Card<'_> {
    /// The figures of each version, for calls without a split.
    fn versions(&self) -> Html {
        let mut versions = BTreeMap::<&str, Vec<&Instance>>::new();
        for instance in self
            .instances
            .get(self.service)
            .into_iter()
            .flat_map(|it| it.iter())
        {
            versions
                .entry(&instance.version)
                .or_default()
                .push(instance);
        }

        let rows = html! {
            @for (version, members) in &versions {
                tr id={ "version " (version) } {
                    td { a href=(charts(self.service, version)) { @if version.is_empty() { (t("no version", "无版本")) } @else { (version) } } }
                    (self.cells(members, &failures(self.service, ("version", version))))
                }
            }
        };

        table(
            &figure_titles(&[t("Version", "版本"), t("#Take calls", "#可调用")], &[]),
            &rows,
        )
    }

    fn split(&self, split: &Split<'_>) -> Html {
        let name = &split.document.name;
        let rows = html! { @for (index, entry) in split.entries.iter().enumerate() { (self.row(split, index, entry)) } };
        let titles = [
            t("Instances", "实例"),
            t("Share", "比例"),
            t("#Take calls", "#可调用"),
        ];

        html! {
            div.split id={ "split " (name) (split.pointer) } {
                h3 {
                    @if let Some(route) = &split.route { (t("Route ", "路由 ")) code { (hide(route)) } }
                    @else if split.is_shared() { (t("All callers", "所有调用方")) }
                    @else { (t("Calls from ", "调用方 ")) (if name.app().app() == SHARED { GATEWAY } else { name.app().app() }) }
                    " · " (document_link(name))
                }
                @if split.entries.is_empty() {
                    p.muted { (t("An empty split: all versions get calls.", "分流规则为空：所有版本都会收到调用。")) }
                } @else {
                    (table(&figure_titles(&titles, &[t("Actions", "操作")]), &rows))
                }
            }
        }
    }

    fn row(&self, split: &Split<'_>, index: usize, entry: &Entry) -> Html {
        let members = split.members(entry, &self.instances);
        let versions = BTreeSet::from_iter(members.iter().map(|it| &*it.version));
        let only = versions.first().copied().filter(|_| versions.len() == 1);
        let version = entry.selector.version.as_deref().or(only);
        let total = split.weights().map(|it| it.iter().sum::<u64>().max(1));
        let share = entry
            .weight
            .zip(total)
            .map(|(own, all)| own as f64 / all as f64);

        let (name, base, index) = (
            &split.document.name,
            split.document.revision.to_string(),
            index.to_string(),
        );

        let fields = [
            ("service", self.service),
            ("app", name.app().app()),
            ("name", name.doc()),
            ("base", &base),
            ("list", &split.pointer),
            ("entry", &index),
        ];

        let may_change = self.user.may_change && split.is_adjustable(entry);
        html! {
            tr data-key=(index) data-version=[&entry.selector.version] {
                td {
                    a href=(charts(&entry.service, version.unwrap_or_default())) { (hide(&split.title(entry))) }
                    @if entry.selector.version.is_none() && versions.iter().any(|it| !it.is_empty()) {
                        " " span.muted { "(" (t("version", "版本")) " " (Vec::from_iter(versions).join(", ")) ")" }
                    }
                }
                td {
                    @if let Some(share) = share.filter(|_| may_change) {
                        form.inline method="post" action="preview" {
                            (hidden(&fields))
                            input type="number" name="percent" min="0" max="100" step="0.01" required
                                value=((share * 10_000.0).round() / 100.0) aria-label=(t("Share in percent", "百分比"));
                            "%"
                            button name="action" value="share" { (t("Set", "设置")) }
                        }
                    } @else { (share.map_or("?".to_owned(), percent)) }
                }
                (self.cells(&members, &failures(&entry.service, ("version", version.unwrap_or_default()))))
                td { @if may_change && share > Some(0.0) { (action(self.user, &["take-back"], &fields)) } }
            }
        }
    }

    /// The number of some instances, and their figures.
    fn cells(&self, members: &[&Instance], failures: &str) -> Html {
        let nodes = self.topology.map_or(&[][..], |it| &it.nodes);
        let summaries = members.iter().filter_map(|instance| {
            let node = nodes.iter().find(|it| it.name == instance.service.as_str());
            node?.instances.get(&instance.id).copied()
        });
        let callable = members.iter().filter(|it| it.is_callable()).count();
        html! {
            td.number { (callable) " / " (members.len()) }
            (figure_cells(summaries.reduce(combine).as_ref(), failures))
        }
    }
}

fn charts(service: &str, version: &str) -> String {
    link(
        "charts",
        &[
            ("service", service.as_bytes()),
            ("version", version.as_bytes()),
        ],
    )
}

/// Percentiles cannot be added, so the higher one is taken.
fn combine(a: Summary, b: Summary) -> Summary {
    let errors = |it: Summary| it.error_ratio * it.count as f64;
    let higher = |a: Option<f64>, b: Option<f64>| a.into_iter().chain(b).reduce(f64::max);
    let count = a.count + b.count;
    Summary {
        count,
        rate: a.rate + b.rate,
        error_ratio: (errors(a) + errors(b)) / count.max(1) as f64,
        p50_ms: higher(a.p50_ms, b.p50_ms),
        p95_ms: higher(a.p95_ms, b.p95_ms),
        p99_ms: higher(a.p99_ms, b.p99_ms),
    }
}
