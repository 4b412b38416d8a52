//! Large responses, which are sent in chunks and count towards a memory limit.
//!
//! A response is encoded completely, and its [memory](crate::read::ResponseMemory) is released chunk
//! by chunk. So chunks are passed to the connection only as fast as the client reads. A response is
//! dropped if its client stops reading, or reads slowly while other reads wait for the memory.

use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::Task;
use hyper::body::{Body, Frame};
use parking_lot::Mutex;
use tonic::Status;

use super::{chunked_message::ChunkedMessage, response::ok_trailers};
use crate::{clients::Client, metrics::RejectReason, read::ResponseReservation, server::Server};

/// Smaller responses do not count towards the limit, since the buffers of a connection may hold as
/// much.
pub(crate) const LARGE_RESPONSE_BYTES_MIN: usize = 256 << 10;

/// Bytes that are passed to the connection at a time.
const CHUNK_BYTES: usize = 64 << 10;

/// A response is dropped if the client reads nothing of it for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// While other reads wait for memory, a client must read its large responses at this rate, in total.
const BYTES_PER_SEC_MIN: u64 = 1 << 20;

/// The time over which the rate is measured.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The part of a response that has not been sent.
struct Unsent {
    chunks: ChunkedMessage,
    reservation: ResponseReservation,
}

/// A response that is sent in chunks.
pub(crate) struct LargeResponse {
    unsent: Arc<Mutex<Option<Unsent>>>,
    client: Arc<Client>,
    has_ended: bool,
    _rate_check: Task,
}

impl LargeResponse {
    pub(crate) fn new(
        server: Arc<Server>,
        client: Arc<Client>,
        chunks: ChunkedMessage,
        reservation: ResponseReservation,
    ) -> Self {
        let unsent = Arc::new(Mutex::new(Some(Unsent {
            chunks,
            reservation,
        })));
        let rate_check = drop_when_slow(server.clone(), client.clone(), unsent.clone());
        Self {
            unsent,
            client,
            has_ended: false,
            _rate_check: server.spawn("large-response", rate_check),
        }
    }

    /// The next chunk, or the trailers after the last one. Fails if the response was dropped.
    fn next_frame(&mut self) -> Result<Frame<Bytes>, Status> {
        let mut unsent = self.unsent.lock();
        let Some(rest) = &mut *unsent else {
            self.has_ended = true;
            return Err(Status::cancelled("response was not read in time"));
        };
        if let Some(chunk) = rest.chunks.next_chunk(CHUNK_BYTES) {
            rest.reservation.shrink_to(rest.chunks.remaining_bytes);
            let sent = &self.client.large_response_bytes;
            sent.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            return Ok(Frame::data(chunk));
        }
        // Releases the reserved memory.
        *unsent = None;
        self.has_ended = true;
        Ok(ok_trailers())
    }
}

/// Drops the rest of a response once its client is too slow.
async fn drop_when_slow(
    server: Arc<Server>,
    client: Arc<Client>,
    unsent: Arc<Mutex<Option<Unsent>>>,
) {
    let remaining_bytes = || {
        unsent
            .lock()
            .as_ref()
            .map(|rest| rest.chunks.remaining_bytes)
    };
    let sent_to_client = || client.large_response_bytes.load(Ordering::Relaxed);
    let mut stalled = Duration::ZERO;

    loop {
        let remaining_before = remaining_bytes();
        let sent_before = sent_to_client();
        server.runtime.clock.sleep(CHECK_INTERVAL).await;

        let Some(is_awaited) = unsent
            .lock()
            .as_ref()
            .map(|rest| rest.reservation.is_awaited())
        else {
            return;
        };
        if remaining_bytes() == remaining_before {
            stalled += CHECK_INTERVAL;
        } else {
            stalled = Duration::ZERO;
        }
        let bytes_per_sec = (sent_to_client() - sent_before) / CHECK_INTERVAL.as_secs();
        if stalled >= STALL_TIMEOUT || (is_awaited && bytes_per_sec < BYTES_PER_SEC_MIN) {
            *unsent.lock() = None;
            server.metrics.count_rejection(RejectReason::ResponseBytes);
            tracing::warn!(
                remote = client.id.address,
                user = client.id.user,
                bytes_per_sec,
                bytes_per_sec_min = BYTES_PER_SEC_MIN,
                "response dropped: the client does not read it"
            );
            return;
        }
    }
}

impl Body for LargeResponse {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let more = !self.has_ended;
        Poll::Ready(more.then(|| self.next_frame()))
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended
    }
}
