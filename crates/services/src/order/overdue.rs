//! [`OverdueSteps`]: repeats commands that have got no reply, and cancels unpaid orders.

use catena_data::{Bucket, now_ms, values};
use catena_middleware::Result;
use catena_queue::{Job, Progress};

use super::{book::OrderBook, ledgers::Ledgers, saga::Order};

/// The orders that are read at a time.
const PAGE: usize = 500;

/// Also finishes a move of buckets whose process has died.
pub(super) struct OverdueSteps {
    pub(super) book: OrderBook,
    pub(super) ledgers: Ledgers,
}

#[tonic::async_trait]
impl Job for OverdueSteps {
    async fn run(&mut self) -> Result<Progress> {
        let book = &self.book;
        // The failure of one bucket must not delay the orders of the others.
        let mut result = book.shards.finish_moves().await;
        let due = format!("due_ms BETWEEN 1 AND ? ORDER BY due_ms LIMIT {PAGE}");
        let overdue = book.read_available(&due, values![now_ms()]).await?;
        let is_late = |order: &Order| order.is_payment_late(&book.timeouts, now_ms());
        let mut reader = match overdue.iter().any(is_late) {
            true => self.ledgers.reader().await.ok(),
            false => None,
        };

        let mut failed = Vec::new();
        for order in &overdue {
            if failed.contains(&Bucket::of_id(order.id)) {
                continue;
            }

            // In a database that was restored, an order that has ended can look unpaid.
            let expires = match &mut reader {
                Some(reader) if is_late(order) => reader.shows_as_open(order.id).await,
                Some(_) | None => false,
            };
            let change = |order: &mut Order| match expires {
                true => order.expire(now_ms()),
                false => order.on_overdue(&book.timeouts, now_ms()),
            };
            if let Err(error) = book.change_if_unchanged(order, &change).await {
                failed.push(Bucket::of_id(order.id));
                result = Err(error);
            }
        }
        result.map(|()| Progress::of(overdue.len(), PAGE))
    }
}
