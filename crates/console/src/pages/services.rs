//! Services, and the instances, routes, breakers and limits of one.

use std::{collections::BTreeSet, sync::Arc};

use catena_collector::{
    ProcessReport,
    health::lost_services,
    topology::{Node, NodeKind, Topology},
};
use catena_middleware::Result;
use catena_registry::{Finishing, Instance, Status, discover::UnreadableKey};
use catena_util::task::join_all;
use maud::{Html, html};

use super::{canary, mesh, overview::PERIOD, scaling};
use crate::{
    console::Console,
    language::t,
    params::{Params, link, link_to},
    secrets::{hide, hide_value},
    sources::routes::GATEWAY,
    timeouts::{PART_TIMEOUT, part},
    user::User,
    view::{
        Page, Paging, Tone, action, badge, card, failures, figure_cells, figure_titles, hidden,
        omitted, problem, table, time, try_card,
    },
};

const PAGE_SERVICES: usize = 50;
const PAGE_INSTANCES: usize = 50;

/// The names in the registry, and those of services that only the collector knows, such as gateways.
pub(super) async fn names(console: &Console) -> (Result<BTreeSet<String>>, Result<Topology>) {
    let (registered, topology) = tokio::join!(
        console.store.services(),
        part(console.collector.topology(PERIOD))
    );
    let nodes = topology.iter().flat_map(|topology| &topology.nodes);
    let seen = nodes
        .filter(|node| node.kind == NodeKind::Service)
        .map(|node| node.name.clone());
    let names = registered.map(|names| names.iter().map(ToString::to_string).chain(seen).collect());
    (names, topology)
}

fn node<'a>(topology: &'a Result<Topology>, name: &str) -> Option<&'a Node> {
    topology
        .as_ref()
        .ok()?
        .nodes
        .iter()
        .find(|node| node.name == name)
}

pub(super) async fn list(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let ((names, topology), lost, scaling, mesh) = tokio::join!(
        names(console),
        lost_services(&console.app, PART_TIMEOUT),
        scaling::overview(console, user),
        mesh::overview(console, user)
    );
    let mut names = names?;
    names.extend(lost.iter().cloned());

    let searches_all = params.text("layouts") == "all";
    let mut unreadable = Vec::new();
    if searches_all {
        let listing = console.store.search_services(user).await?;
        names.extend(listing.services.iter().map(ToString::to_string));
        unreadable = listing.unreadable;
    }

    let paging = Paging::new(params, names.len(), PAGE_SERVICES)?;
    let names = &Vec::from_iter(names)[paging.range];
    let instances = join_all(names.iter().map(|name| console.store.instances(name, user))).await;
    let rows = html! {
        @for (name, instances) in names.iter().zip(&instances) {
            @let node = node(&topology, name);
            tr id={ "service " (name) } {
                td { a href=(link_to("service", "name", name)) { (name) } }
                td { (health(instances.as_deref().unwrap_or_default(), node, lost.contains(name))) }
                (figure_cells(node.map(|node| &node.summary), &failures(name, ("", ""))))
            }
        }
    };

    let content = html! {
        div { @if let Err(error) = &topology { (problem(error)) } }
        section.card {
            (table(&figure_titles(&[t("Service", "服务"), t("Instances", "实例")], &[]), &rows))
            (paging.links)
            p { a href="?layouts=all" { (t("Look for registrations that cannot be read", "查找无法读取的注册信息")) } }
        }
        div { @if searches_all { (unreadable_keys(&unreadable)) } }
        div { (scaling) }
        div { (mesh) }
    };

    let page = Page::new(t("Services", "服务"), content);
    Ok(if searches_all { page.once() } else { page })
}

fn unreadable_keys(keys: &[UnreadableKey]) -> Html {
    let rows = html! {
        @for unreadable in keys.iter().take(PAGE_INSTANCES) {
            tr { td { code { (unreadable.key) } } td { (hide(&unreadable.reason)) } }
        }
    };
    card(
        t("Registrations that cannot be read", "无法读取的注册信息"),
        &html! { (table(&[t("Key", "键"), t("Reason", "原因")], &rows)) (omitted(keys.len(), PAGE_INSTANCES)) },
    )
}

fn health(instances: &[Arc<Instance>], node: Option<&Node>, is_lost: bool) -> Html {
    let callable = instances.iter().filter(|it| it.is_callable()).count();
    let tone = match (callable, instances.len()) {
        (_, 0) if is_lost => return lost_badge(),
        (_, 0) => {
            return badge(
                Tone::Plain,
                &format!(
                    "{} {}",
                    node.map_or(0, |it| it.instances.len()),
                    t("seen by the collector", "由采集器发现")
                ),
            );
        }
        (0, _) => Tone::Bad,
        (callable, all) if callable < all => Tone::Warning,
        _ => Tone::Good,
    };

    badge(
        tone,
        &format!(
            "{callable} / {} {}",
            instances.len(),
            t("take calls", "可调用")
        ),
    )
}

