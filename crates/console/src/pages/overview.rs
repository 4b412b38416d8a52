//! The overview: the health checks, the topology, the store, open alerts and the last changes.

use std::{future::ready, time::Duration};

use catena_collector::{
    alerts::{AlertKind, Incident},
    health::{self, Check, State},
    topology::{Node, NodeKind, Topology},
};
use catena_middleware::Result;
use maud::{Html, html};

use super::{alerts, changes::entries_table, regions};
use crate::{
    change_log,
    console::Console,
    language::t,
    params::{Params, link_to},
    sources::store::Cluster,
    timeouts::{PART_TIMEOUT, part},
    user::User,
    view::{
        Page, Paging, Tone, badge, bytes, card, failures, figure_cells, figure_titles, graph,
        is_failing, notice, percent, problem, shorten, table, try_card,
    },
};

/// The period of all figures, unless the user chooses another.
pub(super) const PERIOD: Duration = Duration::from_secs(60);

const PAGE_EDGES: usize = 100;
const ALERTS_SHOWN: usize = 3;
const LAST_CHANGES: usize = 5;

pub(super) async fn page(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let minutes: u32 = params.optional("minutes")?.unwrap_or(1).max(1);
    let store = ready(console.store.health.borrow().checks(catena_util::now_ms()));
    let (mut checks, closed, topology, cluster, mut incidents, silences, changes, regions) = tokio::join!(
        Box::pin(health::list(
            &console.app,
            &console.collector,
            &console.declared_checks,
            store,
            PART_TIMEOUT
        )),
        closed_sites(console, user),
        part(console.collector.topology(PERIOD * minutes)),
        part(console.store.cluster()),
        part(console.collector.incidents()),
        part(console.collector.silences()),
        change_log::read(console, user, LAST_CHANGES),
        regions::overview(console, user),
    );

    checks.extend(closed);
    if let Ok(incidents) = &mut incidents {
        incidents.retain(alerts::is_firing);
    }

    let edge_count = topology.as_ref().map_or(0, |it| it.edges.len());
    let paging = Paging::new(params, edge_count, PAGE_EDGES)?;
    let open = incidents.as_deref().unwrap_or_default();

    let down = checks
        .iter()
        .filter(|it| it.name == "member" && it.state == State::Failure);
    let down = Vec::from_iter(down.map(|it| it.subject.as_str()));
    let content = html! {
        (totals(topology.as_ref().ok(), cluster.as_ref().ok(), &down, incidents.as_deref().ok()))
        div #open-alerts {
            @for incident in open.iter().take(ALERTS_SHOWN) { (alerts::banner(incident)) }
            @if open.len() > ALERTS_SHOWN {
                p { a href="alerts" { (t("Further incidents: ", "更多事件：")) (open.len() - ALERTS_SHOWN) } }
            }
        }
        div #silences {
            @if let Some(silences) = silences.as_ref().ok().filter(|all| !all.is_empty()) {
                (card(t("Silences", "静默"), &alerts::silences_table(silences, user)))
            }
        }
        div #health { (health_card(&checks, user)) }
        (regions)
        section.card {
            div.row {
                h2 { (t("Topology", "拓扑")) }
                span.muted.grow { (t("rate · errors · p95; solid lines are calls, dashed lines are messages", "速率 · 错误率 · p95；实线为调用，虚线为消息")) }
                @for choice in [1, 15, 60] {
                    a.tab href={ "?minutes=" (choice) } aria-current=[(choice == minutes).then_some("true")] { (choice) (t(" min", " 分钟")) }
                }
            }
            @match &topology {
                Ok(topology) if topology.edges.is_empty() => {
                    p.muted { (t("No calls yet. Send a request on the API page.", "还没有调用。请在 API 页面发送请求。")) }
                }
                Ok(topology) => (graph(topology)),
                Err(error) => (problem(error)),
            }
        }
        div.columns {
            div #edges { (try_card(t("Edges", "调用关系"), &topology, |topology| edges(topology, &paging))) }
            div {
                (try_card(t("Members of the store", "存储成员"), &cluster, |it| members(it, &down)))
                (try_card(t("Last changes", "最近的变更"), &changes, |entries| html! {
                    (entries_table(console, entries))
                    p { a href="changes" { (t("All changes", "全部变更")) } }
                }))
            }
        }
    };
    Ok(Page::new(t("Overview", "概览"), content))
}

/// These checks are named after the hosts in the gateway's documents.
async fn closed_sites(console: &Console, user: &User) -> Vec<Check> {
    let Ok(values) = console.store.values(user) else {
        return Vec::new();
    };
    health::closed_sites(values.documents(), console.store.namespace(), PART_TIMEOUT).await
}

/// The problems, and the other checks on request. Open incidents have their own place on the page.
fn health_card(checks: &[Check], user: &User) -> Html {
    let mut checks = health::summary(checks);
    checks.retain(|it| it.name != "incident");

    let (good, bad): (Vec<_>, Vec<_>) = checks.into_iter().partition(|it| it.state == State::Ok);
    let (failures, warnings): (Vec<_>, Vec<_>) =
        bad.into_iter().partition(|it| it.state == State::Failure);
    let content = html! {
        @if !failures.is_empty() { (checks_table(&failures, user)) }
        @if !warnings.is_empty() {
            details #warnings open[warnings.len() <= ALERTS_SHOWN] {
                summary { (t("Warnings: ", "警告：")) (warnings.len()) }
                (checks_table(&warnings, user))
            }
        }
        details #passed-checks {
            summary { (t("Checks that pass", "通过的检查")) }
            (checks_table(&good, user))
        }
    };
    card(t("Health", "健康状况"), &content)
}

