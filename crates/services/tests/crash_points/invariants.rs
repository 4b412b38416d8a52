//! What must be true at the end of every run. The tables are compared with what the customers have
//! ordered, without the code of the reconciliation.

use std::collections::BTreeMap;

use catena_api::ledger::State;

use crate::{
    chain::Chain,
    customers::{Accepted, DEPOSIT, POOR, PRODUCTS, USERS},
    eventually,
    instance::Service::{self, Inventory, Notification, Order, Payment},
};

pub(crate) const HELD: i64 = State::Held as i64;
pub(crate) const TAKEN: i64 = State::Taken as i64;
pub(crate) const RETURNED: i64 = State::Returned as i64;

/// The topic that each service consumes.
pub(crate) const TOPICS: [&str; 4] = [
    "order-replies",
    "inventory-commands",
    "payment-commands",
    "order-results",
];

/// Orders by id.
type Orders = BTreeMap<i64, Accepted>;

impl Chain {
    /// Waits until all orders are final, and nothing is on its way.
    pub(crate) async fn settle(&self) {
        let open = "SELECT id, state FROM orders WHERE state NOT IN ('CONFIRMED', 'REJECTED', 'CANCELLED')";
        eventually("every order is final", async || {
            let open: Vec<(i64, String)> = self.rows(Order, open).await;
            open.is_empty().then_some(()).ok_or(open)
        })
        .await;
        eventually("every user is notified", async || {
            let notified = "(SELECT DISTINCT order_id FROM order_notifications)";
            let notified = self.count(Notification, notified).await;
            let orders = self.count(Order, "orders").await;
            (notified >= orders).then_some(()).ok_or((notified, orders))
        })
        .await;
        self.drain().await;
    }

    /// Waits until all messages and webhooks are handled.
    pub(crate) async fn drain(&self) {
        // Handling a message can cause another one at a place that was looked at before.
        eventually("nothing is on its way", async || {
            let before = self.faults.state().received.clone();
            self.check_idle().await?;
            self.check_idle().await?;
            let is_quiet = self.faults.state().received == before;
            is_quiet.then_some(()).ok_or("messages arrive".to_owned())
        })
        .await;
    }

    async fn check_idle(&self) -> Result<(), String> {
        if !self.faults.state().late_copies.is_empty() {
            return Err("copies wait".to_owned());
        }

        for (service, topic) in Service::ALL.into_iter().zip(TOPICS) {
            let state = self.queue.topic(topic).await;
            let state = state
                .map_err(|error| error.to_string())?
                .unwrap_or_default();
            if state.lag(service.module().registered_name()) > 0 {
                return Err(format!("{topic} has a lag"));
            }
            for table in ["catena_parked", "catena_outbox"] {
                if self.count(service, table).await > 0 {
                    return Err(format!("{table} of {service:?} has rows"));
                }
            }
        }

        if self.count(Payment, "charges WHERE due_ms > 0").await > 0 {
            return Err("calls to the provider wait".to_owned());
        }

        match self.count(Notification, "order_webhooks").await {
            0 => Ok(()),
            count => Err(format!("{count} webhooks wait")),
        }
    }

    pub(crate) async fn check(&self) {
        self.settle().await;
        let orders = self.accepted.borrow().clone();
        let states = self.rows(Order, "SELECT id, state FROM orders").await;
        let states: BTreeMap<i64, String> = states.into_iter().collect();
        check_states(&orders, &states);
        self.check_notifications(&orders, &states).await;

        let mut confirmed = orders.clone();
        confirmed.retain(|id, _| states[id] == "CONFIRMED");
        self.check_stock(&confirmed).await;
        self.check_money(&orders, &confirmed).await;
        assert_eq!(*self.mocks.errors.lock(), [""; 0], "invalid requests");

        for (service, topic) in Service::ALL.into_iter().zip(TOPICS) {
            let group = service.module().registered_name();
            let count =
                async || catena_queue::dead_letters::count(&*self.queue, topic, group).await;
            let dead = eventually("dead letters are counted", count).await;
            assert_eq!(dead, 0, "dead letters of {topic}");
        }

        let report = self.reconcile(true).await;
        assert_eq!(report.findings, [""; 0]);
        assert_eq!(report.compared_orders as usize, orders.len());
    }