fn lost_badge() -> Html {
    badge(Tone::Bad, t("no instance is up", "没有可用实例"))
}

pub(crate) fn state(instance: &Instance) -> Html {
    if let Some(open) = Finishing::of(instance) {
        let (number, unit) = match open {
            Finishing::Streams(1) => (1, t("stream", "个流")),
            Finishing::Streams(number) => (number, t("streams", "个流")),
            Finishing::Connections(1) => (1, t("connection", "个连接")),
            Finishing::Connections(number) => (number, t("connections", "个连接")),
        };
        let text = format!("{} {number} {unit}", t("finishing", "正在完成"));
        return badge(Tone::Warning, &text);
    }
    match instance.status {
        _ if !instance.enabled => badge(Tone::Bad, t("disabled", "已禁用")),
        Status::Up => badge(Tone::Good, t("up", "正常")),
        Status::Starting => badge(Tone::Plain, t("starting", "启动中")),
        Status::Draining => badge(Tone::Warning, t("draining", "已摘流")),
        Status::Down => badge(Tone::Bad, t("down", "已下线")),
    }
}

pub(super) async fn one(console: &Console, user: &User, params: &Params) -> Result<Page> {
    let name = params.text("name");
    let (instances, lost, topology, mut processes, scaling, mesh) = tokio::join!(
        console.store.instances(&name, user),
        lost_services(&console.app, PART_TIMEOUT),
        part(console.collector.topology(PERIOD)),
        part(console.collector.processes()),
        scaling::decisions(console, user, &name),
        mesh::proxies(console, user, &name),
    );

    let (canary, gateway_routes) = tokio::join!(
        canary::card(console, user, &name, topology.as_ref().ok()),
        super::routes::to_service(console, user, &name, node(&topology, GATEWAY)),
    );
    let node = node(&topology, &name);
    let paging = Paging::new(
        params,
        instances.as_ref().map_or(0, |it| it.len()),
        PAGE_INSTANCES,
    )?;

    let breakers = try_card(
        t("Breakers of its callers", "调用方的熔断器"),
        &processes,
        |all| breakers(all, &name),
    );
    if let Ok(processes) = &mut processes {
        processes.retain(|process| process.instances.iter().any(|it| it.service == name));
    }

    let instances = match &instances {
        Ok(all) if all.is_empty() && lost.contains(&name) => {
            html! { p { (lost_badge()) " " a href="alerts" { (t("Alerts", "告警")) } } }
        }
        Ok(all) if all.is_empty() => {
            unregistered(processes.as_deref().unwrap_or_default(), &name, node)
        }
        Ok(all) => html! { (registered(&all[paging.range], node, user)) (paging.links) },
        Err(error) => problem(error),
    };

    let content = html! {
        p.row {
            a.button href=(link_to("charts", "service", &name)) { (t("Charts", "图表")) }
            a.button href=(link_to("traces", "service", &name)) { (t("Traces", "链路")) }
            a.button href=(link_to("documents", "app", console.store.main_name(&name))) { (t("Documents", "配置文档")) }
        }
        (card(t("Instances", "实例"), &instances))
        div { (canary) }
        div { (gateway_routes) }
        div { (scaling) }
        div { (mesh) }
        div.columns {
            (try_card(t("Routes", "路由"), &topology, |_| routes(node)))
            div { (breakers) (try_card(t("Limits of its processes", "所在进程的限流与负载"), &processes, |own| limits(own, &name))) }
        }
    };
    Ok(Page::new(&name, content))
}

/// The labels of an instance, without those that [`state`] shows.
fn labels(instance: &Instance) -> impl Iterator<Item = (&String, &String)> {
    let labels = instance.metadata.iter();
    labels.filter(|(name, _)| !Finishing::LABELS.contains(&name.as_str()))
}

pub(super) fn registered(instances: &[Arc<Instance>], node: Option<&Node>, user: &User) -> Html {
    let rows = html! {
        @for instance in instances {
            @let fields = [("service", instance.service.as_str()), ("id", &instance.id)];
            tr id={ "instance " (instance.id) } {
                td {
                    (instance.id)
                    div.muted {
                        @for endpoint in &instance.endpoints { (hide(&endpoint.to_string())) " " }
                        @if !instance.version.is_empty() { (t("version ", "版本 ")) (instance.version) " " }
                        (instance.zone.as_deref().unwrap_or_default())
                        @for (name, value) in labels(instance) { " " (name) "=" (hide_value(name.as_bytes(), value.as_bytes())) }
                    }
                }
                td { (state(instance)) }
                td {
                    @if user.may_change {
                        form.inline method="post" action="preview" {
                            (hidden(&fields))
                            input type="number" name="weight" min="0" max="10000" required value=(instance.weight) aria-label=(t("Weight", "权重"));
                            button name="action" value="weight" { (t("Set", "设置")) }
                        }
                    } @else { (instance.weight) }
                }
                (figure_cells(node.and_then(|node| node.instances.get(&instance.id)), &failures(instance.service.as_str(), ("", ""))))
                td { (action(user, &[if instance.enabled && instance.status == Status::Up { "drain" } else { "enable" }, "reset"], &fields)) }
            }
        }
    };

    table(
        &figure_titles(
            &[
                t("Instance", "实例"),
                t("Status", "状态"),
                t("Weight", "权重"),
            ],
            &[t("Actions", "操作")],
        ),
        &rows,
    )
}

