//! The rows of topics, and the positions of their messages.

use std::ops::Range;

use catena_data::{Database, FromRow, Json, Message, Row, Transaction, Value, row, values};
use catena_middleware::{Error, Result};

use crate::Delivery;

/// A position has 15 bits for the topic, 8 for the partition, and 40 for the offset.
const OFFSET_BITS: u32 = 40;
const PARTITION_BITS: u32 = 8;
const TOPIC_ID_MAX: i64 = (1 << 15) - 1;

const BY_NAME: &str = "FROM catena_queue_topics WHERE name = ?";

row! {
    struct StoredTopic {
        id: i64,
        offsets: Json<Vec<(i64, i64)>>,
        bytes: i64,
        paused_until_ms: i64,
    }
}

row! { struct StoredMessage { place: i64, created_ms: i64, message: Message } }

pub(super) struct TopicRow {
    id: i64,
    /// For each partition, the offsets of its stored messages.
    pub(super) partitions: Vec<Range<i64>>,
    pub(super) bytes: i64,
    /// Until this time of the database, publishing fails.
    pub(super) paused_until_ms: i64,
}

impl TopicRow {
    fn from_row(row: &Row) -> Result<Self> {
        let row = StoredTopic::from_row(row)?;
        let Json(offsets) = row.offsets;
        Ok(Self {
            id: row.id,
            partitions: offsets.into_iter().map(|(start, end)| start..end).collect(),
            bytes: row.bytes,
            paused_until_ms: row.paused_until_ms,
        })
    }

    pub(super) async fn read(database: &Database, name: &str) -> Result<Option<Self>> {
        let read = StoredTopic::select(BY_NAME);
        let rows = database.query(&read, values![name]).await?;
        rows.first().map(Self::from_row).transpose()
    }

    /// Locks the row of a topic. A missing topic is created with this number of partitions.
    pub(super) async fn lock(tx: &mut Transaction, name: &str, partitions: u32) -> Result<Self> {
        let read = StoredTopic::select(BY_NAME) + " {for update}";
        let mut rows = tx.query(&read, values![name]).await?;
        if rows.is_empty() {
            let create = "INSERT INTO catena_queue_topics (name, offsets, bytes, paused_until_ms) VALUES (?, ?, 0, 0)";
            let offsets = encode(&vec![0..0; partitions as usize]);
            tx.insert_new(create, values![name, offsets]).await?;
            rows = tx.query(&read, values![name]).await?;
        }
        let topic = rows.first().map(Self::from_row).transpose()?;
        let topic = topic.filter(|topic| topic.id <= TOPIC_ID_MAX);
        topic.ok_or_else(|| {
            Error::internal(format!("a queue can have at most {TOPIC_ID_MAX} topics"))
        })
    }

    pub(super) async fn save(&self, tx: &mut Transaction) -> Result<()> {
        let update = "UPDATE catena_queue_topics SET offsets = ?, bytes = ?, paused_until_ms = ? WHERE id = ?";
        let values = values![
            encode(&self.partitions),
            self.bytes,
            self.paused_until_ms,
            self.id
        ];
        tx.execute(update, values).await.map(drop)
    }

    pub(super) fn position(&self, partition: usize, offset: i64) -> i64 {
        ((self.id << PARTITION_BITS | partition as i64) << OFFSET_BITS) + offset
    }

    /// Reads the messages in ranges of offsets, each with its partition. Deleted ones are left out.
    pub(super) async fn messages(
        &self,
        database: &Database,
        ranges: &[(usize, Range<i64>)],
    ) -> Result<Vec<Delivery>> {
        if ranges.is_empty() {
            return Ok(Vec::new());
        }

        let condition = vec!["(place >= ? AND place < ?)"; ranges.len()].join(" OR ");
        let bounds = ranges.iter().flat_map(|(partition, range)| {
            [range.start, range.end].map(|offset| Value::from(self.position(*partition, offset)))
        });

        // With `ORDER BY`, SQLite would scan the whole table.
        let read = StoredMessage::select(&format!("FROM catena_queue_messages WHERE {condition}"));
        let mut deliveries = Vec::new();
        for row in database.query(&read, bounds.collect()).await? {
            let StoredMessage {
                place,
                created_ms,
                message,
            } = StoredMessage::from_row(&row)?;
            deliveries.push(Delivery {
                message,
                partition: (place >> OFFSET_BITS) as u32 % (1 << PARTITION_BITS),
                offset: place % (1 << OFFSET_BITS),
                sent_ms: Some(created_ms),
            });
        }

        deliveries.sort_by_key(|delivery| (delivery.partition, delivery.offset));
        Ok(deliveries)
    }
}

/// JSON such as `[[0,12],[3,9]]`.
fn encode(partitions: &[Range<i64>]) -> String {
    let pairs: Vec<_> = partitions
        .iter()
        .map(|range| format!("[{},{}]", range.start, range.end))
        .collect();
    format!("[{}]", pairs.join(","))
}

/// The query for the size of all messages.
pub(super) const TOTAL_BYTES: &str =
    "SELECT CAST(COALESCE(SUM(bytes), 0) AS {integer}) FROM catena_queue_topics";

/// The result of [`TOTAL_BYTES`].
pub(super) fn total_bytes(rows: &[Row]) -> Result<u64> {
    Ok(rows
        .first()
        .map_or(Ok(0), |row| row.integer(0))?
        .max(0)
        .cast_unsigned())
}

pub(super) async fn names(database: &Database) -> Result<Vec<String>> {
    let rows = database
        .query(
            "SELECT name FROM catena_queue_topics ORDER BY name",
            values![],
        )
        .await?;
    rows.iter().map(|row| row.text(0)).collect()
}
