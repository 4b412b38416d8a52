//! Orders, their timelines, the queue and its dead letters.

use catena_api::order::{Change, FindOrdersRequest, Order, State, reconciliations::Run};
use catena_app::data::{Ids, now_ms};
use catena_console::section::{
    Action, Page, Params, Tone, User, badge, buttons, card, field, hide, link, link_to, millis,
    part, problem, select, shorten, t, table, time, traces_with, try_card,
};
use catena_middleware::Result;
use catena_queue::{Delivery, dead_letters};
use catena_util::task::try_join_all;
use maud::{Html, html};

use super::{
    chain::{Chain, Group},
    changes::{CANCEL, CONFIRM, DISCARD, RECONCILE, REPLAY, RETRY},
};

const OPEN_STATES: [State; 5] = [
    State::Manual,
    State::Cancelling,
    State::Pending,
    State::Reserved,
    State::Paid,
];
const FINAL_STATES: [State; 3] = [State::Confirmed, State::Rejected, State::Cancelled];

/// An open order is stuck after this time in one state. It is the default of `--order-step-timeout`.
const STUCK_AFTER_MS: i64 = 30_000;

const PAGE_ORDERS: i32 = 20;

/// The most orders in each open state that are examined.
const EXAMINED_ORDERS: i32 = 100;

const FINDINGS_MAX: usize = 10;
const PAYLOAD_CHARS_MAX: usize = 300;

pub(super) async fn list(chain: Chain<'_>, user: &User, params: &Params) -> Result<Page> {
    let chosen = State::from_str_name(&params.text("state").to_uppercase()).unwrap_or_default();
    let find = FindOrdersRequest {
        user: params.text("user"),
        state: chosen.into(),
        cursor: params.text("cursor"),
        limit: Some(PAGE_ORDERS),
        ..FindOrdersRequest::default()
    };

    let (found, stuck, groups, runs) = tokio::join!(
        part(chain.orders(find)),
        part(stuck(chain)),
        part(chain.groups()),
        part(chain.reconciliations()),
    );

    let states = OPEN_STATES
        .into_iter()
        .chain(FINAL_STATES)
        .map(|it| (it.as_str_name(), state_name(it)));
    let states = Vec::from_iter([("", t("any", "全部"))].into_iter().chain(states));
    let orders = html! {
        form.row {
            (select(t("State", "状态"), "state", chosen.as_str_name(), &states))
            (field(t("User", "用户"), "user", &params.text("user"), ""))
            button { (t("Filter", "筛选")) }
        }
        (found.as_ref().map_or_else(problem, |found| html! {
            (orders_table(&found.orders))
            @if !found.next_cursor.is_empty() { p { a.button href=(params.link_with("cursor", &found.next_cursor)) { (t("Older orders", "更早的订单")) } } }
        }))
    };

    let content = html! {
        div.columns {
            (card(t("Orders", "订单"), &orders))
            div {
                (try_card(t("Queue", "队列"), &groups, |groups| groups_table(groups)))
                (try_card(t("Stuck orders", "卡住的订单"), &stuck, |stuck| orders_table(stuck)))
                (try_card(t("Reconciliations", "对账"), &runs, |runs| html! { (runs_table(runs)) (buttons(user, &[RECONCILE], &[])) }))
            }
        }
    };
    Ok(Page::new(t("Orders and queue", "订单与队列"), content))
}

fn runs_table(runs: &[Run]) -> Html {
    let rows = html! {
        @for run in runs {
            tr {
                td { (time(run.time_ms)) }
                td.number { (run.compared_orders) }
                td {
                    (run.findings.len())
                    @for finding in run.findings.iter().take(FINDINGS_MAX) { div.muted { (finding) } }
                }
            }
        }
    };

    let titles = [
        t("Time", "时间"),
        t("#Compared orders", "#已比对订单"),
        t("Findings", "差异"),
    ];
    table(&titles, &rows)
}

async fn stuck(chain: Chain<'_>) -> Result<Vec<Order>> {
    let find = |state: State| FindOrdersRequest {
        state: state.into(),
        limit: Some(EXAMINED_ORDERS),
        // Younger orders cannot be stuck, and would hide those that are.
        cursor: match state {
            State::Manual => String::new(),
            _ => Ids::first_at(now_ms() - STUCK_AFTER_MS).to_string(),
        },
        ..FindOrdersRequest::default()
    };

    let pages = try_join_all(OPEN_STATES.map(|state| chain.orders(find(state)))).await?;
    let is_old = |change: &Change| now_ms() - time_ms(change) > STUCK_AFTER_MS;
    let is_stuck =
        |order: &Order| order.state() == State::Manual || order.history.last().is_some_and(is_old);
    let orders = pages
        .into_iter()
        .flat_map(|page| page.orders.into_iter().rev());
    Ok(orders.filter(is_stuck).take(PAGE_ORDERS as usize).collect())
}

fn time_ms(change: &Change) -> i64 {
    change.time.map_or(0, |time| {
        time.seconds * 1000 + i64::from(time.nanos) / 1_000_000
    })
}

