//! Delivers the messages of a room to a client.

use std::{future::pending, sync::Arc};

use catena_api::example::Message;
use catena_middleware::error::{Error, Result};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};

use super::{
    SLOW_CONSUMER, SlowReaderPolicy,
    reader::Reader,
    room_store::STORE_TIMEOUT,
    session::{Outgoing, Session, unavailable},
};

type Permit<'a> = mpsc::Permit<'a, Outgoing>;

impl Session {
    /// Delivers messages after the client has joined a room, until the client has finished and has
    /// got everything that was sent before.
    pub(super) async fn deliver(&self, reader: oneshot::Receiver<Reader>) -> Result<()> {
        let Ok(mut reader) = reader.await else {
            // `receive` has returned, so the session is ending.
            return pending().await;
        };

        loop {
            let permit = self.reserve(&mut reader).await?;
            let Some(message) = self.next_message(&mut reader).await? else {
                return Ok(());
            };
            *self.delivered_seq.lock() = Some(reader.seq());
            if message.frame.is_none() {
                self.service.metrics.sent.inc();
            }
            permit.send(Ok(message));
        }
    }

    /// Waits until the outbox has a free slot. Applies the policy for slow readers in the
    /// meantime.
    async fn reserve(&self, reader: &mut Reader) -> Result<Permit<'_>> {
        let policy = self.service.slow_readers;
        loop {
            tokio::select! {
                biased;
                // The receiver is dropped together with this task.
                Ok(permit) = self.outbox.reserve() => return Ok(permit),
                () = reader.wait_until_slow(), if policy != SlowReaderPolicy::Throttle => {}
                else => return pending().await,
            }
            if policy == SlowReaderPolicy::Disconnect {
                return Err(Error::of(&SLOW_CONSUMER));
            }
            let skipped = reader.skip_to_latest();
            self.service.metrics.dropped.inc_by(skipped);
        }
    }

    /// The next message of the room. `None` if the client has finished and has got everything.
    async fn next_message(&self, reader: &mut Reader) -> Result<Option<Arc<Message>>> {
        if self.end_seq.get().is_none() {
            tokio::select! {
                biased;
                message = reader.next(u64::MAX) => return message.map_err(unavailable),
                _end_seq = self.end_seq.wait() => {}
            }
        }
        let until = self.end_seq.get().copied().unwrap_or_default();
        // The last messages may not arrive, for example while the store is unavailable.
        let message = timeout(STORE_TIMEOUT, reader.next(until)).await;
        message
            .unwrap_or(Err(catena_client::Error::Deadline))
            .map_err(unavailable)
    }
}
