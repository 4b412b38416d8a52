//! Stores notifications, and deletes the old ones.

use std::time::Duration;

use catena_data::{Database, Message, Transaction, millis, now_ms, values};
use catena_middleware::Result;
use catena_queue::{Handler, Job, Progress};

use crate::chain::{messages::OrderResult, stored_trace};

/// Follows a commit with notifications.
pub(super) const SIGNAL: &str = "notifications";

/// Stores each result once, with a webhook for each receiver.
pub(super) struct Inbox {
    /// In the order of the settings.
    pub(super) url_hashes: Vec<u32>,
}

#[tonic::async_trait]
impl Handler for Inbox {
    async fn handle(&self, tx: &mut Transaction, message: &Message) -> Result<()> {
        let (
            OrderResult {
                order_id,
                user,
                state,
                reason,
                ..
            },
            now,
        ) = (message.parse()?, now_ms());

        let insert = "INSERT INTO order_notifications (user_name, order_id, state, reason, created_ms) VALUES (?, ?, ?, ?, ?)";
        tx.execute(insert, values![user, order_id, state, reason, now])
            .await?;

        let webhooks = (1_u32..).zip(&self.url_hashes).map(|(receiver, hash)| {
            values![
                receiver,
                *hash,
                &message.id,
                &message.payload[..],
                0,
                now,
                now,
                stored_trace()
            ]
        });

        tx.signal(SIGNAL);
        tx.insert_rows(
            "order_webhooks (receiver, url_hash, event_id, body, failures, created_ms, due_ms, trace)",
            webhooks.collect(),
        )
        .await
    }
}

pub(super) struct Expiry {
    pub(super) database: Database,
    pub(super) retention: Duration,
}

#[tonic::async_trait]
impl Job for Expiry {
    async fn run(&mut self) -> Result<Progress> {
        let mut progress = Progress::Done;
        for table in ["order_notifications", "order_webhooks"] {
            if self
                .database
                .delete_older(
                    table,
                    ("1 = 1", values![]),
                    now_ms() - millis(self.retention),
                )
                .await?
            {
                progress = Progress::More;
            }
        }
        Ok(progress)
    }
}
