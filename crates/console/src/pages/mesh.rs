//! The mesh, as cards of the pages of services. Without a mesh, they are left out.

use catena_mesh_control::{Overview, ProxyState, ServiceSummary};
use maud::{Html, html};

use crate::{
    console::Console,
    errors::unavailable,
    language::t,
    params::link_to,
    timeouts::part,
    user::User,
    view::{Tone, badge, card, table},
};

async fn read(console: &Console) -> Option<Overview> {
    let read = async { Overview::read(&console.app).await.map_err(unavailable) };
    // The other parts of the page show the errors of the store.
    part(read).await.ok().flatten()
}

pub(super) async fn overview(console: &Console, user: &User) -> Html {
    let Some(overview) = read(console).await else {
        return Html::default();
    };

    let rows = html! {
        @for (name, service) in &overview.services {
            @let (current, all) = (service.current(), service.proxies.len());
            @let tone = if current < all { Tone::Warning } else { Tone::Good };
            tr {
                td { a href=(link_to("service", "name", name)) { (name) } }
                td { (service.tokens) }
                td { (service.instances) }
                td { @if all > 0 { (badge(tone, &format!("{current} / {all}"))) } }
                td { (rules(service, user)) }
            }
        }
    };

    let titles = [
        t("Service", "服务"),
        t("Tokens", "令牌"),
        t("Instances", "实例"),
        t("Current proxies", "已同步的代理"),
        t("Rules", "规则"),
    ];
    let problems =
        html! { @for problem in &overview.problems { p.problem { (user.quote(problem)) } } };
    card(title(), &html! { (problems) (table(&titles, &rows)) })
}

pub(super) async fn proxies(console: &Console, user: &User, service: &str) -> Html {
    let overview = read(console).await;
    let Some(service) = overview.as_ref().and_then(|it| it.services.get(service)) else {
        return Html::default();
    };

    let rows = html! {
        @for proxy in &service.proxies {
            tr {
                td { (proxy.id) }
                td { (proxy.program) }
                td { (proxy.calls.join(", ")) }
                td { @match &proxy.state {
                    ProxyState::Current => (badge(Tone::Good, t("current", "已同步"))),
                    ProxyState::Updating => (badge(Tone::Warning, t("updating", "同步中"))),
                    ProxyState::Rejected(reason) => { (badge(Tone::Bad, t("rejected", "已拒绝"))) " " (user.quote(reason)) }
                } }
            }
        }
    };

    let titles = [
        t("Proxy", "代理"),
        t("Program", "程序"),
        t("Calls", "调用"),
        t("Configuration", "配置"),
    ];
    let proxies = html! { @if !service.proxies.is_empty() { (table(&titles, &rows)) } };
    card(title(), &html! { (rules(service, user)) (proxies) })
}

fn title() -> &'static str {
    t("Mesh", "服务网格")
}

fn rules(service: &ServiceSummary, user: &User) -> Html {
    html! { @for rule in &service.rules { div { (user.quote(rule)) } } }
}
