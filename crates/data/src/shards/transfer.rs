//! Moves buckets between shards.

use std::time::Duration;

use catena_middleware::{Error, Result, reasons};
use tokio::time::{Instant, sleep};

use super::{
    Bucket, Shards,
    lists::{ABSENT, LEAVING, OWNED, ShardRow, list_in, read_list, state_of},
    shards::{MOVE_POLL, moving},
};
use crate::{
    ColumnType, Database, FromRow, Row, ShardedTable, Transaction, Value, outbox, sql::Dialect,
    values,
};

/// The rows that are copied at a time.
const PAGE_ROWS: usize = 512;

/// How long a move waits for the relay of the source.
const OUTBOX_WAIT: Duration = Duration::from_secs(30);

/// A shard's row in `catena_shard`, locked by a transaction.
pub(super) struct LockedList {
    tx: Transaction,
    list: String,
}

impl Shards {
    /// Moves buckets to a database, one after the other. `target` is its index in
    /// [`databases`](Self::databases). Records of the barrier do not move.
    pub async fn move_buckets(&self, buckets: &[Bucket], target: usize) -> Result<()> {
        let count = self.databases().len();
        if target >= count {
            let text = format!("there is no such shard: this instance has {count} databases");
            return Err(Error::of(&reasons::INVALID_PARAM).with_message(text));
        }

        self.check_writable(target)?;
        self.finish_moves().await?;

        for &bucket in buckets {
            self.lists().await;
            let source = &self.databases()[self.locate(bucket).await?];
            if self.index_of(bucket) == target {
                continue;
            }

            // A bucket that is leaving for a blocked shard would be blocked too.
            drop(LockedList::of(&self.databases()[target]).await?);
            // Check first that the relay works. If the queue is down, marking the bucket would block its writes until the queue is back.
            wait_for_relay(source).await?;

            let mut locked = LockedList::of(source).await?;
            // A shard gives up one bucket at a time, because it stores only one target.
            if state_of(&locked.list, bucket) != OWNED || locked.list.contains(char::from(LEAVING))
            {
                return Err(moving().with_message("another move of buckets is running"));
            }

            let update = "UPDATE catena_shard SET moving_to = ? WHERE owner = ?";
            locked
                .tx
                .execute(update, values![target as i64 + 1, source.owner()])
                .await?;
            locked.commit(&[bucket], LEAVING).await?;
            self.finish_move(source).await?;
        }
        Ok(())
    }

    /// Completes the moves that have begun, in case their process has died.
    pub async fn finish_moves(&self) -> Result<()> {
        for source in self.available() {
            self.finish_move(source).await?;
        }
        Ok(())
    }

    async fn finish_move(&self, source: &Database) -> Result<()> {
        let Some(step @ (bucket, number)) = current_move(source).await? else {
            return Ok(());
        };

        let target = self.databases().get(number.wrapping_sub(1));
        let target = target
            .ok_or_else(|| moving().with_source(format!("this instance lacks shard {number}")))?;

        // Otherwise, the target's messages could overtake older ones with the same key.
        wait_for_relay(source).await?;
        let mut locked = LockedList::of(target).await?;

        // Another process may have finished the move meanwhile.
        if current_move(source).await? != Some(step) {
            return Ok(());
        }

        if state_of(&locked.list, bucket) == ABSENT {
            for table in self.tables() {
                copy(table, bucket, source, &mut locked.tx).await?;
            }
            locked.commit(&[bucket], OWNED).await?;
        } else {
            drop(locked);
        }

        let mut locked = LockedList::of(source).await?;
        if current_move(source).await? == Some(step) {
            for table in self.tables() {
                let delete = format!("DELETE FROM {} WHERE bucket = ?", table.name);
                locked.tx.execute(&delete, values![bucket.number()]).await?;
            }
            locked.commit(&[bucket], ABSENT).await?;
        }
        Ok(())
    }
}

