//! [`Relay`]: sends the outbox of a database to the queue.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use catena_data::{Database, Message, QUEUE, outbox};
use catena_middleware::Result;
use catena_telemetry::trace::{Kind, Tracer};
use tokio::time::Instant;

use super::{Job, Progress};
use crate::Queue;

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
    deleted_at: Instant,
}

impl Relay {
    pub(super) fn new(database: Database, queue: Arc<dyn Queue>, tracer: Tracer) -> Self {
        Self {
            database,
            queue,
            tracer,
            sent: Vec::new(),
            deleted_at: Instant::now(),
        }
    }

    /// Whether the sent rows may stay, while later ones are sent.
    fn may_keep_sent(&self) -> bool {
        self.database.has_single_writer() && self.sent.len() < outbox::BATCH_MAX
    }

    async fn publish(&self, messages: &[Message]) -> Result<()> {
        let started = Instant::now();
        let result = self.queue.publish(messages).await;
        let latency = Some(started.elapsed());
        for message in messages {
            self.tracer.count(
                (Kind::Publish, QUEUE, &message.topic),
                latency,
                result.is_err(),
            );
        }
        result
    }

    async fn delete_sent(&mut self) -> Result<()> {
        if !self.sent.is_empty() {
            outbox::delete(&self.database, &self.sent).await?;
            (self.sent, self.deleted_at) = (Vec::new(), Instant::now());
        }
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
        if !messages.is_empty() {
            self.publish(&messages).await?;
        }
        self.sent.extend(ids);
        if !self.may_keep_sent() || self.deleted_at.elapsed() >= DELETE_INTERVAL {
            self.delete_sent().await?;
        }
        Ok(Progress::of(messages.len(), outbox::BATCH_MAX))
    }
}
