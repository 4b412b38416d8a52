//! Failed messages wait in the consumer's database, so that their partition continues.
//!
//! Later messages with the same key are parked behind them, and only the first message of each key
//! is tried again. A topic for retries would break the order of a key.

use std::{collections::HashSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use catena_data::{
    Database, FromRow, Message, Tables, Value, is_transient, millis, now_ms, row, values,
};
use catena_middleware::{Error, Result};
use catena_util::exponential_pause;

use super::{Job, Progress, consumer::Consumer};
use crate::{Options, QUEUE_FULL, dead_letters};

/// With this many parked messages, a consumer stops, and further messages stay in the queue.
const PARKED_MAX: i64 = 100_000;

/// The most messages that are tried again at a time.
const RETRIES_MAX: usize = 100;

const PAUSE_MAX: Duration = Duration::from_secs(300);

pub(super) const SIGNAL: &str = "parked";

const COLUMNS: &str =
    "catena_parked (consumer, message_key, attempts, created_ms, due_ms, message)";

pub(super) const TABLES: Tables = Tables::new(
    "catena-parking",
    &[
        "CREATE TABLE catena_parked (id {serial}, consumer {key} NOT NULL, message_key {key} NOT NULL, attempts BIGINT NOT NULL,
            created_ms BIGINT NOT NULL, due_ms BIGINT NOT NULL, message {bytes} NOT NULL)",
        "CREATE INDEX catena_parked_by_key ON catena_parked (consumer, message_key, id)",
    ],
);

/// The parked messages of one group and topic.
pub(super) struct Parking {
    database: Database,
    /// `GROUP/TOPIC`.
    consumer: String,
    options: Options,
}

row! { struct Totals { count: i64 = "COUNT(*)", oldest_ms: Option<i64> = "MIN(created_ms)" } }

impl Parking {
    pub(super) fn new(database: Database, topic: &str, options: Options) -> Self {
        let consumer = format!("{}/{topic}", database.owner());
        Self {
            database,
            consumer,
            options,
        }
    }

    /// The number of parked messages, and the time of the oldest one.
    pub(super) async fn measure(&self) -> Result<(i64, Option<i64>)> {
        let read = &Totals::select("FROM catena_parked WHERE consumer = ?");
        let rows = self.database.query(read, values![&self.consumer]).await?;
        Ok(Totals::first(&rows)?.map_or((0, None), |it| (it.count, it.oldest_ms)))
    }

    /// Fails if too many messages are parked. Returns whether there are any.
    pub(super) async fn check_room(&self) -> Result<bool> {
        match self.measure().await?.0 {
            PARKED_MAX.. => Err(Error::of(&QUEUE_FULL).with_message(format!(
                "{PARKED_MAX} failed messages wait for their next attempt"
            ))),
            count => Ok(count > 0),
        }
    }

    /// Returns the keys in `messages` for which a message is already parked.
    pub(super) async fn parked_keys(&self, messages: &[&Message]) -> Result<HashSet<String>> {
        if !self.check_room().await? {
            return Ok(HashSet::new());
        }

        let list = vec!["?"; messages.len()].join(",");
        let read = format!(
            "SELECT DISTINCT message_key FROM catena_parked WHERE consumer = ? AND message_key IN ({list})"
        );

        let mut values = values![&self.consumer];
        values.extend(messages.iter().map(|message| Value::from(&message.key)));
        self.database
            .query(&read, values)
            .await?
            .iter()
            .map(|row| row.text(0))
            .collect()
    }

    /// Parks a message after its first failure.
    pub(super) async fn park_failed(&self, message: &Message, error: &Error) -> Result<()> {
        let attempts = self.count_attempt(0, message, error);
        self.insert(vec![self.row(message, attempts, self.next_due(attempts))])
            .await
    }

    /// Parks messages behind earlier ones with their keys.
    pub(super) async fn park_waiting(&self, messages: &[&Message]) -> Result<()> {
        match messages.is_empty() {
            true => Ok(()),
            false => {
                self.insert(
                    messages
                        .iter()
                        .map(|message| self.row(message, 0, 0))
                        .collect(),
                )
                .await
            }
        }
    }

    fn row(&self, message: &Message, attempts: i64, due_ms: i64) -> Vec<Value> {
        values![
            &self.consumer,
            &message.key,
            attempts,
            now_ms(),
            due_ms,
            message.encode()
        ]
    }

