//! [`Reservations`]: handles the commands of the order service.

use catena_data::{FromRow, Message, Transaction, row, values};
use catena_middleware::Result;
use catena_queue::Handler;

use crate::chain::{
    Audit,
    EntryState::{self, Held, Refused, Returned, Taken},
    messages::{InventoryCommand, Reply, detail, order_id},
};

pub(super) const LIST: &str =
    "SELECT order_id, MIN(state), CAST(SUM(quantity) AS {integer}) FROM reservations
    WHERE order_id > ? GROUP BY order_id ORDER BY order_id LIMIT ?";

pub(super) fn audit() -> Audit {
    let (held, taken) = (Held as i64, Taken as i64);
    Audit::of_sums(format!("SELECT p.sku, received, CAST(available + COALESCE(taken, 0) AS {{integer}}) FROM products p
        LEFT JOIN (SELECT sku, SUM(quantity) AS taken FROM reservations WHERE state IN ({held}, {taken}) GROUP BY sku) r ON r.sku = p.sku
        WHERE received <> available + COALESCE(taken, 0) LIMIT 100"))
}

row! { struct Reservation { sku: String, quantity: i64, state: EntryState } }

/// The SKU and the quantity of each item of an order.
type Items = Vec<(String, u32)>;

pub(super) struct Reservations;

#[tonic::async_trait]
impl Handler for Reservations {
    async fn handle(&self, tx: &mut Transaction, message: &Message) -> Result<()> {
        let id = order_id(message)?;
        let reply = match message.parse()? {
            InventoryCommand::Reserve(items) => {
                let prices: Vec<_> = detail(message).unwrap_or_default();
                Some(reserve(tx, id, items, &prices).await?)
            }
            InventoryCommand::Sell => sell(tx, id, message).await?,
            InventoryCommand::Release => Some(release(tx, id).await?),
        };
        reply.map_or(Ok(()), |reply| reply.publish(tx, id))
    }

    /// A repeated command has a new id, and needs a reply.
    fn recognises_duplicates(&self) -> bool {
        true
    }
}

/// Whether the order has had no reservation and no release. The barrier forgets this after some
/// days, so the rows count too.
async fn is_first(tx: &mut Transaction, id: i64) -> Result<bool> {
    tx.first_time(&format!("reserve/{id}")).await
}

async fn state_of(tx: &mut Transaction, id: i64) -> Result<Option<EntryState>> {
    let read = Reservation::select("FROM reservations WHERE order_id = ? {for update}");
    let rows = tx.query(&read, values![id]).await?;
    Ok(Reservation::first(&rows)?.map(|row| row.state))
}

/// `prices` are the prices of the order that may be out of date.
async fn reserve(
    tx: &mut Transaction,
    id: i64,
    items: Items,
    prices: &[(String, i64)],
) -> Result<Reply> {
    let is_first = is_first(tx, id).await?;
    let has_old_price = has_old_price(tx, prices).await?;
    let state = match state_of(tx, id).await? {
        Some(state) => state,
        None if !is_first => Returned,
        None if has_old_price => store(tx, id, items, Refused).await?,
        None => take(tx, id, items, Held).await?,
    };
    Ok(match state {
        Held | Taken => Reply::Reserved,
        Refused if has_old_price => Reply::PriceChanged,
        Refused => Reply::OutOfStock,
        Returned => Reply::Released,
    })
}

async fn has_old_price(tx: &mut Transaction, prices: &[(String, i64)]) -> Result<bool> {
    for (sku, price) in prices {
        let differs = "SELECT sku FROM products WHERE sku = ? AND price_cents <> ?";
        if !tx.query(differs, values![sku, *price]).await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// If a restore has lost the reservation, takes the stock again.
async fn sell(tx: &mut Transaction, id: i64, message: &Message) -> Result<Option<Reply>> {
    let sell = "UPDATE reservations SET state = ? WHERE order_id = ? AND state IN (?, ?)";
    if tx.execute(sell, values![Taken, id, Held, Taken]).await? > 0 {
        return Ok(Some(Reply::Sold));
    }

    let Some(items) = detail(message) else {
        return Ok(None);
    };

    let is_first = is_first(tx, id).await?;
    let state = match state_of(tx, id).await? {
        None if is_first => take(tx, id, items, Taken).await?,
        // There may be stock by now.
        Some(Refused) => {
            let delete = "DELETE FROM reservations WHERE order_id = ?";
            tx.execute(delete, values![id]).await?;
            take(tx, id, items, Taken).await?
        }
        state => state.unwrap_or(Returned),
    };

    Ok(match state {
        Held => None,
        Taken => Some(Reply::Sold),
        Refused => Some(Reply::OutOfStock),
        Returned => Some(Reply::Released),
    })
}

/// Takes all items, or none. Returns `state`, or else `Refused`.
async fn take(
    tx: &mut Transaction,
    id: i64,
    mut items: Items,
    mut state: EntryState,
) -> Result<EntryState> {
    // Orders lock their products in the same order.
    items.sort();
    for (index, (sku, quantity)) in items.iter().enumerate() {
        let take = "UPDATE products SET available = available - ? WHERE sku = ? AND available >= ?";
        if tx.execute(take, values![*quantity, sku, *quantity]).await? == 0 {
            for (sku, quantity) in &items[..index] {
                put_back(tx, sku, (*quantity).into()).await?;
            }
            state = Refused;
            break;
        }
    }
    store(tx, id, items, state).await
}

async fn store(
    tx: &mut Transaction,
    id: i64,
    items: Items,
    state: EntryState,
) -> Result<EntryState> {
    let rows = items
        .into_iter()
        .map(|(sku, quantity)| values![id, sku, quantity, state]);
    let table = "reservations (order_id, sku, quantity, state)";
    tx.insert_rows(table, rows.collect()).await.map(|()| state)
}

/// Also returns sold stock, because a cancellation can win against the confirmation.
async fn release(tx: &mut Transaction, id: i64) -> Result<Reply> {
    // If the reservation is still on its way, it now counts as a duplicate.
    is_first(tx, id).await?;
    let held = &Reservation::select(
        "FROM reservations WHERE order_id = ? AND state IN (?, ?) ORDER BY sku {for update}",
    );
    for row in tx.query(held, values![id, Held, Taken]).await? {
        let row = Reservation::from_row(&row)?;
        put_back(tx, &row.sku, row.quantity).await?;
    }
    let end = "UPDATE reservations SET state = ? WHERE order_id = ?";
    tx.execute(end, values![Returned, id]).await?;
    Ok(Reply::Released)
}

async fn put_back(tx: &mut Transaction, sku: &str, quantity: i64) -> Result<()> {
    let add = "UPDATE products SET available = available + ? WHERE sku = ?";
    tx.execute(add, values![quantity, sku]).await.map(drop)
}