impl LockedList {
    pub(super) async fn of(database: &Database) -> Result<Self> {
        let mut tx = database.patient().begin().await?;
        if database.dialect() == Dialect::Postgres {
            // New shared locks on a row overtake a waiting exclusive one, so it could wait for ever.
            let lock = "LOCK TABLE catena_shard IN EXCLUSIVE MODE";
            tx.execute(lock, values![]).await?;
        }
        let read = read_list() + " {for update}";
        let list = list_in(&tx.query(&read, values![database.owner()]).await?)?;
        Ok(Self { tx, list })
    }

    pub(super) async fn commit(mut self, changed: &[Bucket], state: u8) -> Result<()> {
        let new = |bucket| {
            if changed.contains(&bucket) {
                state
            } else {
                state_of(&self.list, bucket)
            }
        };
        let list: String = Bucket::all().map(new).map(char::from).collect();
        let update = "UPDATE catena_shard SET buckets = ? WHERE owner = ?";
        self.tx
            .execute(update, values![list, self.tx.database.owner()])
            .await?;
        self.tx.commit().await
    }
}

/// The bucket that is leaving a shard, and the number of its target.
pub(super) async fn current_move(source: &Database) -> Result<Option<(Bucket, usize)>> {
    let rows = source.query(&read_list(), values![source.owner()]).await?;
    let list = list_in(&rows)?;
    let leaving = Bucket::all().find(|bucket| state_of(&list, *bucket) == LEAVING);
    Ok(leaving.zip(usize::try_from(ShardRow::from_row(&rows[0])?.moving_to).ok()))
}

/// Waits until the messages that are in the outbox now have been sent.
async fn wait_for_relay(source: &Database) -> Result<()> {
    let end = Instant::now() + OUTBOX_WAIT;
    let mut backlog = outbox::backlog(source).await?;
    let last_id = backlog.last_id;
    while backlog.messages > 0 && backlog.first_id <= last_id {
        if Instant::now() > end {
            let text =
                "the outbox of the source shard is not being sent: check the queue, and try again";
            return Err(moving().with_message(text));
        }
        sleep(MOVE_POLL).await;
        backlog = outbox::backlog(source).await?;
    }
    Ok(())
}

async fn copy(
    table: &ShardedTable,
    bucket: Bucket,
    source: &Database,
    target: &mut Transaction,
) -> Result<()> {
    let keys = [("id", ColumnType::Integer), ("bucket", ColumnType::Integer)];
    let columns = [&keys, table.columns].concat();
    let names = columns
        .iter()
        .map(|(name, _)| *name)
        .collect::<Vec<_>>()
        .join(", ");
    let page = format!(
        "SELECT {names} FROM {} WHERE bucket = ? AND id > ? ORDER BY id LIMIT {PAGE_ROWS}",
        table.name
    );

    let mut after = i64::MIN;
    loop {
        let rows = source.query(&page, values![bucket.number(), after]).await?;
        let Some(last) = rows.last() else {
            return Ok(());
        };
        after = last.integer(0)?;

        let read = |row| {
            columns
                .iter()
                .enumerate()
                .map(|(index, (_, kind))| value(row, index, *kind))
                .collect()
        };
        let rows = rows.iter().map(read).collect::<Result<_>>()?;
        target
            .insert_rows(&format!("{} ({names})", table.name), rows)
            .await?;
    }
}

fn value(row: &Row, column: usize, kind: ColumnType) -> Result<Value> {
    let row = (!row.is_null(column)?).then_some(row);
    Ok(match kind {
        ColumnType::Integer => row.map(|row| row.integer(column)).transpose()?.into(),
        ColumnType::Real => row.map(|row| row.real(column)).transpose()?.into(),
        ColumnType::Text => row.map(|row| row.text(column)).transpose()?.into(),
        ColumnType::Bytes => row.map(|row| row.bytes(column)).transpose()?.into(),
    })
}