fn checks_table(checks: &[Check], user: &User) -> Html {
    let rows = html! {
        @for check in checks {
            tr {
                td {
                    @match check.state {
                        State::Ok => (badge(Tone::Good, t("ok", "正常"))),
                        State::Warning => (badge(Tone::Warning, t("warning", "警告"))),
                        State::Unknown => (badge(Tone::Warning, t("unknown", "未知"))),
                        State::Failure => (badge(Tone::Bad, t("failure", "故障"))),
                    }
                }
                td {
                    (check.name) " "
                    @if check.name == "service" && !check.subject.is_empty() && !check.subject.contains([' ', ':']) {
                        a href=(link_to("service", "name", &check.subject)) { (check.subject) }
                    } @else { (check.subject) }
                }
                td {
                    @if check.state == State::Ok { (check.detail) } @else { (alerts::check_text(check.name, &check.detail, user)) }
                    div.muted { (alerts::check_text(check.name, &check.advice, user)) }
                }
            }
        }
    };

    table(
        &[t("State", "状态"), t("Check", "检查"), t("Result", "结果")],
        &rows,
    )
}

fn totals(
    topology: Option<&Topology>,
    cluster: Option<&Cluster>,
    down: &[&str],
    open: Option<&[Incident]>,
) -> Html {
    let services = topology.map(|topology| {
        let is_busy = |node: &&Node| node.kind == NodeKind::Service && node.summary.count > 0;
        Vec::from_iter(topology.nodes.iter().filter(is_busy))
    });

    // A sum over all services would count a request once for each hop, and hide a failing service.
    let busy = services.iter().flatten();
    let worst = busy.max_by(|a, b| a.summary.error_ratio.total_cmp(&b.summary.error_ratio));
    let errors = topology.map(
        |_| match worst.filter(|node| node.summary.error_ratio > 0.0) {
            Some(node) => format!(
                "{} {}",
                percent(node.summary.error_ratio),
                shorten(&node.name, 16)
            ),
            None => percent(0.0),
        },
    );
    let failing = worst.filter(|node| is_failing(&node.summary));
    let failing = failing.map(|node| failures(&node.name, ("", "")));

    let leader =
        cluster.and_then(|(status, members)| members.iter().find(|it| it.id == status.leader));
    let members = cluster.map(|(_, all)| match down.len() {
        0 => all.len().to_string(),
        down => format!("{} / {}", all.len().saturating_sub(down), all.len()),
    });

    // A figure of the store fails while the page of alerts says so.
    let incidents = open.unwrap_or_default();
    let fires = |kind| {
        let mut alerts = incidents.iter().flat_map(|it| &it.alerts);
        alerts
            .any(|alert| alert.kind == kind && alert.resolved_ms.is_none())
            .then_some("alerts")
    };

    html! {
        dl.totals {
            (total(t("Open incidents", "未解决的事件"), open.map(|it| it.len().to_string()), (!incidents.is_empty()).then_some("alerts")))
            (total(t("Services with traffic", "有流量的服务"), services.map(|it| it.len().to_string()), None))
            (total(t("Highest error rate", "最高错误率"), errors, failing.as_deref()))
            (total(t("Members", "存储成员"), members, (!down.is_empty()).then_some("#health")))
            (total(t("Leader", "主节点"), leader.map(|it| it.name.clone()), fires(AlertKind::Quorum)))
            (total(t("Size of the store", "存储大小"), cluster.map(|it| bytes(it.0.db_size as f64)), fires(AlertKind::StoreQuota)))
        }
    }
}

/// A figure is red if it has a link to its `failures`.
fn total(title: &str, value: Option<String>, failures: Option<&str>) -> Html {
    let value = value.as_deref().unwrap_or("–");
    html! {
        div.failed[failures.is_some()] {
            dt { (title) }
            dd { @if let Some(link) = failures { a href=(link) { (value) } } @else { (value) } }
        }
    }
}

fn edges(topology: &Topology, paging: &Paging) -> Html {
    let rows = html! {
        @for edge in &topology.edges[paging.range.clone()] {
            tr data-edge={ (edge.from) " " (edge.to) } {
                td { (edge.from) }
                td { (edge.to) @if edge.is_async { " " (badge(Tone::Plain, t("message", "消息"))) } }
                (figure_cells(Some(&edge.summary), &failures(&edge.to, ("", ""))))
            }
        }
    };
    html! { (table(&figure_titles(&[t("From", "来源"), t("To", "目标")], &[]), &rows)) (paging.links) }
}

fn members((status, members): &Cluster, down: &[&str]) -> Html {
    let rows = html! {
        @for member in members {
            tr {
                td { (member.name) }
                td {
                    @if down.contains(&member.name.as_str()) { (badge(Tone::Bad, t("down", "已下线"))) }
                    @else if member.id == status.leader { (badge(Tone::Good, t("leader", "主节点"))) }
                    @else if member.is_learner { (t("learner", "学习者")) }
                    @else { (t("voter", "投票成员")) }
                }
                td { (member.client_urls.join(", ")) }
            }
        }
    };

    html! {
        @for error in &status.errors { (notice(error)) }
        (table(&[t("Name", "名称"), t("Role", "角色"), t("Address", "地址")], &rows))
        p.muted {
            (t("In use: ", "已用：")) (bytes(status.db_size_in_use as f64))
            @if status.db_size_quota > 0 { (t(", quota: ", "，配额：")) (bytes(status.db_size_quota as f64)) }
        }
    }
}
