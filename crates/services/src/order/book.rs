//! [`OrderBook`]: the orders in their shards.

use std::time::Duration;

use catena_api::order::State;
use catena_data::{
    Bucket, ColumnType, Database, FromRow, Json, Message, Row, ShardedTable, Shards, Tables,
    Transaction, Value, now_ms, row, values,
};
use catena_middleware::{Error, Reason, Result};
use catena_queue::Handler;
use catena_telemetry::metrics::prometheus::{IntCounterVec, IntGaugeVec};

use super::{
    commands::Action,
    saga::{Item, Order, Timeouts, is_final},
};
use crate::chain::messages::{Reply, order_id};

static ORDER_NOT_FOUND: Reason = Reason::new(404, "ORDER_NOT_FOUND", "订单不存在", "no such order");

/// The signal that follows a commit in which an order has entered a state.
pub(super) fn signal_of(id: i64) -> String {
    format!("order/{id}")
}

pub(super) const TABLES: Tables = Tables::new(
    "catena-order",
    &[
        // `items` is JSON such as [["tea",2,450]], and `history` has pairs of a state's number and its time.
        "CREATE TABLE orders (id {id}, bucket BIGINT NOT NULL, user_name {key} NOT NULL, request_key {key} NOT NULL,
            state {key} NOT NULL, reason {key} NOT NULL, items {text} NOT NULL, history {text} NOT NULL,
            is_released BIGINT NOT NULL, is_refunded BIGINT NOT NULL, repeats BIGINT NOT NULL, due_ms BIGINT NOT NULL)",
        "CREATE UNIQUE INDEX orders_by_request ON orders (user_name, request_key)",
        "CREATE INDEX orders_by_user ON orders (user_name, id)",
        "CREATE INDEX orders_by_bucket ON orders (bucket, id)",
        "CREATE INDEX orders_by_due_time ON orders (due_ms)",
        "CREATE TABLE order_reconciliations (id {serial}, created_ms BIGINT NOT NULL, last_id BIGINT NOT NULL,
            compared BIGINT NOT NULL, findings {text} NOT NULL)",
        "ALTER TABLE order_reconciliations ADD COLUMN swept_id BIGINT NOT NULL DEFAULT 0",
    ],
)
.sharded(&[ShardedTable {
    name: "orders",
    columns: &[
        ("user_name", ColumnType::Text),
        ("request_key", ColumnType::Text),
        ("state", ColumnType::Text),
        ("reason", ColumnType::Text),
        ("items", ColumnType::Text),
        ("history", ColumnType::Text),
        ("is_released", ColumnType::Integer),
        ("is_refunded", ColumnType::Integer),
        ("repeats", ColumnType::Integer),
        ("due_ms", ColumnType::Integer),
    ],
}]);

row! {
    struct OrderRow {
        id: i64,
        user_name: String,
        items: Json<Vec<Item>>,
        history: Json<Vec<(i32, i64)>>,
        reason: String,
        is_released: bool,
        is_refunded: bool,
        repeats: i64,
    }
}

row! { struct StateCount { state: String, count: i64 = "COUNT(*)" } }

/// Interval between counts of the open orders.
const COUNT_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct OrderBook {
    pub(super) shards: Shards,
    pub(super) timeouts: Timeouts,
    /// Counts the orders that enter each state.
    pub(super) transitions: IntCounterVec,
}

