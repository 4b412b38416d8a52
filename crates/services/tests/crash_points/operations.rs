//! Faults that need an operator, and the limits of the tables.

use catena_api::order::State;
use catena_queue::{Message, dead_letters};
use framework::case;

use crate::{
    Case,
    chain::Chain,
    customers::USERS,
    eventually,
    instance::Service::{self, *},
    invariants::{TAKEN, TOPICS},
    until,
};

pub(crate) const CASES: &[Case] = &[
    case!(a_changed_charge_is_flagged_and_resolved),
    case!(a_charge_without_an_order_is_reported),
    case!(a_poison_message_blocks_only_its_key_and_is_replayed),
    case!(an_oversized_message_is_set_aside),
    case!(tables_shrink_after_their_retention),
    case!(a_full_outbox_refuses_orders),
    case!(a_full_queue_refuses_orders),
];

pub(crate) const EXTENDED_CASES: &[Case] = &[
    case!(scheduled_runs_skip_no_order),
    case!(an_idle_shop_records_no_runs),
    case!(a_webhook_stays_with_its_url),
];

/// O2
async fn a_changed_charge_is_flagged_and_resolved(chain: &Chain) {
    chain.start().await;
    let id = chain.place(&chain.basket(USERS[0], 0)).await;
    chain.settle().await;
    chain
        .execute(Payment, "UPDATE charges SET cents = cents + 1")
        .await;
    assert!(chain.reconcile(true).await.unresolved > 0);
    assert_eq!(
        chain.count(Order, "orders WHERE state = 'CONFIRMED'").await,
        1
    );

    let report = chain.reconcile(false).await;
    assert!(
        report.findings[0].starts_with(&format!("order {id} is")),
        "{report:?}"
    );

    let flagged = "orders WHERE state = 'MANUAL' AND reason = 'MISMATCH'";
    assert_eq!(chain.count(Order, flagged).await, 1);

    let refusal = chain.resolve(id, State::Confirmed, false).await.unwrap();
    assert!(refusal.contains("amounts differ"), "{refusal}");
    chain
        .execute(Payment, "UPDATE charges SET cents = cents - 1")
        .await;
    chain.resolve(id, State::Confirmed, false).await;

    let resolved = "orders WHERE state = 'CONFIRMED' AND reason = 'RESOLVED'";
    assert_eq!(chain.count(Order, resolved).await, 1);
}

/// O3. The order lies behind an open one, and pages before the newest. The second time, a person has
/// resolved it.
async fn scheduled_runs_skip_no_order(chain: &Chain) {
    chain.set("order.step-timeout", "1s");
    chain.start().await;
    let id = chain.place(&chain.basket(USERS[0], 0)).await;
    chain.settle().await;

    let others = format!(
        "WITH RECURSIVE numbers(n) AS (SELECT -1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 1200)
        INSERT INTO orders SELECT {id} + 1024 * n, {id} % 1024, 'other', n, IIF(n < 0, 'PENDING', 'REJECTED'), '', '[]',
        IIF(n < 0, '[[1,0]]', '[[1,0],[5,0]]'), 0, 0, 0, 0 FROM numbers WHERE n <> 0"
    );
    chain.execute(Order, &others).await;

    let passed = format!("order_reconciliations WHERE last_id >= {id} + 1024 * 1200");
    until("no order is new", async || {
        chain.count(Order, &passed).await > 0
    })
    .await;

    for _ in 0..2 {
        let change = |cents| format!("UPDATE charges SET cents = cents + {cents}");
        chain.execute(Payment, &change(1)).await;
        chain.wait_for_state(id, "MANUAL").await;
        chain.execute(Payment, &change(-1)).await;
        chain.resolve(id, State::Confirmed, false).await;
        chain.wait_for_state(id, "CONFIRMED").await;
    }

    let delete = "DELETE FROM orders WHERE user_name = 'other'";
    chain.execute(Order, delete).await;
}