    async fn check_notifications(&self, orders: &Orders, states: &BTreeMap<i64, String>) {
        let read = "SELECT CAST(order_id AS INTEGER) AS n, user_name, state FROM order_notifications ORDER BY n";
        let stored: Vec<(i64, String, String)> = self.rows(Notification, read).await;
        let expected = orders.iter();
        let expected: Vec<_> = expected
            .map(|(id, order)| (*id, order.basket.user.to_owned(), states[id].clone()))
            .collect();
        assert_eq!(stored, expected, "each order must have one notification");
        for (id, _, state) in expected {
            let webhooks = self.mocks.calls_of("webhooks", &id.to_string());
            let sent: Vec<_> = webhooks.iter().map(|call| &call.body["state"]).collect();
            assert_eq!(sent, [&*state], "the webhooks of {id} must have one id");
        }
    }

    async fn check_stock(&self, confirmed: &Orders) {
        for (index, (sku, _, stock)) in PRODUCTS.into_iter().enumerate() {
            let sold = confirmed.iter();
            let sold = sold.map(|(id, order)| (*id, order.basket.quantities[index], TAKEN));
            let sold: Vec<_> = sold.filter(|(_, quantity, _)| *quantity > 0).collect();
            let read = format!(
                "SELECT order_id, quantity, state FROM reservations WHERE sku = '{sku}' AND state IN ({HELD}, {TAKEN}) ORDER BY order_id"
            );
            let reserved: Vec<(i64, i64, i64)> = self.rows(Inventory, &read).await;
            assert_eq!(reserved, sold, "only confirmed orders may hold {sku}");

            let left = stock - sold.iter().map(|(_, quantity, _)| quantity).sum::<i64>();
            assert!(left >= 0, "{sku} was sold twice");

            let read = format!("SELECT available FROM products WHERE sku = '{sku}'");
            let available: Vec<(i64,)> = self.rows(Inventory, &read).await;
            assert_eq!(available, [(left,)], "the stock of {sku} must add up");
        }
    }

    async fn check_money(&self, orders: &Orders, confirmed: &Orders) {
        let read = format!(
            "SELECT order_id, cents, state FROM charges WHERE state IN ({HELD}, {TAKEN}) ORDER BY order_id"
        );
        let charges: Vec<(i64, i64, i64)> = self.rows(Payment, &read).await;
        let paid = confirmed.iter();
        let paid: Vec<_> = paid
            .map(|(id, order)| (*id, order.basket.cents(), TAKEN))
            .collect();
        assert_eq!(charges, paid, "exactly the confirmed orders must be paid");

        let has_provider = !self.setting("payment.provider").is_empty();
        for user in USERS {
            let own = confirmed.values().map(|order| &order.basket);
            let own = own.filter(|basket| basket.user == user && !has_provider);
            let left = DEPOSIT - own.map(|basket| basket.cents()).sum::<i64>();
            let read = format!("SELECT cents FROM balances WHERE user_name = '{user}'");
            let balance: Vec<(i64,)> = self.rows(Payment, &read).await;
            assert_eq!(balance, [(left,)], "the balance of {user} must add up");
        }

        let mut at_provider: BTreeMap<i64, i64> = BTreeMap::new();
        for call in self.mocks.calls.lock().values() {
            let id = call.body["order_id"].as_str().unwrap().parse().unwrap();
            assert!(orders.contains_key(&id), "{} without an order", call.path);
            let cents = call.body["cents"].as_i64().unwrap_or_default();
            *at_provider.entry(id).or_default() += if call.path == "refunds" {
                -cents
            } else {
                cents
            };
        }

        let kept = at_provider.into_iter().filter(|(_, cents)| *cents != 0);
        let kept: Vec<_> = kept.map(|(id, cents)| (id, cents, TAKEN)).collect();
        let expected = if has_provider { paid } else { Vec::new() };
        assert_eq!(kept, expected, "the money at the provider must add up");
    }
}

fn check_states(orders: &Orders, states: &BTreeMap<i64, String>) {
    assert!(!orders.is_empty(), "the case has placed no order");
    assert!(
        orders.keys().eq(states.keys()),
        "exactly the accepted orders must exist: {orders:?}, {states:?}"
    );

    for (
        id,
        Accepted {
            basket,
            is_cancelled,
        },
    ) in orders
    {
        let allowed: &[&str] = match basket.quantities {
            _ if *is_cancelled || basket.user == POOR => &["CANCELLED"],
            [_, 0] => &["CONFIRMED"],
            _ => &["CONFIRMED", "REJECTED"],
        };
        let state = &*states[id];
        assert!(allowed.contains(&state), "{id} is {state}: {basket:?}");
    }
}