impl OrderBook {
    /// Stores a new order with its first command. Returns `false` if its user has used the key before.
    pub(super) async fn insert(
        &self,
        tx: &mut Transaction,
        order: &Order,
        request_key: &str,
    ) -> Result<bool> {
        let bucket = Bucket::of_id(order.id);
        let insert =
            "INSERT INTO orders (state, reason, history, is_released, is_refunded, repeats, due_ms,
            id, bucket, user_name, request_key, items) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";
        let items = serde_json::to_string(&order.items).map_err(Error::internal)?;
        let mut values = self.changing_values(order);
        values.extend(values![bucket.number(), &order.user, request_key, items]);
        if !tx.insert_new(insert, values).await? {
            return Ok(false);
        }
        self.announce(tx, order, Action::Step, true).map(|()| true)
    }

    /// Reads orders of one bucket. `rest` follows `WHERE`.
    pub(super) async fn read(
        &self,
        bucket: Bucket,
        rest: &str,
        values: Vec<Value>,
    ) -> Result<Vec<Order>> {
        self.shards
            .query(
                bucket,
                &OrderRow::select(&format!("FROM orders WHERE {rest}")),
                values,
            )
            .await?
            .iter()
            .map(order)
            .collect()
    }

    pub(super) async fn get(&self, id: i64) -> Result<Option<Order>> {
        Ok(self
            .read(Bucket::of_id(id), "id = ?", values![id])
            .await?
            .pop())
    }

    /// Reads orders of all shards, sorted by id. A limit in `rest` applies to each shard.
    pub(super) async fn read_all(&self, rest: &str, values: Vec<Value>) -> Result<Vec<Order>> {
        Self::read_in(self.shards.in_use(), rest, values).await
    }

    /// Like [`read_all`](Self::read_all), without the shards that are blocked or missing.
    pub(super) async fn read_available(
        &self,
        rest: &str,
        values: Vec<Value>,
    ) -> Result<Vec<Order>> {
        Self::read_in(self.shards.available(), rest, values).await
    }

    async fn read_in(
        databases: Vec<&Database>,
        rest: &str,
        values: Vec<Value>,
    ) -> Result<Vec<Order>> {
        let mut orders = Vec::new();
        for database in databases {
            for row in database
                .query(
                    &OrderRow::select(&format!("FROM orders WHERE {rest}")),
                    values.clone(),
                )
                .await?
            {
                orders.push(order(&row)?);
            }
        }

        // A bucket that is moving can be in two shards.
        orders.sort_by_key(|order| (order.id, std::cmp::Reverse(order.history.len())));
        orders.dedup_by_key(|order| order.id);
        Ok(orders)
    }

    /// Changes an order in a transaction of its own.
    pub(super) async fn change(
        &self,
        id: i64,
        change: &(dyn Fn(&mut Order) -> Result<Action> + Sync),
    ) -> Result<Order> {
        let mut tx = self.shards.begin(Bucket::of_id(id)).await?;
        let order = self.change_in(&mut tx, id, change).await?;
        tx.commit().await.map(|()| order)
    }

    /// Changes an order, unless it has changed since it was read.
    pub(super) async fn change_if_unchanged(
        &self,
        seen: &Order,
        change: &(dyn Fn(&mut Order) -> Action + Sync),
    ) -> Result<()> {
        let change = |order: &mut Order| match order == seen {
            true => Ok(change(order)),
            false => Ok(Action::Nothing),
        };
        self.change(seen.id, &change).await.map(drop)
    }

    /// Sends the messages of an order that is not stored.
    pub(super) async fn send(&self, order: &Order, action: Action) -> Result<()> {
        let mut tx = self.shards.begin(Bucket::of_id(order.id)).await?;
        self.announce(&mut tx, order, action, false)?;
        tx.commit().await
    }

    /// The lock on the row decides between a cancellation and the confirmation.
    async fn change_in(
        &self,
        tx: &mut Transaction,
        id: i64,
        change: &(dyn Fn(&mut Order) -> Result<Action> + Sync),
    ) -> Result<Order> {
        let rows = tx
            .query(
                &OrderRow::select("FROM orders WHERE id = ? {for update}"),
                values![id],
            )
            .await?;
        let before = order(rows.first().ok_or_else(not_found)?)?;
        let mut order = before.clone();
        let action = change(&mut order)?;

        if order != before {
            let update = "UPDATE orders SET state = ?, reason = ?, history = ?, is_released = ?, is_refunded = ?, repeats = ?, due_ms = ? WHERE id = ?";
            tx.execute(update, self.changing_values(&order)).await?;
        }
        self.announce(
            tx,
            &order,
            action,
            order.history.len() > before.history.len(),
        )?;
        Ok(order)
    }

    fn changing_values(&self, order: &Order) -> Vec<Value> {
        let changes: Vec<_> = order
            .history
            .iter()
            .map(|(state, ms)| format!("[{},{ms}]", *state as i32))
            .collect();
        let (history, due_ms) = (
            format!("[{}]", changes.join(",")),
            order.due_ms(&self.timeouts, now_ms()),
        );

        values![
            order.state().as_str_name(),
            &order.reason,
            history,
            order.is_released,
            order.is_refunded,
            order.repeats,
            due_ms,
            order.id
        ]
    }

    fn announce(
        &self,
        tx: &mut Transaction,
        order: &Order,
        action: Action,
        has_new_state: bool,
    ) -> Result<()> {
        if has_new_state {
            let (id, state) = (order.id, order.state());
            let counter = self.transitions.with_label_values(&[state.as_str_name()]);
            tx.signal(&signal_of(id));
            tx.after_commit(move || {
                counter.inc();
                if state == State::Manual {
                    tracing::error!(
                        order = id.to_string(),
                        "an order needs a person; see `catena ctl order show`"
                    );
                }
            });
        }

        order
            .messages(action)?
            .into_iter()
            .try_for_each(|message| tx.publish(message))
    }

    /// Keeps a gauge of the orders in each state that is not final. Counting the others would read
    /// the whole table.
    pub(super) async fn count_open_orders(self, gauge: IntGaugeVec) {
        let open = (1..=State::Manual as i32).filter_map(|number| State::try_from(number).ok());
        let open: Vec<&str> = open
            .filter(|state| !is_final(*state))
            .map(|state| state.as_str_name())
            .collect();

        let mut listener = self.shards.databases()[0].listen("");
        loop {
            let mut counts = Vec::new();
            let mut is_complete = true;
            for database in self.shards.databases() {
                let rows = database
                    .query(
                        &StateCount::select("FROM orders WHERE due_ms > 0 GROUP BY state"),
                        values![],
                    )
                    .await;
                is_complete &= rows.is_ok();
                counts.extend(rows.iter().flatten().flat_map(StateCount::from_row));
            }

            for state in &open {
                let counts = counts.iter().filter(|row| row.state == *state);
                let count = counts.map(|row| row.count).sum();
                let gauge = gauge.with_label_values(&[state]);
                // A shard that does not answer must not end the alert about its orders.
                if is_complete || count > gauge.get() {
                    gauge.set(count);
                }
            }

            tokio::time::sleep(COUNT_INTERVAL).await;
            if self.shards.databases().len() == 1 {
                listener.wait_for_write().await;
            }
        }
    }
}