fn state_name(state: State) -> &'static str {
    let chinese = match state {
        State::Unspecified => "未知",
        State::Pending => "待处理",
        State::Reserved => "已预留",
        State::Paid => "已支付",
        State::Confirmed => "已确认",
        State::Rejected => "已拒绝",
        State::Cancelling => "取消中",
        State::Cancelled => "已取消",
        State::Manual => "待人工处理",
    };
    t(state.as_str_name(), chinese)
}

fn state_badge(state: State) -> Html {
    let tone = match state {
        State::Confirmed => Tone::Good,
        State::Manual => Tone::Bad,
        State::Rejected | State::Cancelled => Tone::Warning,
        _ => Tone::Plain,
    };
    badge(tone, state_name(state))
}

fn money(cents: i64) -> String {
    format!("{}.{:02}", cents / 100, cents % 100)
}

pub(super) fn orders_table(orders: &[Order]) -> Html {
    let rows = html! {
        @for order in orders {
            tr data-key=(order.id) {
                td { a href=(link_to("order", "id", &order.id)) { (order.id) } }
                td { (state_badge(order.state())) }
                td { (order.user) }
                td.number { (money(order.total_cents)) }
                td { @if let Some(change) = order.history.last() { (time(time_ms(change))) } }
            }
        }
    };

    table(
        &[
            t("Order", "订单"),
            t("State", "状态"),
            t("User", "用户"),
            t("#Total", "#金额"),
            t("Since", "更新时间"),
        ],
        &rows,
    )
}

fn groups_table(groups: &[Group]) -> Html {
    let rows = html! {
        @for group in groups {
            tr {
                td { (group.topic) }
                td { (group.name) }
                td.number { (group.lag) }
                td.number {
                    @if group.dead == 0 { "0" } @else {
                        a.failed href=(link("dead-letters", &[("topic", group.topic.as_bytes()), ("group", group.name.as_bytes())])) { (group.dead) }
                    }
                }
            }
        }
    };

    table(
        &[
            t("Topic", "主题"),
            t("Group", "消费组"),
            t("#Lag", "#积压"),
            t("#Dead letters", "#死信"),
        ],
        &rows,
    )
}

pub(super) fn timeline(order: &Order) -> Html {
    let start = order.history.first().map_or(0, time_ms);
    html! {
        ol.timeline {
            @for change in &order.history {
                li { (state_badge(change.state())) " " (time(time_ms(change))) span.muted { " +" (millis((time_ms(change) - start) as f64)) } }
            }
        }
        @if !order.reason.is_empty() { p { (t("Reason: ", "原因：")) code { (order.reason) } } }
    }
}

pub(super) async fn one(chain: Chain<'_>, user: &User, params: &Params) -> Result<Page> {
    let id = params.text("id");
    let (order, traces) = tokio::join!(
        part(chain.order(&id)),
        part(traces_with(chain.console, "messaging.message.key", &id))
    );

    let order = order?;
    let actions: &[Action] = match order.state() {
        State::Manual => &[RETRY, CONFIRM, CANCEL],
        state if OPEN_STATES.contains(&state) => &[RETRY],
        _ => &[],
    };

    let items = html! {
        @for item in &order.items { tr { td { (item.sku) } td.number { (item.quantity) } td.number { (money(item.price_cents)) } } }
    };
    let content = html! {
        div.columns {
            (card(t("Timeline", "时间线"), &html! { (timeline(&order)) (buttons(user, actions, &[("id", &id)])) }))
            (card(&format!("{} · {}", order.user, money(order.total_cents)), &table(&["SKU", t("#Quantity", "#数量"), t("#Price", "#单价")], &items)))
        }
        (try_card(t("Traces", "链路"), &traces, Html::clone))
    };
    Ok(Page::new(&format!("{} {id}", t("Order", "订单")), content))
}

pub(super) async fn dead(chain: Chain<'_>, user: &User, params: &Params) -> Result<Page> {
    let (topic, group) = (params.text("topic"), params.text("group"));
    let found =
        part(async { dead_letters::list(&*chain.queue().await?, &topic, &group).await }).await?;
    let content = html! {
        section.card {
            @if !found.is_empty() { (buttons(user, &[REPLAY, DISCARD], &[("topic", &topic), ("group", &group)])) }
            (letters(&found, user))
        }
    };
    Ok(Page::new(
        &format!("{} {topic}/{group}", t("Dead letters of", "死信")),
        content,
    ))
}

pub(super) fn letters(letters: &[Delivery], user: &User) -> Html {
    let rows = html! {
        @for Delivery { message, .. } in letters {
            tr {
                td { (message.key) }
                td { code { (shorten(&hide(user.quote(&String::from_utf8_lossy(&message.payload))), PAYLOAD_CHARS_MAX)) } }
                td { (message.headers.get(dead_letters::ERROR).map(|error| hide(user.quote(error))).unwrap_or_default()) }
            }
        }
    };
    table(
        &[t("Key", "键"), t("Payload", "内容"), t("Error", "错误")],
        &rows,
    )
}
