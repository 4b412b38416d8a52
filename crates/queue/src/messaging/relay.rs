//! [`Relay`]: sends the outbox of a database to the queue.

use std::sync::Arc;

use async_trait::async_trait;
use catena_data::{Database, outbox};
use catena_middleware::Result;

use super::{Job, Progress};
use crate::Queue;

/// A relay that dies or stalls after publishing causes duplicates, which the barrier recognises. The
/// first copies of a key's messages still arrive in order, because each batch begins with the
/// oldest row.
pub(super) struct Relay {
    pub(super) database: Database,
    pub(super) queue: Arc<dyn Queue>,
    /// Rows that were sent, and not deleted yet. A database that is full or read-only must not make
    /// the relay send them again and again.
    pub(super) sent: Vec<i64>,
}

#[async_trait]
impl Job for Relay {
    async fn run(&mut self) -> Result<Progress> {
        if self.sent.is_empty() {
            let (ids, messages) = outbox::oldest(&self.database).await?;
            if !messages.is_empty() {
                self.queue.publish(&messages).await?;
            }
            self.sent = ids;
        }
        outbox::delete(&self.database, &self.sent).await?;
        Ok(Progress::of(
            std::mem::take(&mut self.sent).len(),
            outbox::BATCH_MAX,
        ))
    }
}
