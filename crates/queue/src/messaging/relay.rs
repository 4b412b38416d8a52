//! [`Relay`]: sends the outbox of a database to the queue.

use std::{collections::HashSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use catena_data::{Database, INVALID_MESSAGE, Message, QUEUE, outbox, values};
use catena_middleware::Result;
use catena_telemetry::trace::{Kind, Tracer};
use tokio::time::Instant;

use super::{Job, Progress};
use crate::{Published, QUEUE_UNAVAILABLE, Queue};

/// On SQLite, the shortest time between two deletions of sent rows. Each needs a sync, and the write
/// lock that the service's own transactions wait for.
const DELETE_INTERVAL: Duration = Duration::from_millis(200);

/// A relay that dies or stalls after publishing causes duplicates, which the barrier recognises. The
/// first copies of a key's messages still arrive in order, because each batch begins with the
/// oldest row that was not sent.
pub(super) struct Relay {
    database: Database,
    queue: Arc<dyn Queue>,
    tracer: Tracer,
    /// Rows that were sent, and not deleted yet. A database that is full or read-only must not make
    /// the relay send them again and again.
    sent: Vec<i64>,
    /// Whether the queue has refused rows before the last of these.
    has_gaps: bool,
    deleted_at: Instant,
}

impl Relay {
    pub(super) fn new(database: Database, queue: Arc<dyn Queue>, tracer: Tracer) -> Self {
        Self {
            database,
            queue,
            tracer,
            sent: Vec::new(),
            has_gaps: false,
            deleted_at: Instant::now(),
        }
    }

    /// Whether the sent rows may stay, while later ones are sent.
    fn may_keep_sent(&self) -> bool {
        self.database.has_single_writer() && !self.has_gaps && self.sent.len() < outbox::BATCH_MAX
    }

    /// Sends rows, and adds the topics that refuse some of them to `refusing`.
    async fn publish(
        &mut self,
        ids: &[i64],
        messages: &[Message],
        refusing: &mut HashSet<String>,
    ) -> Result<()> {
        let started = Instant::now();
        let Published {
            is_confirmed,
            result,
        } = self.queue.publish_each(messages).await;

        let latency = Some(started.elapsed());
        for ((&id, message), is_confirmed) in ids.iter().zip(messages).zip(is_confirmed) {
            let series = (Kind::Publish, QUEUE, message.topic.as_str());
            self.tracer.count(series, latency, !is_confirmed);
            if is_confirmed {
                self.sent.push(id);
            } else {
                self.has_gaps = true;
                refusing.insert(message.topic.clone());
            }
        }
        result
    }

    /// Sends the rows of other topics, which would wait behind a full batch of refused rows.
    ///
    /// It ends at the row that is the last one now. On a server, a later row could follow a row with its
    /// key that commits behind the cursor.
    async fn overtake(&mut self, mut refusing: HashSet<String>) -> Result<()> {
        let read = "SELECT COALESCE(MAX(id), 0) FROM catena_outbox";
        let rows = self.database.query(read, values![]).await?;
        let last = rows.first().map_or(Ok(0), |row| row.integer(0))?;

        let mut cursor = i64::MIN;
        while cursor < last {
            let (ids, messages) = outbox::after(&self.database, cursor).await?;
            cursor = ids.last().copied().unwrap_or(last);
            let rows = ids.into_iter().zip(messages);
            let (ids, messages): (Vec<_>, Vec<_>) = rows
                .filter(|(id, message)| *id <= last && !refusing.contains(&message.topic))
                .unzip();
            if !messages.is_empty() {
                let _first_is_reported = self.publish(&ids, &messages, &mut refusing).await;
                self.has_gaps = true;
                self.delete_sent().await?;
            }
        }
        Ok(())
    }

    async fn delete_sent(&mut self) -> Result<()> {
        if !self.sent.is_empty() {
            outbox::delete(&self.database, &self.sent).await?;
            (self.sent, self.deleted_at) = (Vec::new(), Instant::now());
        }
        self.has_gaps = false;
        Ok(())
    }
}

#[async_trait]
impl Job for Relay {
    async fn run(&mut self) -> Result<Progress> {
        let (ids, messages) = match self.sent.last() {
            Some(&last) if self.may_keep_sent() => outbox::after(&self.database, last).await?,
            Some(_) | None => {
                self.delete_sent().await?;
                outbox::oldest(&self.database).await?
            }
        };

        let mut refusing = HashSet::new();
        if !messages.is_empty()
            && let Err(error) = self.publish(&ids, &messages, &mut refusing).await
        {
            self.delete_sent().await?;
            let is_of_a_topic = error.is(&QUEUE_UNAVAILABLE) || error.is(&INVALID_MESSAGE);
            if is_of_a_topic && messages.len() == outbox::BATCH_MAX {
                self.overtake(refusing).await?;
            }
            return Err(error);
        }

        if !self.may_keep_sent() || self.deleted_at.elapsed() >= DELETE_INTERVAL {
            self.delete_sent().await?;
        }
        Ok(Progress::of(messages.len(), outbox::BATCH_MAX))
    }

    fn has_later_work(&self) -> bool {
        !self.sent.is_empty()
    }
}
