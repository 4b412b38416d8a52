//! The regions, as a card of the overview. Without a region service, it is left out.

use catena_middleware::Error;
use catena_regions::{Health, Row, Status};
use maud::{Html, html};

use crate::{
    console::Console,
    language::t,
    secrets::hide,
    timeouts::part,
    user::User,
    view::{Tone, badge, card, notice, seconds, table},
};

pub(super) async fn overview(console: &Console, user: &User) -> Html {
    // The other parts of the page show the errors of the store.
    let read = part(async { Status::read(&console.app).await.map_err(Error::internal) });
    let Ok(Some(status)) = read.await else {
        return Html::default();
    };

    let titles = [
        t("Region", "区域"),
        t("Health", "健康状态"),
        t("Clients go to", "客户端去向"),
        t("Reported down by", "报告故障的区域"),
        t("Lag of the mirror", "镜像延迟"),
    ];

    let rows = html! { @for region in status.rows() { (row(&region, region.name == status.region, user)) } };
    let content = html! {
        @if !status.problem.is_empty() { (notice(&hide(user.quote(&status.problem)))) }
        (table(&titles, &rows))
    };
    html! { div #regions { (card(t("Regions", "区域"), &content)) } }
}

fn row(region: &Row, is_own: bool, user: &User) -> Html {
    let (tone, chinese) = match region.health {
        Health::Up => (Tone::Good, "正常"),
        Health::Drained => (Tone::Warning, "已摘流"),
        Health::Down => (Tone::Bad, "故障"),
        Health::Witness => (Tone::Plain, "见证者"),
    };

    html! {
        tr data-region=(region.name) {
            td { (region.name) @if is_own { " " span.muted { (t("(here)", "（本区域）")) } } }
            td {
                (badge(tone, t(region.health.text(), chinese)))
                @if region.is_writer { " " (badge(Tone::Plain, t("writer", "写入区域"))) }
                div.muted { (hide(user.quote(&region.problem))) }
            }
            td { (region.clients_go_to) }
            td { (region.reported_down_by.join(", ")) }
            td {
                @if region.lag_seconds == 0 { (t("in sync", "已同步")) }
                @else { (badge(Tone::Warning, &seconds(region.lag_seconds as f64))) }
            }
        }
    }
}
