//! The transactional outbox: a table with the messages that committed transactions have published.
//!
//! The relay reads the oldest rows, sends them, and deletes exactly those rows. On a server, it keeps
//! no cursor, which would skip a row with a small id whose transaction commits late.

use std::time::Duration;

use catena_middleware::error::Result;

use crate::{Database, FromRow, Message, Transaction, Value, now_ms, row, values};

/// The [signal](Database::signal) that follows a commit with messages.
pub const SIGNAL: &str = "outbox";

/// The most rows that are read or deleted together.
pub const BATCH_MAX: usize = 256;

/// The messages that wait in an outbox.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    /// Their number.
    pub messages: i64,
    /// How long the oldest one has waited.
    pub age: Duration,
    /// The greatest id.
    pub(crate) last_id: i64,
    /// The least id; 0 if there is no message.
    pub(crate) first_id: i64,
}

pub(crate) async fn store(tx: &mut Transaction, messages: Vec<Message>) -> Result<()> {
    if messages.is_empty() {
        return Ok(());
    }
    let (owner, now) = (tx.database.owner(), now_ms());
    let rows = messages
        .iter()
        .map(|message| values![owner, now, message.encode()]);
    tx.signal(SIGNAL);
    tx.insert_rows("catena_outbox (owner, created_ms, message)", rows.collect())
        .await
}

row! { struct Unsent { id: i64, message: Message } }

/// The ids of the oldest rows, and their messages.
pub async fn oldest(database: &Database) -> Result<(Vec<i64>, Vec<Message>)> {
    after(database, i64::MIN).await
}

/// Like [`oldest`], for the rows after an id. Only SQLite commits rows in the order of their ids.
pub async fn after(database: &Database, id: i64) -> Result<(Vec<i64>, Vec<Message>)> {
    let sql = Unsent::select(&format!(
        "FROM catena_outbox WHERE owner = ? AND id > ? ORDER BY id LIMIT {BATCH_MAX}"
    ));
    let rows = database.query(&sql, values![database.owner(), id]).await?;
    let rows = Unsent::all(&rows)?.into_iter();
    Ok(rows.map(|row| (row.id, row.message)).unzip())
}

/// Deletes rows whose messages the queue has.
pub async fn delete(database: &Database, ids: &[i64]) -> Result<()> {
    let Some(&last) = ids.last() else {
        return Ok(());
    };
    // The last id is repeated, so that few different statements are prepared.
    let mut values: Vec<Value> = ids.iter().copied().map(Value::from).collect();
    values.resize(ids.len().next_power_of_two(), last.into());
    let list = vec!["?"; values.len()].join(",");
    let sql = format!("DELETE FROM catena_outbox WHERE id IN ({list})");
    database.execute(&sql, values).await.map(drop)
}

row! {
    struct Totals {
        messages: i64 = "COUNT(*)",
        oldest_ms: Option<i64> = "MIN(created_ms)",
        first_id: Option<i64> = "MIN(id)",
        last_id: Option<i64> = "MAX(id)",
    }
}

/// Measures the outbox.
pub async fn backlog(database: &Database) -> Result<Backlog> {
    let sql = &Totals::select("FROM catena_outbox WHERE owner = ?");
    let rows = database.query(sql, values![database.owner()]).await?;
    match Totals::first(&rows)? {
        Some(row) if let Some(oldest_ms) = row.oldest_ms => Ok(Backlog {
            messages: row.messages,
            age: Duration::from_millis((now_ms() - oldest_ms).try_into().unwrap_or(0)),
            first_id: row.first_id.unwrap_or(0),
            last_id: row.last_id.unwrap_or(0),
        }),
        Some(_) | None => Ok(Backlog::default()),
    }
}