/// Handles the replies of inventory and payment.
#[tonic::async_trait]
impl Handler for OrderBook {
    async fn handle(&self, tx: &mut Transaction, message: &Message) -> Result<()> {
        let reply = Reply::of(message)?;
        let change = |order: &mut Order| Ok(order.on_reply(reply, now_ms()));
        match self.change_in(tx, order_id(message)?, &change).await {
            // The reconciliation reports the stock and the money of an order that was lost.
            Err(error) if error.is(&ORDER_NOT_FOUND) => Ok(()),
            result => result.map(drop),
        }
    }

    fn bucket(&self, message: &Message) -> Option<Bucket> {
        order_id(message).ok().map(Bucket::of_id)
    }

    /// The state of the order shows whether a reply was applied.
    fn recognises_duplicates(&self) -> bool {
        true
    }
}

pub(super) fn not_found() -> Error {
    Error::of(&ORDER_NOT_FOUND)
}

fn order(row: &Row) -> Result<Order> {
    let row = OrderRow::from_row(row)?;
    let Json(history) = row.history;
    let change = |(state, ms)| Ok((State::try_from(state).map_err(Error::internal)?, ms));
    Ok(Order {
        id: row.id,
        user: row.user_name,
        items: row.items.0,
        history: history.into_iter().map(change).collect::<Result<_>>()?,
        reason: row.reason,
        is_released: row.is_released,
        is_refunded: row.is_refunded,
        repeats: row.repeats,
        has_current_prices: false,
    })
}
