//! The crash points, which test O1. Each case waits for evidence that its fault has happened.

use std::time::Duration;

use catena_api::order::{ReconcileRequest, order_operations_client::OrderOperationsClient};
use catena_data::{Database, Tables, values};
use catena_queue::Message;
use framework::case;
use tokio::{
    join, select,
    time::{sleep, timeout},
};

use crate::{
    Case,
    chain::Chain,
    customers::{CONFIRMED_MIN, DECLINED, USERS, as_operator},
    eventually,
    faults::{
        Moment::{self, *},
        Pattern,
    },
    instance::Service::{self, *},
    invariants::{HELD, RETURNED, TAKEN},
    until,
};

pub(crate) const CASES: &[Case] = &[
    case!(p01_before_the_order_commits),
    case!(p02_after_the_commit_before_the_response),
    case!(p03_before_the_relay_sends),
    case!(p04_after_publishing_before_marking),
    case!(p05_relay_paused_past_its_lease),
    case!(p06_inventory_after_receiving),
    case!(p07_inventory_before_the_reply),
    case!(p08_inventory_before_acknowledging),
    case!(p09_payment_before_the_provider),
    case!(p09_payment_before_the_balance),
    case!(p10_payment_after_the_provider),
    case!(p10_payment_after_the_balance),
    case!(p11_payment_before_acknowledging),
    case!(p12_order_before_acknowledging),
    case!(p13_before_the_release_is_sent),
    case!(p14_after_the_release_before_the_refund),
    case!(p15_confirm_and_cancel_together),
    case!(p16_after_notifying_before_recording),
    case!(p17_during_the_reconciliation),
    case!(p18_queue_down),
    case!(p19_store_down),
    case!(p20_database_full),
    case!(p20_database_read_only),
    case!(p21_all_services_at_once),
];

const RESERVE: Pattern = Pattern("inventory-commands", "reserve");
const SELL: Pattern = Pattern("inventory-commands", "sell");
const RELEASE: Pattern = Pattern("inventory-commands", "release");
const CHARGE: Pattern = Pattern("payment-commands", "charge");
const REFUND: Pattern = Pattern("payment-commands", "refund");
const RESERVED: Pattern = Pattern("order-replies", "reserved");
const CHARGED: Pattern = Pattern("order-replies", "charged");
const SOLD: Pattern = Pattern("order-replies", "sold");
pub(crate) const RESULT: Pattern = Pattern("order-results", "");

/// The messages of a confirmed order, with their senders. The first four are those of the order
/// service.
pub(crate) const STEPS: [(Service, Pattern); 7] = [
    (Order, RESERVE),
    (Order, CHARGE),
    (Order, SELL),
    (Order, RESULT),
    (Inventory, RESERVED),
    (Payment, CHARGED),
    (Inventory, SOLD),
];

/// SQLite answers `SQLITE_FULL` when a table has no row id left. With this trigger, a transaction
/// gets that error at its last statement, which writes its messages.
const FILL: &str = "CREATE TABLE ballast (id INTEGER PRIMARY KEY AUTOINCREMENT);
    INSERT INTO ballast VALUES (9223372036854775807);
    CREATE TRIGGER disk_full BEFORE INSERT ON catena_outbox BEGIN INSERT INTO ballast VALUES (NULL); END";

const MAKE_ROOM: &str = "DROP TRIGGER disk_full";

/// Starts the chain and shops. `fault` runs when one of the first matching messages is in the trap.
pub(crate) async fn shop_with(
    chain: &Chain,
    moment: Moment,
    pattern: Pattern,
    fault: impl AsyncFnOnce(&Message),
) -> Message {
    let certain = if pattern.1 == RELEASE.1 {
        DECLINED
    } else {
        CONFIRMED_MIN
    };

    chain
        .faults
        .set_trap(moment, pattern, chain.pick(0..certain));
    chain.start().await;

    let strike = async {
        let message = chain.faults.trapped().await;
        fault(&message).await;
        message
    };
    join!(chain.shop(), strike).1
}

/// Crashes a service at a message, and waits until that message has been received again.
async fn crash_at(chain: &Chain, service: Service, moment: Moment, pattern: Pattern) {
    let message = shop_with(chain, moment, pattern, async |_| chain.crash(service).await).await;
    // A lost message is reported with the orders that wait for it.
    chain.settle().await;
    wait_for_deliveries(chain, &message, if moment == BeforePublish { 1 } else { 2 }).await;
}

async fn wait_for_deliveries(chain: &Chain, message: &Message, count: usize) {
    until("the message in the trap is delivered again", async || {
        chain.faults.state().received.get(&message.id) >= Some(&count)
    })
    .await;
}