/// Each record would also be a write to the store, on all members.
async fn an_idle_shop_records_no_runs(chain: &Chain) {
    chain.set("order.step-timeout", "1s");
    chain.start().await;
    let id = chain.place(&chain.basket(USERS[0], 0)).await;
    chain.settle().await;

    let passed = format!("order_reconciliations WHERE last_id >= {id}");
    until("the order is compared", async || {
        chain.count(Order, &passed).await > 0
    })
    .await;
    wait_for_a_whole_run(chain).await;
    let records = chain.count(Order, "order_reconciliations").await;

    wait_for_a_whole_run(chain).await;

    assert_eq!(chain.count(Order, "order_reconciliations").await, records);
}

/// A scheduled run reads the reservations of a small shop at most twice.
async fn wait_for_a_whole_run(chain: &Chain) {
    for _ in 0..5 {
        let before = chain.calls(Inventory, "Ledger/List").await;
        let has_read = async || chain.calls(Inventory, "Ledger/List").await > before;
        until("a run has read the reservations", has_read).await;
    }
}

/// Another URL takes the position of the one whose webhook waits.
async fn a_webhook_stays_with_its_url(chain: &Chain) {
    chain.mocks.fail("webhooks", 503);
    chain.start().await;
    let id = chain.place(&chain.basket(USERS[0], 0)).await;
    chain.wait_for_request("webhooks", id).await;
    chain.kill(Notification);
    chain.mocks.recover("webhooks");
    let url = &chain.mocks.url;
    let urls = format!("{url}/other,{url}/webhooks");
    chain.set("notification.webhooks", &urls);
    chain.revive(Notification).await;
    chain.settle().await;
    assert!(!chain.mocks.was_asked("other", id));
}

async fn a_charge_without_an_order_is_reported(chain: &Chain) {
    chain.start().await;
    let id = chain.place(&chain.basket(USERS[0], 0)).await - 1;
    chain.settle().await;

    let insert = format!(
        "INSERT INTO charges (order_id, user_name, cents, state, is_external, wants_refund, failures, due_ms)
        VALUES ({id}, 'ann', 700, {TAKEN}, 1, 0, 0, 0)"
    );
    chain.execute(Payment, &insert).await;

    let report = chain.reconcile(false).await;
    let finding = format!(
        "order {id} does not exist, but its reservation is missing, and its charge is TAKEN 700: needs a person"
    );
    assert_eq!((report.findings, report.unresolved), (vec![finding], 1));

    chain
        .execute(
            Payment,
            &format!("DELETE FROM charges WHERE order_id = {id}"),
        )
        .await;
}

/// The key of a result is its user. A trigger makes the result of a rejected order fail.
async fn a_poison_message_blocks_only_its_key_and_is_replayed(chain: &Chain) {
    let (queue, topic, group) = (&*chain.queue, "order-results", "catena-notification");
    let notified = async || {
        let read = "SELECT CAST(order_id AS INTEGER) FROM order_notifications ORDER BY id";
        let rows: Vec<(i64,)> = chain.rows(Notification, read).await;
        rows.into_iter().map(|(id,)| id).collect::<Vec<_>>()
    };
    let place_and_wait = async |user, cakes, table: &str| {
        let id = chain.place(&chain.basket(user, cakes)).await;
        let rows = format!("{table} CAST('{id}' AS BLOB)) > 0");
        until(&rows, async || chain.count(Notification, &rows).await > 0).await;
        id
    };
    chain.set("queue.attempts", "1000000");
    chain.start().await;
    let poison =
        "CREATE TRIGGER poison BEFORE INSERT ON order_notifications WHEN NEW.state = 'REJECTED'
        BEGIN SELECT RAISE(ABORT, 'poison'); END";
    chain.execute(Notification, poison).await;
    let parked = "catena_parked WHERE instr(message,";
    let failing = place_and_wait(USERS[0], 100, parked).await;
    let second = place_and_wait(USERS[0], 0, parked).await;
    let third = place_and_wait(USERS[0], 0, parked).await;
    let other = chain.place(&chain.basket(USERS[1], 0)).await;
    until("another user is notified", async || {
        !notified().await.is_empty()
    })
    .await;
    assert_eq!(notified().await, [other]);

    chain.set("queue.attempts", "2");
    chain.crash(Notification).await;
    chain.drain().await;
    assert_eq!(notified().await, [other, second, third]);
    let list = async || dead_letters::list(queue, topic, group).await;
    let letters = eventually("the dead letters are read", list).await;
    assert!(!letters.is_empty());
    for letter in letters {
        assert_eq!(letter.message.id, format!("{failing}-REJECTED"));
        assert!(letter.message.headers[dead_letters::ERROR].contains("poison"));
    }

    chain.execute(Notification, "DROP TRIGGER poison").await;
    let replay = async || dead_letters::replay(queue, topic, group).await;
    eventually("the dead letters are replayed", replay).await;
}

