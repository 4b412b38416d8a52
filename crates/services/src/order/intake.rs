//! [`Intake`]: stores new orders that arrive together in one commit (group commit).

use catena_data::Bucket;
use catena_middleware::Result;
use catena_telemetry::trace::Span;
use tokio::sync::{mpsc, oneshot};

use super::{book::OrderBook, saga::Order};

/// The most orders in one commit, and the most that wait for the next one.
const BATCH_MAX: usize = 256;

pub(super) struct Intake {
    book: OrderBook,
    /// One for each shard, so that no order waits for another shard than its own.
    senders: Vec<mpsc::Sender<Waiting>>,
}

struct Waiting {
    order: Order,
    request_key: String,
    is_new: oneshot::Sender<bool>,
    /// The span of the request.
    span: Option<Span>,
}

impl Intake {
    /// Also returns the tasks that write the batches.
    pub(super) fn new(book: OrderBook) -> (Self, Vec<impl Future<Output = ()> + Send>) {
        let writers = (0..book.shards.databases().len()).map(|shard| {
            let (sender, receiver) = mpsc::channel(BATCH_MAX);
            (sender, write_batches(book.clone(), shard, receiver))
        });
        let (senders, tasks) = writers.unzip();
        (Self { book, senders }, tasks)
    }

    /// Returns `false` if the user has used the key before.
    pub(super) async fn insert(&self, order: &Order, request_key: &str) -> Result<bool> {
        let (is_new, result) = oneshot::channel();
        let waiting = Waiting {
            order: order.clone(),
            request_key: request_key.to_owned(),
            is_new,
            span: Span::current(),
        };

        let shard = self.book.shards.index_of(Bucket::of_id(order.id));
        if self.senders[shard].send(waiting).await.is_ok()
            && let Ok(is_new) = result.await
        {
            return Ok(is_new);
        }

        // The batch has failed. Retry this order in its own transaction, which waits if the bucket is moving,
        // and returns an error that concerns only this order.
        let mut tx = self.book.shards.begin(Bucket::of_id(order.id)).await?;
        let is_new = self.book.insert(&mut tx, order, request_key).await?;
        tx.commit().await.map(|()| is_new)
    }
}

async fn write_batches(book: OrderBook, shard: usize, mut receiver: mpsc::Receiver<Waiting>) {
    let mut orders = Vec::new();
    while receiver.recv_many(&mut orders, BATCH_MAX).await > 0 {
        orders.retain(|waiting| !waiting.is_new.is_closed());
        if !orders.is_empty() {
            // The shared statements appear in the first trace that is sampled.
            let spans = || orders.iter().filter_map(|waiting| waiting.span.clone());
            let span = spans().find(Span::is_recording).or_else(|| spans().next());
            let write = Span::scope_of(span, write(&book, shard, &orders));
            let results = book.shards.databases()[shard]
                .in_place(write)
                .await
                .unwrap_or_default();
            for (waiting, is_new) in orders.drain(..).zip(results) {
                let _client_has_gone = waiting.is_new.send(is_new);
            }
        }
    }
}

async fn write(book: &OrderBook, shard: usize, orders: &[Waiting]) -> Result<Vec<bool>> {
    let (mut tx, mut results) = (book.shards.databases()[shard].begin().await?, Vec::new());
    for Waiting {
        order,
        request_key,
        span,
        ..
    } in orders
    {
        book.shards.lock(&mut tx, Bucket::of_id(order.id)).await?;
        results.push(Span::scope_of(span.clone(), book.insert(&mut tx, order, request_key)).await?);
    }
    tx.commit().await.map(|()| results)
}