async fn wait_for_row(chain: &Chain, service: Service, rest: &str) {
    until(&format!("there is a row in {rest}"), async || {
        chain.count(service, rest).await > 0
    })
    .await;
}

/// The requests have got their prices, and wait for the write lock of the database.
async fn p01_before_the_order_commits(chain: &Chain) {
    chain.start().await;
    let lock = chain
        .database(Order)
        .begin_with("BEGIN IMMEDIATE")
        .await
        .unwrap();

    let strike = async {
        until("a request has asked for a price", async || {
            chain.calls(Inventory, "GetProduct").await > 0.0
        })
        .await;
        chain.kill(Order);
        lock.rollback().await.unwrap();
        assert_eq!(chain.count(Order, "orders").await, 0);
        chain.revive(Order).await;
    };
    join!(chain.shop(), strike);
}

/// The client forgets the response, and repeats its request after the crash.
async fn p02_after_the_commit_before_the_response(chain: &Chain) {
    chain.start().await;
    let basket = chain.basket(USERS[0], 1);
    let first = chain.place(&basket).await;
    chain.kill(Order);
    chain.accepted.take();
    let ((), second, ()) = join!(chain.revive(Order), chain.place(&basket), chain.shop());
    assert_eq!(second, first);
}

async fn p03_before_the_relay_sends(chain: &Chain) {
    crash_at(chain, Order, BeforePublish, STEPS[chain.pick(0..4)].1).await;
}

async fn p04_after_publishing_before_marking(chain: &Chain) {
    let (sender, pattern) = STEPS[chain.pick(0..STEPS.len())];
    crash_at(chain, sender, AfterPublish, pattern).await;
}

/// A second instance sends the same rows. Then the first one continues, and sends them again.
async fn p05_relay_paused_past_its_lease(chain: &Chain) {
    let (service, pattern) = STEPS[chain.pick(4..STEPS.len())];
    let message = shop_with(chain, BeforePublish, pattern, async |_| {}).await;
    chain.set(
        &format!("{}.listen", service.module().name()),
        "127.0.0.1:0",
    );
    let _second = chain.instance(service).await;

    // An instance that is frozen within a transaction keeps the lock of its SQLite file. Then it
    // must run for a moment.
    eventually("another relay has taken over", async || {
        let _frozen = chain.freeze(service).await;
        timeout(
            Duration::from_secs(10),
            wait_for_deliveries(chain, &message, 1),
        )
        .await
    })
    .await;
    chain.faults.release();
    wait_for_deliveries(chain, &message, 2).await;
}

async fn p06_inventory_after_receiving(chain: &Chain) {
    crash_at(
        chain,
        Inventory,
        AfterReceive,
        [RESERVE, SELL, RELEASE][chain.pick(0..3)],
    )
    .await;
}

async fn p07_inventory_before_the_reply(chain: &Chain) {
    crash_at(
        chain,
        Inventory,
        BeforePublish,
        [RESERVED, SOLD][chain.pick(0..2)],
    )
    .await;
}

async fn p08_inventory_before_acknowledging(chain: &Chain) {
    let pattern = [RESERVE, SELL, RELEASE][chain.pick(0..3)];
    let message = shop_with(chain, BeforeAcknowledge, pattern, async |_| {
        until("the reply is sent", async || {
            chain.count(Inventory, "catena_outbox").await == 0
        })
        .await;
        chain.crash(Inventory).await;
    })
    .await;
    wait_for_deliveries(chain, &message, 2).await;
}

/// The intent is stored, and the request never takes effect.
async fn p09_payment_before_the_provider(chain: &Chain) {
    chain.use_provider(true);
    shop_with(chain, BeforeCall, Pattern("charges", ""), async |call| {
        chain.kill(Payment);
        let intent = format!("charges WHERE order_id = {}", call.key);
        assert_eq!(chain.count(Payment, &intent).await, 1);
        chain.revive(Payment).await;
    })
    .await;
}

async fn p09_payment_before_the_balance(chain: &Chain) {
    chain.use_provider(false);
    crash_at(chain, Payment, AfterReceive, CHARGE).await;
}

/// With even seeds, the user cancels while the result is unknown.
async fn p10_payment_after_the_provider(chain: &Chain) {
    chain.use_provider(true);
    chain.faults.set_trap(AfterCall, Pattern("charges", ""), 0);
    chain.start().await;

    let id = chain.place(&chain.basket(USERS[0], 1)).await;
    chain.faults.trapped().await;
    chain.kill(Payment);

    // If this test is so slow that the call times out, its repetition is recorded in time.
    let is_unknown = chain
        .count(Payment, &format!("charges WHERE state = {HELD}"))
        .await
        == 1;
    if chain.seed.is_multiple_of(2) && is_unknown {
        assert!(chain.cancel(id).await);
    }
    join!(chain.revive(Payment), chain.shop());
    chain.settle().await;

    let charges = chain.mocks.calls_of("charges", &id.to_string());
    assert!(
        matches!(&charges[..], [only] if only.count > 1),
        "the provider must be asked again, with the same key"
    );
}

