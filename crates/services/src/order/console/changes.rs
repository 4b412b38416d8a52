//! Changes of orders and dead letters. Their owners have no conditional writes, so the state is compared just
//! before the call.

use catena_api::order::{Reconciliation, State};
use catena_console::section::{Action, Params, Plan, User, hide, invalid, part, t};
use catena_middleware::Result;
use catena_queue::dead_letters;
use maud::html;

use super::{chain::Chain, pages};

const fn action(name: &'static str, english: &'static str, chinese: &'static str) -> Action {
    Action {
        name,
        english,
        chinese,
    }
}

pub(super) const RETRY: Action = action("retry", "Retry", "重试");
pub(super) const CONFIRM: Action = action("confirm", "Resolve as confirmed", "处理为已确认");
pub(super) const CANCEL: Action = action("cancel", "Resolve as cancelled", "处理为已取消");
pub(super) const REPLAY: Action = action("replay", "Replay", "重放");
pub(super) const DISCARD: Action = action("discard", "Discard", "丢弃");
pub(super) const RECONCILE: Action = action("reconcile", "Reconcile", "对账");

pub(super) async fn repair<'a>(
    chain: Chain<'a>,
    action: &str,
    params: &Params,
) -> Result<Plan<'a>> {
    let order = part(chain.order(&params.text("id"))).await?;
    let was = |state| order.history.iter().any(|change| change.state() == state);
    let (state, effect) = match action {
        "confirm" if was(State::Cancelling) => {
            return Err(invalid(t(
                "the return of its stock and its money has begun, so it can only be cancelled",
                "库存和款项已开始退回，只能取消此订单",
            )));
        }
        // The order service confirms only what was paid.
        "confirm" if !was(State::Paid) && !was(State::Confirmed) => (
            State::Unspecified,
            t(
                "The order is not paid. It tries again to take its stock and its payment. It is confirmed if it gets both, and cancelled otherwise.",
                "订单尚未支付。将再次尝试扣减库存和款项：两者都成功则确认订单，否则取消订单。",
            ),
        ),
        "confirm" => (
            State::Confirmed,
            t(
                "The order takes any outstanding stock and payment, and is then confirmed.",
                "将补扣缺少的库存和款项，然后确认订单。",
            ),
        ),
        "cancel" => (
            State::Cancelled,
            t("Its stock and money are returned.", "将退回库存和款项。"),
        ),
        _ => (
            State::Unspecified,
            t("Its current step is retried now.", "将立即重试当前步骤。"),
        ),
    };

    Ok(Plan {
        object: order.id.clone(),
        preview: html! { (pages::timeline(&order)) p { (effect) } },
        state: format!("{} {}", order.state, order.history.len()),
        run: Box::pin(async move {
            let order = chain.repair(order.id, state).await?;
            Ok(order.state().as_str_name().to_owned().into())
        }),
    })
}

pub(super) async fn take_dead_letters<'a>(
    chain: Chain<'a>,
    user: &User,
    action: &str,
    params: &Params,
) -> Result<Plan<'a>> {
    let (topic, group) = (params.text("topic"), params.text("group"));
    let queue = part(chain.queue()).await?;
    let letters = part(dead_letters::list(&*queue, &topic, &group)).await?;
    if letters.is_empty() {
        return Err(invalid(t(
            "this group has no dead letters",
            "该消费组没有死信",
        )));
    }

    let count = part(dead_letters::count(&*queue, &topic, &group)).await?;
    let positions = Vec::from_iter(letters.iter().map(|it| (it.partition, it.offset)));
    let replays = action == "replay";
    Ok(Plan {
        object: format!("{topic}/{group}"),
        preview: html! { p { (t("Dead letters: ", "死信数：")) (count) } (pages::letters(&letters, user)) },
        state: format!("{count} {positions:?}"),
        run: Box::pin(async move {
            let count = match replays {
                true => dead_letters::replay(&*queue, &topic, &group).await?,
                false => dead_letters::discard(&*queue, &topic, &group).await?,
            };
            Ok(format!("{count} {}", t("messages", "条消息")).into())
        }),
    })
}

/// The preview is a dry run.
pub(super) async fn reconcile(chain: Chain<'_>) -> Result<Plan<'_>> {
    let report = chain.reconcile(true).await?;
    Ok(Plan {
        object: "orders".to_owned(),
        preview: html! {
            p { (summary(&report)) }
            ul { @for finding in &report.findings { li { (hide(finding)) } } }
        },
        state: report.findings.join("\n"),
        run: Box::pin(async move { Ok(summary(&chain.reconcile(false).await?).into()) }),
    })
}

fn summary(report: &Reconciliation) -> String {
    format!(
        "{} {}, {} {}, {} {}",
        t("compared orders:", "已比对订单："),
        report.compared_orders,
        t("findings:", "差异："),
        report.findings.len(),
        t("need manual repair:", "需人工处理："),
        report.unresolved
    )
}