    async fn insert(&self, rows: Vec<Vec<Value>>) -> Result<()> {
        let mut tx = self.database.begin().await?;
        tx.insert_rows(COLUMNS, rows).await?;
        tx.signal(SIGNAL);
        tx.commit().await
    }

    /// Logs a failure, and returns the number of attempts. An outage of a database is not the
    /// message's fault, and does not count.
    fn count_attempt(&self, earlier: i64, message: &Message, error: &Error) -> i64 {
        if is_transient(error) {
            return earlier;
        }
        let (service, attempt) = (self.database.owner(), earlier + 1);
        tracing::warn!(
            service,
            topic = message.topic,
            key = message.key,
            attempt,
            trace_id = message.trace().map(|it| format!("{:032x}", it.trace)),
            ?error,
            "cannot handle a message"
        );
        attempt
    }

    fn next_due(&self, attempts: i64) -> i64 {
        let doublings = (attempts - 1).clamp(0, 20) as u32;
        let pause = exponential_pause(self.options.retry_pause, PAUSE_MAX, doublings);
        now_ms() + millis(pause)
    }
}

/// Tries the parked messages of a consumer again.
pub(super) struct Retries {
    pub(super) consumer: Arc<Consumer>,
    pub(super) has_parked: bool,
}

row! { struct Parked { id: i64, attempts: i64, message: Message } }

#[async_trait]
impl Job for Retries {
    async fn run(&mut self) -> Result<Progress> {
        let parking = &self.consumer.parking;
        let any = "SELECT 1 FROM catena_parked WHERE consumer = ? LIMIT 1";
        self.has_parked = !parking
            .database
            .query(any, values![&parking.consumer])
            .await?
            .is_empty();
        if !self.has_parked {
            return Ok(Progress::Idle);
        }

        let due = Parked::select(&format!("FROM catena_parked p WHERE consumer = ? AND due_ms <= ? AND NOT EXISTS (
                SELECT 1 FROM catena_parked o WHERE o.consumer = p.consumer AND o.message_key = p.message_key AND o.id < p.id)
            ORDER BY due_ms LIMIT {RETRIES_MAX}"));
        let rows = parking
            .database
            .query(&due, values![&parking.consumer, now_ms()])
            .await?;
        for row in &rows {
            let row = Parked::from_row(row)?;
            self.retry(row.id, row.attempts, row.message).await?;
        }

        // The next messages of the same keys may be due now.
        Ok(Progress::of(rows.len(), 1))
    }

    fn has_later_work(&self) -> bool {
        self.has_parked
    }
}

impl Retries {
    async fn retry(&self, id: i64, attempts: i64, message: Message) -> Result<()> {
        let (consumer, parking) = (&self.consumer, &self.consumer.parking);
        let delete = "DELETE FROM catena_parked WHERE id = ?";
        let Err(error) = consumer.apply(&[&message]).await else {
            return parking
                .database
                .execute(delete, values![id])
                .await
                .map(drop);
        };

        let attempts = parking.count_attempt(attempts, &message, &error);
        let letter = dead_letters::of(message, consumer.group, &error);
        if attempts < parking.options.attempts.into() {
            let update = "UPDATE catena_parked SET attempts = ?, due_ms = ? WHERE id = ?";
            let values = values![attempts, parking.next_due(attempts), id];
            return parking.database.execute(update, values).await.map(drop);
        }

        let (topic, key) = (letter.topic.clone(), letter.key.clone());
        // A message of another producer can exceed the limits. It is not lost, and its key continues.
        if let Err(error) = letter.check() {
            let set_aside = "UPDATE catena_parked SET consumer = ? WHERE id = ?";
            parking
                .database
                .execute(
                    set_aside,
                    values![format!("{}/oversized", parking.consumer), id],
                )
                .await?;

            tracing::error!(
                service = consumer.group,
                topic,
                key,
                ?error,
                "a message cannot become a dead letter; it stays in the table catena_parked"
            );
            return Ok(());
        }

        let mut tx = parking.database.begin().await?;
        if tx.execute(delete, values![id]).await? > 0 {
            tx.publish(letter)?;
        }

        tx.commit().await?;
        tracing::error!(
            service = consumer.group,
            topic,
            key,
            "a message is a dead letter; see `catena ctl queue dead`"
        );
        Ok(())
    }
}
