//! A payment provider that is down, or that refuses requests.

use catena_api::order::State;
use framework::case;

use crate::{
    Case,
    chain::Chain,
    customers::USERS,
    faults::{Moment, Pattern},
    instance::Service::*,
    invariants::RETURNED,
    until,
};

pub(crate) const CASES: &[Case] = &[
    case!(an_order_resolved_during_an_outage_keeps_nothing),
    case!(a_final_refusal_ends_the_order_and_refunds_an_unknown_attempt),
];

pub(crate) const EXTENDED_CASES: &[Case] = &[
    case!(orders_continue_after_an_outage),
    case!(a_refused_refund_needs_a_person),
    case!(an_unknown_attempt_that_cannot_be_refunded_is_reported),
];

fn final_refusal(chain: &Chain) -> u16 {
    [400, 402, 422][chain.pick(0..3)]
}

/// Places an order whose first attempt charges the user, and whose second attempt is refused.
async fn charge_then_refuse(chain: &Chain) -> i64 {
    let charge = Pattern("charges", "");
    chain.faults.set_trap(Moment::AfterCall, charge, 0);
    let id = chain.place(&chain.basket(USERS[0], 1)).await;
    chain.faults.trapped().await;
    chain.mocks.fail("charges", final_refusal(chain));
    chain.crash(Payment).await;
    chain.expect_cancelled(id);
    chain.wait_for_state(id, "CANCELLED").await;
    id
}

/// The person returns the money at the provider, and says so.
async fn settle_by_hand(chain: &Chain, id: i64) {
    let report = chain.reconcile(false).await;
    let advice = format!("`catena ctl order resolve {id} cancelled --settled`: needs a person");
    let is_reported = |finding: &String| finding.ends_with(&advice);
    assert!(report.findings.iter().any(is_reported), "{report:?}");
    chain.mocks.calls.lock().remove(&format!("charges-{id}"));
    chain.resolve(id, State::Cancelled, true).await;
}

/// O2. The order has given back the last cakes, and waits for the provider.
async fn an_order_resolved_during_an_outage_keeps_nothing(chain: &Chain) {
    chain.use_provider(true);
    chain.set("order.step-timeout", "1s");
    chain.mocks.fail("charges", 503);
    chain.start().await;

    let id = chain.place(&chain.basket(USERS[0], 3)).await;
    chain.wait_for_request("charges", id).await;
    for state in ["CANCELLING", "MANUAL"] {
        chain.age(&format!("id = {id}")).await;
        chain.wait_for_state(id, state).await;
    }
    chain.expect_cancelled(id);

    let refusal = chain.resolve(id, State::Confirmed, false).await.unwrap();
    assert!(refusal.contains("resolve it as cancelled"), "{refusal}");

    // The provider has not refused a refund, so a person cannot have settled it.
    chain.resolve(id, State::Cancelled, true).await;
    chain.wait_for_state(id, "CANCELLING").await;

    let returned = format!("reservations WHERE state = {RETURNED}");
    until("the cakes are back", async || {
        chain.count(Inventory, &returned).await > 0
    })
    .await;

    let next = chain.place(&chain.basket(USERS[1], 3)).await;
    chain.mocks.recover("charges");
    chain.wait_for_state(next, "CONFIRMED").await;
    chain.wait_for_request("refunds", id).await;
}

/// O5
async fn a_final_refusal_ends_the_order_and_refunds_an_unknown_attempt(chain: &Chain) {
    chain.use_provider(true);
    chain.start().await;
    let charged = charge_then_refuse(chain).await;
    let refused = chain.place(&chain.basket(USERS[0], 0)).await;
    chain.expect_cancelled(refused);
    chain.settle().await;
    assert!(chain.mocks.was_asked("refunds", charged));
    // On a slow machine, the first call can time out.
    let is_certain = format!("charges WHERE order_id = {refused} AND attempts = 1");
    assert_eq!(
        chain.mocks.was_asked("refunds", refused),
        chain.count(Payment, &is_certain).await == 0
    );
}

/// O1
async fn orders_continue_after_an_outage(chain: &Chain) {
    let status = [401, 429, 500, 503][chain.pick(0..4)];
    chain.use_provider(true);
    chain.mocks.fail("charges", status);
    chain.mocks.fail("refunds", status);
    chain.start().await;
    let id = chain.place(&chain.basket(USERS[0], 1)).await;
    chain.wait_for_request("charges", id).await;
    assert!(chain.cancel(id).await);
    chain.shop().await;
    chain.crash([Order, Payment][chain.pick(0..2)]).await;
    chain.mocks.recover("charges");
    chain.wait_for_request("refunds", id).await;
    chain.mocks.recover("refunds");
}

/// O5
async fn a_refused_refund_needs_a_person(chain: &Chain) {
    let sell = Pattern("inventory-commands", "sell");
    chain.use_provider(true);
    chain.mocks.fail("refunds", final_refusal(chain));
    chain.faults.set_trap(Moment::AfterReceive, sell, 0);
    chain.start().await;

    let id = chain.place(&chain.basket(USERS[0], 1)).await;
    chain.faults.trapped().await;
    assert!(chain.cancel(id).await);

    chain.faults.release();
    chain.wait_for_state(id, "MANUAL").await;
    chain.drain().await;
    let refused = "orders WHERE reason = 'REFUND_REFUSED'";
    assert_eq!(chain.count(Order, refused).await, 1);

    if chain.seed.is_multiple_of(2) {
        chain.mocks.recover("refunds");
        chain.resolve(id, State::Cancelled, false).await;
    } else {
        settle_by_hand(chain, id).await;
    }
}

/// O5
async fn an_unknown_attempt_that_cannot_be_refunded_is_reported(chain: &Chain) {
    chain.use_provider(true);
    chain.mocks.fail("refunds", final_refusal(chain));
    chain.start().await;
    let id = charge_then_refuse(chain).await;
    until("the refund is refused", async || {
        let refused = "charges WHERE is_refund_refused = 1";
        chain.count(Payment, refused).await == 1
    })
    .await;
    settle_by_hand(chain, id).await;
}