/// The transaction has changed the balance, and cannot commit.
async fn p10_payment_after_the_balance(chain: &Chain) {
    chain.use_provider(false);
    shop_with(chain, AfterReceive, CHARGE, async |_| {
        chain.execute(Payment, FILL).await;
        chain.faults.release();
        wait_for_row(chain, Payment, "catena_parked").await;
        chain.kill(Payment);
        chain.execute(Payment, MAKE_ROOM).await;
        chain.revive(Payment).await;
    })
    .await;
}

async fn p11_payment_before_acknowledging(chain: &Chain) {
    crash_at(chain, Payment, BeforeAcknowledge, CHARGE).await;
}

async fn p12_order_before_acknowledging(chain: &Chain) {
    crash_at(
        chain,
        Order,
        BeforeAcknowledge,
        STEPS[chain.pick(4..STEPS.len())].1,
    )
    .await;
}

async fn p13_before_the_release_is_sent(chain: &Chain) {
    crash_at(chain, Order, BeforePublish, RELEASE).await;
}

/// Both commands are in one commit, so a crash alone cannot separate them. The queue loses the refund.
async fn p14_after_the_release_before_the_refund(chain: &Chain) {
    chain.faults.set_trap(AfterReceive, SELL, 0);
    chain.faults.state().losing = Some(REFUND);
    chain.start().await;

    let id = chain.place(&chain.basket(USERS[0], 1)).await;
    chain.faults.trapped().await;
    assert!(chain.cancel(id).await);
    chain.faults.release();

    let strike = async {
        wait_for_row(
            chain,
            Inventory,
            &format!("reservations WHERE order_id = {id} AND state = {RETURNED}"),
        )
        .await;

        until("the refund is lost", async || {
            let is_lost = chain
                .faults
                .state()
                .lost
                .iter()
                .any(|lost| lost.key == id.to_string());
            is_lost && chain.count(Order, "catena_outbox").await == 0
        })
        .await;
        chain.kill(Order);

        let charge = format!("charges WHERE order_id = {id} AND state = {TAKEN}");
        assert_eq!(chain.count(Payment, &charge).await, 1);

        // The open steps become overdue once. With a short timeout instead, a busy machine would repeat
        // the steps of all orders faster than it handles them.
        chain.faults.state().losing = None;
        let overdue = "UPDATE orders SET due_ms = 1 WHERE due_ms > 0";
        chain.execute(Order, overdue).await;
        chain.set("order.step-timeout", "30s");
        chain.revive(Order).await;
    };
    join!(chain.shop(), strike);
}

/// The stock is sold, and the reply has arrived. With odd seeds, the cancellation commits first. With
/// even seeds, both race.
async fn p15_confirm_and_cancel_together(chain: &Chain) {
    chain.faults.set_trap(AfterReceive, SOLD, 0);
    chain.start().await;
    let id = chain.place(&chain.basket(USERS[0], 2)).await;
    chain.faults.trapped().await;
    if !chain.seed.is_multiple_of(2) {
        assert!(chain.cancel(id).await);
    }
    let head_start = Duration::from_millis(chain.pick(0..20) as u64);
    let confirm = async {
        sleep(head_start).await;
        chain.faults.release();
    };
    join!(chain.cancel(id), confirm, chain.shop());
}

async fn p16_after_notifying_before_recording(chain: &Chain) {
    let crash = async |_: &Message| chain.crash(Notification).await;
    let call = shop_with(chain, AfterCall, Pattern("webhooks", ""), crash).await;
    chain.settle().await;
    let webhooks = chain.mocks.calls_of("webhooks", &call.key);
    assert!(
        matches!(&webhooks[..], [only] if only.count > 1),
        "the webhook must come again, with the same id"
    );
}

