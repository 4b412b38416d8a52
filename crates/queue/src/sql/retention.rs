//! Deletes the messages that all groups have committed.

use std::time::Duration;

use catena_data::{Database, FromRow, Lease, millis, now_ms, row, values};
use catena_middleware::Result;
use tokio::time::{sleep, timeout};

use super::{
    group::Group,
    topics::{self, TOTAL_BYTES, TopicRow},
};
use crate::messaging::Failures;

/// The most messages that one commit deletes, so that publishers do not wait long.
const DELETE_MAX: i64 = 1000;

/// Pause between two passes.
const INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn run(database: Database, mut lease: Lease, retention: Duration, max_bytes: u64) {
    let mut failures = Failures::new("queue", "delete old messages");
    let mut listener = database.listen("");
    loop {
        lease.held().await;
        let has_more = database
            .in_place(pass(&database, retention, max_bytes))
            .await;
        if let Some(false) = failures.check(has_more).await {
            sleep(INTERVAL).await;
            // Without writes, messages only grow older.
            let _either = timeout(retention / 10, listener.wait_for_write()).await;
        }
    }
}

/// Returns whether more may be left.
async fn pass(database: &Database, retention: Duration, max_bytes: u64) -> Result<bool> {
    let before_ms = match topics::total_bytes(&database.query(TOTAL_BYTES, values![]).await?)?
        > max_bytes / 2
    {
        true => i64::MAX,
        false => now_ms() - millis(retention),
    };

    let mut has_more = false;
    for name in topics::names(database).await? {
        let groups = Group::offsets(database, &name).await?;
        let Some(topic) = TopicRow::read(database, &name).await? else {
            continue;
        };

        for (partition, stored) in topic.partitions.iter().enumerate() {
            // A topic without groups keeps all its messages, so that the first group to subscribe gets them.
            let committed = groups
                .values()
                .map(|offsets| offsets.get(partition).copied().unwrap_or(0));
            let end = committed.min().unwrap_or(0).min(stored.start + DELETE_MAX);
            let (first, after) = (
                topic.position(partition, stored.start),
                topic.position(partition, end),
            );

            let is_old = "SELECT 1 FROM catena_queue_messages WHERE place = ? AND created_ms < ?";
            if first < after
                && !database
                    .query(is_old, values![first, before_ms])
                    .await?
                    .is_empty()
            {
                has_more |= delete(database, &name, partition, end, before_ms).await? == DELETE_MAX;
            }
        }
    }
    Ok(has_more)
}

/// Deletes the oldest messages of a partition, up to an offset and a time. Returns their number.
async fn delete(
    database: &Database,
    name: &str,
    partition: usize,
    end: i64,
    before_ms: i64,
) -> Result<i64> {
    let mut tx = database.begin().await?;
    let mut topic = TopicRow::lock(&mut tx, name, 1).await?;
    let first = topic.position(partition, topic.partitions[partition].start);
    row! { struct Stored { created_ms: i64, bytes: i64 } }

    let read =
        &Stored::select("FROM catena_queue_messages WHERE place >= ? AND place < ? ORDER BY place");
    let mut count = 0;
    for row in tx
        .query(read, values![first, topic.position(partition, end)])
        .await?
    {
        let row = Stored::from_row(&row)?;
        if row.created_ms >= before_ms {
            break;
        }
        topic.bytes -= row.bytes;
        count += 1;
    }

    let delete = "DELETE FROM catena_queue_messages WHERE place >= ? AND place < ?";
    tx.execute(delete, values![first, first + count]).await?;
    topic.partitions[partition].start += count;
    topic.save(&mut tx).await?;
    tx.commit().await.map(|()| count)
}