fn unregistered(processes: &[ProcessReport], service: &str, node: Option<&Node>) -> Html {
    let rows = html! {
        @for instance in processes.iter().flat_map(|it| &it.instances).filter(|it| it.service == service) {
            tr {
                td { (instance.id) " " span.muted { (instance.version) } }
                td { (time(instance.started_ms)) }
                (figure_cells(node.and_then(|node| node.instances.get(&instance.id)), &failures(service, ("", ""))))
            }
        }
    };
    table(
        &figure_titles(&[t("Instance", "实例"), t("Started", "启动时间")], &[]),
        &rows,
    )
}

fn routes(node: Option<&Node>) -> Html {
    let rows = html! {
        @if let Some(node) = node {
            @for (route, summary) in &node.routes {
                // The span of a gRPC call has no HTTP method.
                @let name = route.rsplit(' ').next().unwrap_or_default().trim_start_matches('/');
                tr {
                    td { a href=(link("traces", &[("service", node.name.as_bytes()), ("name", name.as_bytes())])) { (route) } }
                    (figure_cells(Some(summary), &failures(&node.name, ("name", name))))
                    td { a href=(link("charts", &[("service", node.name.as_bytes()), ("route", route.as_bytes())])) { (t("Charts", "图表")) } }
                }
            }
        }
    };

    table(
        &figure_titles(
            &[t("Route or topic", "路由或主题")],
            &[t("Over time", "趋势")],
        ),
        &rows,
    )
}

/// The services of a process share its gauges, so the last one that has started stands for it.
fn process_name(process: &ProcessReport) -> String {
    let instance = process.instances.last();
    instance
        .map(|it| format!("{} {}", it.service, it.id))
        .unwrap_or_default()
}

fn breakers(processes: &[ProcessReport], service: &str) -> Html {
    let mut all = Vec::from_iter(
        processes
            .iter()
            .flat_map(|process| process.metrics.iter().map(move |it| (process, it))),
    );
    all.retain(|(_, it)| {
        it.name == "catena_upstream_breaker_state"
            && it.labels.get("service").is_some_and(|it| it == service)
    });
    all.sort_by(|a, b| b.1.value.total_cmp(&a.1.value));

    let rows = html! {
        @for (process, metric) in all.iter().take(PAGE_INSTANCES) {
            tr {
                td { (process_name(process)) }
                td { (metric.labels.get("method").map_or("", String::as_str)) }
                td {
                    @match metric.value as u8 {
                        0 => (badge(Tone::Good, t("closed", "关闭"))),
                        1 => (badge(Tone::Warning, t("half-open", "半开"))),
                        _ => (badge(Tone::Bad, t("open", "已熔断"))),
                    }
                }
            }
        }
    };

    let titles = [
        t("Process", "进程"),
        t("Method", "方法"),
        t("State", "状态"),
    ];
    html! { (table(&titles, &rows)) (omitted(all.len(), PAGE_INSTANCES)) }
}

fn limits(processes: &[ProcessReport], service: &str) -> Html {
    let title = |name: &str| match name {
        "catena_policy_limit_gateways" => {
            Some(t("Gateways that share the rate limit", "共享限流的网关数"))
        }
        "catena_policy_queue_length" => Some(t("Requests that wait for a worker", "排队中的请求")),
        "catena_requests_in_flight" => Some(t("Requests in progress", "处理中的请求")),
        _ => None,
    };

    let rows = html! {
        @for process in processes.iter().take(PAGE_INSTANCES) {
            @for (metric, title) in process.metrics.iter().filter_map(|it| Some((it, title(&it.name)?))) {
                tr {
                    td { (process.instances.iter().find(|it| it.service == service).map_or("", |it| &it.id)) }
                    td { (title) @for label in metric.labels.values() { " " code { (label) } } }
                    td.number { (metric.value) }
                }
            }
        }
    };

    let titles = [t("Process", "进程"), t("Gauge", "指标"), t("#Value", "#值")];
    html! { (table(&titles, &rows)) (omitted(processes.len(), PAGE_INSTANCES)) }
}