/// Cancelled orders hold stock, as after the restore of a backup. A run dies while it waits for the
/// charges, and the scheduled run of the next instance repairs them.
async fn p17_during_the_reconciliation(chain: &Chain) {
    chain.start().await;
    chain.shop().await;
    chain.settle().await;

    let restore = format!(
        "UPDATE products SET available = available - (SELECT SUM(quantity) FROM reservations WHERE sku = 'tea' AND state = {RETURNED}) WHERE sku = 'tea';
        UPDATE reservations SET state = {HELD} WHERE sku = 'tea' AND state = {RETURNED}"
    );
    chain.execute(Inventory, &restore).await;

    let report = chain.reconcile(true).await;
    assert!(report.findings.len() >= DECLINED, "{report:?}");

    let (before, frozen) = (
        chain.calls(Inventory, "Ledger/List").await,
        chain.freeze(Payment).await,
    );
    let run = eventually("the run is interrupted", async || {
        let mut operations = OrderOperationsClient::new(chain.channel(Order));
        operations
            .reconcile(as_operator(ReconcileRequest { dry_run: false }))
            .await
    });

    let strike = async {
        let has_read = async || chain.calls(Inventory, "Ledger/List").await > before;
        until("the run has read the reservations", has_read).await;
        chain.kill(Order);
    };
    select! {
        report = run => panic!("the run has ended without the charges: {report:?}"),
        () = strike => {}
    }
    drop(frozen);
    assert_eq!(chain.count(Order, "order_reconciliations").await, 0);

    chain.set("order.step-timeout", "1s");
    chain.revive(Order).await;

    let held = format!("reservations WHERE state = {HELD}");
    until("the stock is returned", async || {
        chain.count(Inventory, &held).await == 0
    })
    .await;
    wait_for_row(chain, Order, "order_reconciliations").await;
}

/// The outage lasts 60 seconds with every tenth seed, and otherwise longer than the leases.
async fn p18_queue_down(chain: &Chain) {
    let moment = [BeforePublish, AfterPublish, AfterReceive, BeforeAcknowledge][chain.pick(0..4)];
    shop_with(
        chain,
        moment,
        STEPS[chain.pick(0..STEPS.len())].1,
        async |_| {
            chain.faults.state().is_queue_down = true;
            chain.faults.release();
        },
    )
    .await;
    chain.place(&chain.basket(USERS[0], 0)).await;

    until("a relay has failed", async || {
        chain.faults.state().refused_publishes > 0
    })
    .await;

    sleep(Duration::from_secs(if chain.seed.is_multiple_of(10) {
        60
    } else {
        6
    }))
    .await;
    assert!(chain.count(Order, "catena_outbox").await > 0);
    chain.faults.state().is_queue_down = false;
}

/// Orders are placed and completed without the store, and a service restarts meanwhile.
async fn p19_store_down(chain: &Chain) {
    chain.start().await;
    chain.place(&chain.basket(USERS[0], 1)).await;
    chain.settle().await;
    chain.stop_store().await;
    join!(
        chain.shop(),
        chain.crash([Payment, Notification][chain.pick(0..2)])
    );
    chain.settle().await;
    chain.start_store().await;
}

/// Earlier orders are on their way, and their replies cannot be applied either.
async fn p20_database_full(chain: &Chain) {
    shop_with(
        chain,
        AfterReceive,
        STEPS[chain.pick(4..STEPS.len())].1,
        async |_| {},
    )
    .await;
    chain.execute(Order, FILL).await;
    chain.faults.release();
    let refused = chain.place_until_refused("DB_NOT_WRITABLE").await;
    wait_for_row(chain, Order, "catena_parked").await;
    chain.execute(Order, MAKE_ROOM).await;
    chain.check().await;
    chain.place(&refused).await;
}

/// The service restarts with a read-only URL, while orders are on their way.
async fn p20_database_read_only(chain: &Chain) {
    shop_with(
        chain,
        AfterReceive,
        STEPS[chain.pick(4..STEPS.len())].1,
        async |_| {},
    )
    .await;

    let url = chain.setting("order.database");
    chain.set("order.database", &format!("{url}?mode=ro"));
    chain.crash(Order).await;

    let refused = chain.place_until_refused("DB_NOT_WRITABLE").await;
    chain.set("order.database", &url);
    chain.crash(Order).await;
    chain.check().await;
    chain.place(&refused).await;
}

/// A power cut is not simulated: the files keep what was written and not synced. This case covers
/// the end of all services at once, and that SQLite is told to sync each commit.
async fn p21_all_services_at_once(chain: &Chain) {
    let moment = [BeforePublish, AfterPublish, AfterReceive, BeforeAcknowledge][chain.pick(0..4)];
    shop_with(
        chain,
        moment,
        STEPS[chain.pick(0..STEPS.len())].1,
        async |_| chain.crash_all().await,
    )
    .await;

    let url = chain.setting("order.database");
    let level = eventually("the setting is read", async || {
        let database = Database::connect(&url, &Tables::new("test", &[])).await;
        let mut tx = database
            .map_err(catena_middleware::Error::internal)?
            .begin()
            .await?;
        tx.query("PRAGMA synchronous", values![]).await?[0].integer(0)
    })
    .await;
    assert_eq!(level, 2, "expected synchronous=FULL");
}
