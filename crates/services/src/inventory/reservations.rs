//! [`Reservations`]: handles the commands of the order service.

use catena_data::{Message, Transaction, values};
use catena_middleware::Result;
use catena_queue::Handler;

use crate::chain::{
    entries::{HELD, REFUSED, RETURNED, TAKEN},
    messages::{InventoryCommand, Reply, order_id},
};

pub(super) const LIST: &str =
    "SELECT order_id, MIN(state), CAST(SUM(quantity) AS {integer}) FROM reservations
    WHERE order_id > ? GROUP BY order_id ORDER BY order_id LIMIT ?";

/// The states 1 and 2 are `HELD` and `TAKEN`.
pub(super) const AUDIT: &str = "SELECT p.sku, received, CAST(available + COALESCE(taken, 0) AS {integer}) FROM products p
    LEFT JOIN (SELECT sku, SUM(quantity) AS taken FROM reservations WHERE state IN (1, 2) GROUP BY sku) r ON r.sku = p.sku
    WHERE received <> available + COALESCE(taken, 0) LIMIT 100";

pub(super) struct Reservations;

#[tonic::async_trait]
impl Handler for Reservations {
    async fn handle(&self, tx: &mut Transaction, message: &Message) -> Result<()> {
        let id = order_id(message)?;
        let reserve_step = format!("reserve/{id}");
        let reply = match message.parse()? {
            InventoryCommand::Reserve(items) => match tx.first_time(&reserve_step).await? {
                true => Some(reserve(tx, id, items).await?),
                false => earlier_reply(tx, id).await?,
            },
            InventoryCommand::Sell => {
                let sell =
                    "UPDATE reservations SET state = ? WHERE order_id = ? AND state IN (?, ?)";
                (tx.execute(sell, values![TAKEN, id, HELD, TAKEN]).await? > 0)
                    .then_some(Reply::Sold)
            }
            InventoryCommand::Release => {
                // If the reservation is still on its way, it now counts as a duplicate.
                tx.first_time(&reserve_step).await?;
                Some(release(tx, id).await?)
            }
        };
        reply.map_or(Ok(()), |reply| reply.publish(tx, id))
    }

    /// A repeated command has a new id, and needs a reply.
    fn recognises_duplicates(&self) -> bool {
        true
    }
}

/// Reserves all items, or none.
async fn reserve(tx: &mut Transaction, id: i64, mut items: Vec<(String, u32)>) -> Result<Reply> {
    // Orders lock their products in the same order.
    items.sort();
    let (mut state, mut reply) = (HELD, Reply::Reserved);
    for (index, (sku, quantity)) in items.iter().enumerate() {
        let take = "UPDATE products SET available = available - ? WHERE sku = ? AND available >= ?";
        if tx.execute(take, values![*quantity, sku, *quantity]).await? == 0 {
            for (sku, quantity) in &items[..index] {
                put_back(tx, sku, (*quantity).into()).await?;
            }
            (state, reply) = (REFUSED, Reply::OutOfStock);
            break;
        }
    }
    let rows = items
        .into_iter()
        .map(|(sku, quantity)| values![id, sku, quantity, state]);
    tx.insert_rows(
        "reservations (order_id, sku, quantity, state)",
        rows.collect(),
    )
    .await?;
    Ok(reply)
}

/// `None` if the order was released.
async fn earlier_reply(tx: &mut Transaction, id: i64) -> Result<Option<Reply>> {
    let rows = tx
        .query(
            "SELECT state FROM reservations WHERE order_id = ?",
            values![id],
        )
        .await?;
    Ok(match rows.first().map(|row| row.integer(0)).transpose()? {
        Some(HELD | TAKEN) => Some(Reply::Reserved),
        Some(REFUSED) => Some(Reply::OutOfStock),
        Some(_) | None => None,
    })
}

/// Also returns sold stock, because a cancellation can win against the confirmation.
async fn release(tx: &mut Transaction, id: i64) -> Result<Reply> {
    let held = "SELECT sku, quantity FROM reservations WHERE order_id = ? AND state IN (?, ?) ORDER BY sku {for update}";
    for row in tx.query(held, values![id, HELD, TAKEN]).await? {
        put_back(tx, &row.text(0)?, row.integer(1)?).await?;
    }
    let end = "UPDATE reservations SET state = ? WHERE order_id = ? AND state IN (?, ?)";
    tx.execute(end, values![RETURNED, id, HELD, TAKEN]).await?;
    Ok(Reply::Released)
}

async fn put_back(tx: &mut Transaction, sku: &str, quantity: i64) -> Result<()> {
    let add = "UPDATE products SET available = available + ? WHERE sku = ?";
    tx.execute(add, values![quantity, sku]).await.map(drop)
}
