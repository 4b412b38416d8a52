//! The clients of the store, with the load that each one causes.

use catena_audit::clients::{ClientList, ClientUsage, Order};
use catena_middleware::Result;
use maud::{Html, html};

use super::keys;
use crate::{
    console::Console,
    errors::{invalid, unavailable},
    language::t,
    params::Params,
    user::User,
    view::{Page, Paging, bytes, notice, select, table},
};

const PAGE_CLIENTS: usize = 100;

pub(super) fn title() -> &'static str {
    t("Clients", "客户端")
}

pub(super) async fn page(console: &Console, user: &User, params: &Params) -> Result<Page> {
    user.check_is_administrator()?;

    let order = match params.text("sort").as_str() {
        "" => Order::Requests,
        name => Order::from_name(name)
            .ok_or_else(|| invalid(t("unknown figure to sort by", "未知的排序指标")))?,
    };
    let mut list = ClientList::fetch(&*console.app.kv())
        .await
        .map_err(unavailable)?;
    if params.text("rows") != "connections" {
        list.group_by_host();
    }
    list.sort(order);

    let paging = Paging::new(params, list.clients.len(), PAGE_CLIENTS)?;
    let content = html! {
        (keys::tabs("clients"))
        section.card {
            (form(params))
            @for member in &list.missing { (notice(&member.to_string())) }
            (clients(&list.clients[paging.range]))
            (paging.links)
        }
    };
    Ok(Page::new(title(), content))
}

fn form(params: &Params) -> Html {
    let figures = [
        ("", t("requests", "请求")),
        ("bytes", t("bytes", "字节")),
        ("watches", t("watches", "监听")),
        ("leases", t("leases", "租约")),
    ];
    let rows = [
        ("", t("hosts", "主机")),
        ("connections", t("connections", "连接")),
    ];
    html! {
        form.row {
            (select(t("Sort by", "排序"), "sort", &params.text("sort"), &figures))
            (select(t("Rows", "分组"), "rows", &params.text("rows"), &rows))
            button { (t("Show", "显示")) }
        }
    }
}

fn clients(clients: &[ClientUsage]) -> Html {
    let titles = [
        t("User", "用户"),
        t("Address", "地址"),
        t("#Connections", "#连接"),
        t("#Requests", "#请求"),
        t("#Requests/min", "#请求/分钟"),
        t("#Sent/min", "#发送/分钟"),
        t("#Received/min", "#接收/分钟"),
        t("#Watches", "#监听"),
        t("#Leases", "#租约"),
        t("Members", "成员"),
    ];

    let rows = html! {
        @for client in clients {
            tr {
                td { (catena_text::printable(&client.user)) }
                td { (client.address) }
                td.number { (client.connections) }
                td.number { (client.total.requests) }
                td.number { (client.last_minute.requests) }
                td.number { (bytes(client.last_minute.request_bytes as f64)) }
                td.number { (bytes(client.last_minute.response_bytes as f64)) }
                td.number { (client.watches) }
                td.number { (client.leases) }
                td { @for member in &client.members { div { (member) } } }
            }
        }
    };
    table(&titles, &rows)
}
