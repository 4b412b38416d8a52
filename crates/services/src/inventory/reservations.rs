//! [`Reservations`]: handles the commands of the order service.

use catena_data::{FromRow, Message, Transaction, row, values};
use catena_middleware::Result;
use catena_queue::Handler;

use crate::chain::{
    EntryState::{self, Held, Refused, Returned, Taken},
    messages::{InventoryCommand, Reply, order_id},
};

pub(super) const LIST: &str =
    "SELECT order_id, MIN(state), CAST(SUM(quantity) AS {integer}) FROM reservations
    WHERE order_id > ? GROUP BY order_id ORDER BY order_id LIMIT ?";

pub(super) fn audit() -> String {
    let (held, taken) = (Held as i64, Taken as i64);
    format!("SELECT p.sku, received, CAST(available + COALESCE(taken, 0) AS {{integer}}) FROM products p
        LEFT JOIN (SELECT sku, SUM(quantity) AS taken FROM reservations WHERE state IN ({held}, {taken}) GROUP BY sku) r ON r.sku = p.sku
        WHERE received <> available + COALESCE(taken, 0) LIMIT 100")
}

row! { struct Reservation { sku: String, quantity: i64, state: EntryState } }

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
                (tx.execute(sell, values![Taken, id, Held, Taken]).await? > 0)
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
    let (mut state, mut reply) = (Held, Reply::Reserved);
    for (index, (sku, quantity)) in items.iter().enumerate() {
        let take = "UPDATE products SET available = available - ? WHERE sku = ? AND available >= ?";
        if tx.execute(take, values![*quantity, sku, *quantity]).await? == 0 {
            for (sku, quantity) in &items[..index] {
                put_back(tx, sku, (*quantity).into()).await?;
            }
            (state, reply) = (Refused, Reply::OutOfStock);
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
            &Reservation::select("FROM reservations WHERE order_id = ?"),
            values![id],
        )
        .await?;
    Ok(match Reservation::first(&rows)?.map(|row| row.state) {
        Some(Held | Taken) => Some(Reply::Reserved),
        Some(Refused) => Some(Reply::OutOfStock),
        Some(Returned) | None => None,
    })
}

/// Also returns sold stock, because a cancellation can win against the confirmation.
async fn release(tx: &mut Transaction, id: i64) -> Result<Reply> {
    let held = &Reservation::select(
        "FROM reservations WHERE order_id = ? AND state IN (?, ?) ORDER BY sku {for update}",
    );
    for row in tx.query(held, values![id, Held, Taken]).await? {
        let row = Reservation::from_row(&row)?;
        put_back(tx, &row.sku, row.quantity).await?;
    }
    let end = "UPDATE reservations SET state = ? WHERE order_id = ? AND state IN (?, ?)";
    tx.execute(end, values![Returned, id, Held, Taken]).await?;
    Ok(Reply::Released)
}

async fn put_back(tx: &mut Transaction, sku: &str, quantity: i64) -> Result<()> {
    let add = "UPDATE products SET available = available + ? WHERE sku = ?";
    tx.execute(add, values![quantity, sku]).await.map(drop)
}
