//! One database goes back to a backup, or the queue loses messages. Even seeds use the provider.

use catena_api::order::State;
use framework::case;

use crate::{
    Case,
    chain::Chain,
    customers::USERS,
    eventually,
    faults::{Moment::*, Pattern},
    instance::Service::{self, *},
    points::{RESULT, STEPS, shop_with},
    until,
};

pub(crate) const EXTENDED_CASES: &[Case] = &[
    case!(a_restored_inventory_gets_its_sales_back),
    case!(a_restored_payment_database_gets_its_charges_back),
    case!(a_charge_that_a_restore_has_lost_is_refunded),
    case!(a_restored_order_database_cancels_no_confirmed_order),
    case!(a_restored_notification_database_gets_its_results_back),
    case!(a_result_that_the_queue_has_lost_is_sent_again),
];

fn prepare(chain: &Chain) {
    chain.use_provider(chain.seed.is_multiple_of(2));
    chain.set("order.step-timeout", "1s");
}

/// Makes a backup while orders are on their way, and restores it when they are final. Returns a
/// confirmed order that is newer than the backup. The service stays down.
async fn shop_and_restore(chain: &Chain, service: Service) -> i64 {
    prepare(chain);
    let moment = [BeforePublish, AfterPublish, AfterReceive][chain.pick(0..3)];
    let pattern = STEPS[chain.pick(0..STEPS.len())].1;
    shop_with(chain, moment, pattern, async |_| {
        chain.back_up(service).await;
        chain.faults.release();
    })
    .await;
    let newer = chain.place(&chain.basket(USERS[0], 0)).await;
    chain.settle().await;
    chain.restore(service).await;
    newer
}

/// Confirms each order that becomes `MANUAL`. The scheduled reconciliation does everything else.
async fn confirm_until_nothing_differs(chain: &Chain) {
    eventually("nothing differs", async || {
        let manual = "SELECT id FROM orders WHERE state = 'MANUAL'";
        for (id,) in chain.rows::<(i64,)>(Order, manual).await {
            chain.resolve(id, State::Confirmed, false).await;
        }
        let findings = chain.reconcile(true).await.findings;
        findings.is_empty().then_some(()).ok_or(findings)
    })
    .await;
}

/// O4
async fn a_restored_inventory_gets_its_sales_back(chain: &Chain) {
    let newer = shop_and_restore(chain, Inventory).await;
    let sold = format!("reservations WHERE order_id = {newer}");
    assert_eq!(chain.count(Inventory, &sold).await, 0);
    chain.revive(Inventory).await;
    until("the stock is sold again without a person", async || {
        chain.count(Inventory, &sold).await == 1
    })
    .await;
    confirm_until_nothing_differs(chain).await;
}

/// O4
async fn a_restored_payment_database_gets_its_charges_back(chain: &Chain) {
    let newer = shop_and_restore(chain, Payment).await;
    chain.revive(Payment).await;
    chain.wait_for_state(newer, "MANUAL").await;
    confirm_until_nothing_differs(chain).await;
}

/// O2, O4. The provider has the money, and the payment service does not know it.
async fn a_charge_that_a_restore_has_lost_is_refunded(chain: &Chain) {
    prepare(chain);
    chain.start().await;
    chain.back_up(Payment).await;
    let id = chain.place(&chain.basket(USERS[0], 1)).await;
    chain.settle().await;
    chain.restore(Payment).await;
    chain.revive(Payment).await;
    chain.wait_for_state(id, "MANUAL").await;
    chain.forget_result(id).await;
    chain.expect_cancelled(id);
    chain.resolve(id, State::Cancelled, false).await;
}

/// O4. The backup is so old that its open orders look unpaid, and the barriers have forgotten them.
async fn a_restored_order_database_cancels_no_confirmed_order(chain: &Chain) {
    let newer = shop_and_restore(chain, Order).await;
    chain.age("due_ms > 0").await;
    for service in [Inventory, Payment] {
        chain.execute(service, "DELETE FROM catena_barrier").await;
    }
    let kept: Vec<(i64,)> = chain.rows(Order, "SELECT id FROM orders").await;
    let mut lost = Vec::from_iter(chain.accepted.borrow().keys().copied());
    lost.retain(|id| !kept.contains(&(*id,)));
    chain.revive(Order).await;

    let (report, finding) = (chain.reconcile(false).await, format!("order {newer} does"));
    let is_reported = |found: &String| found.starts_with(&finding);
    assert!(report.findings.iter().any(is_reported), "{report:?}");
    for id in &lost {
        assert_eq!(chain.resolve(*id, State::Cancelled, false).await, None);
    }
    chain.settle().await;
    for id in lost {
        let calls = |path| chain.mocks.calls_of(path, &id.to_string()).len();
        assert_eq!(calls("charges"), calls("refunds"), "the money of {id}");
        chain.forget_result(id).await;
        chain.accepted.borrow_mut().remove(&id);
        let suffix = format!("-{id}");
        let mut calls = chain.mocks.calls.lock();
        calls.retain(|key, _| !key.ends_with(&suffix));
    }
}

/// O4
async fn a_restored_notification_database_gets_its_results_back(chain: &Chain) {
    let newer = shop_and_restore(chain, Notification).await;
    let notified = format!("order_notifications WHERE order_id = '{newer}'");
    assert_eq!(chain.count(Notification, &notified).await, 0);
    chain.revive(Notification).await;
}

/// O4
async fn a_result_that_the_queue_has_lost_is_sent_again(chain: &Chain) {
    let lose = |pattern: Option<Pattern>| chain.faults.state().losing = pattern;
    prepare(chain);
    lose(Some(RESULT));
    chain.start().await;
    chain.shop().await;
    until("a result is lost", async || {
        !chain.faults.state().lost.is_empty()
    })
    .await;
    lose(None);
}