/// Only another producer of Kafka can send such a message. It is too large for a dead letter.
async fn an_oversized_message_is_set_aside(chain: &Chain) {
    chain.set("queue.attempts", "2");
    chain.start().await;

    let encoded = Message::new("order-results", USERS[0], vec![0; 300_000]).encode();
    let hex: String = encoded.iter().map(|byte| format!("{byte:02x}")).collect();
    let park = format!(
        "INSERT INTO catena_parked VALUES (NULL, 'catena-notification/order-results', '{}', 1, 0, 0, X'{hex}')",
        USERS[0]
    );
    chain.execute(Notification, &park).await;
    chain.place(&chain.basket(USERS[0], 0)).await;

    until("the user is notified", async || {
        chain.count(Notification, "order_notifications").await == 1
    })
    .await;

    let kept = "catena_parked WHERE consumer LIKE '%/oversized'";
    assert_eq!(chain.count(Notification, kept).await, 1);
    chain
        .execute(Notification, &format!("DELETE FROM {kept}"))
        .await;
}

/// The retentions are short only after the last copy has arrived.
async fn tables_shrink_after_their_retention(chain: &Chain) {
    let sizes = async || {
        let mut sizes = Vec::new();
        for (service, topic) in Service::ALL.into_iter().zip(TOPICS) {
            let topic =
                eventually("a topic is read", async || chain.queue.topic(topic).await).await;
            let partitions = topic.unwrap().partitions.into_iter();
            sizes.push(partitions.map(Iterator::count).sum());
            // The state of an order is its barrier.
            if service != Order {
                sizes.push(chain.count(service, "catena_barrier").await);
            }
        }
        sizes
    };

    chain.start().await;
    chain.shop().await;
    chain.settle().await;
    assert!(!sizes().await.contains(&0));

    chain.set("queue.retention", "1s");
    chain.set("queue.barrier-retention", "1s");
    chain.crash_all().await;

    eventually("the queue and the barriers are empty", async || {
        let sizes = sizes().await;
        sizes
            .iter()
            .all(|size| *size == 0)
            .then_some(())
            .ok_or(sizes)
    })
    .await;

    let database = chain.queue.database().unwrap();
    let read = async || {
        database
            .query("SELECT 1 FROM catena_queue_messages", Vec::new())
            .await
    };
    assert!(eventually("the messages are read", read).await.is_empty());
}

async fn a_full_outbox_refuses_orders(chain: &Chain) {
    chain.set("queue.outbox-max", "3");
    chain.start().await;
    chain.faults.state().is_queue_down = true;
    let refused = chain.place_until_refused("OUTBOX_FULL").await;
    assert!(chain.count(Order, "catena_outbox").await >= 3);
    chain.faults.state().is_queue_down = false;
    chain.place(&refused).await;
}

/// A topic without consumers uses up the budget of the queue.
async fn a_full_queue_refuses_orders(chain: &Chain) {
    chain.set("queue.max-bytes", "200000");
    chain.start().await;
    chain.place(&chain.basket(USERS[0], 0)).await;

    let ballast = [Message::new("ballast", "key", vec![0; 200_000])];
    eventually("the queue is full", async || {
        chain.queue.publish(&ballast).await
    })
    .await;

    let refused = chain.place_until_refused("QUEUE_FULL").await;
    eventually("the ballast is consumed", async || {
        let mut subscription = chain.queue.subscribe("ballast", "test").await?;
        while subscription.receive().await?.is_empty() {}
        subscription.commit().await
    })
    .await;
    chain.place(&refused).await;
}
