//! Large responses, which are sent in chunks and count towards a memory limit.
//!
//! A response is encoded completely, and stays in memory until the client has read it. The memory
//! of all large responses is limited; beyond the limit, reads are rejected. It is released when the
//! last chunk has been passed to the connection, so chunks are passed only as fast as the client
//! reads. If a client stops reading for [`STALL_TIMEOUT`], its response is dropped.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use catena_api::errors;
use catena_runtime::Task;
use hyper::body::{Body, Frame};
use parking_lot::Mutex;
use tonic::Status;

use super::{
    chunked_message::{ChunkedMessage, EncodeChunks},
    memory_budget::Reservation,
    response::ok_trailers,
};
use crate::{metrics::RejectReason, server::Server};

/// Smaller responses do not count towards the limit, since the buffers of a connection may hold as
/// much.
pub(crate) const LARGE_RESPONSE_BYTES_MIN: usize = 256 << 10;

/// Bytes that are passed to the connection at a time.
const CHUNK_BYTES: usize = 64 << 10;

/// A response is dropped if the client reads nothing of it for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The part of a response that has not been sent.
struct Unsent {
    chunks: ChunkedMessage,
    _reservation: Reservation,
}

/// A response that is sent in chunks.
pub(crate) struct LargeResponse {
    unsent: Arc<Mutex<Option<Unsent>>>,
    /// Number of chunks passed to the connection.
    chunks_read: Arc<AtomicU64>,
    has_ended: bool,
    _stall_check: Task,
}

impl LargeResponse {
    /// Encodes `message`. Fails if the large responses would use too much memory.
    pub(crate) fn try_new(
        server: &Arc<Server>,
        message: impl EncodeChunks,
    ) -> Result<Self, Status> {
        let bytes = message.encoded_len();
        let mut reservation = server.response_memory.reserve();
        if !reservation.try_resize(bytes) {
            server.metrics.count_rejection(RejectReason::ResponseBytes);
            tracing::warn!(
                bytes,
                "response rejected: unread responses use too much memory"
            );
            return Err(errors::TOO_MANY_REQUESTS.into());
        }

        let chunks = ChunkedMessage::encode(message)?;
        let rest = Unsent {
            chunks,
            _reservation: reservation,
        };
        Ok(Self::new(server.clone(), rest))
    }

    fn new(server: Arc<Server>, rest: Unsent) -> Self {
        let unsent = Arc::new(Mutex::new(Some(rest)));
        let chunks_read = Arc::new(AtomicU64::new(0));
        let tasks = server.runtime.tasks.clone();
        let stall_check = drop_when_stalled(server, unsent.clone(), chunks_read.clone());
        Self {
            unsent,
            chunks_read,
            has_ended: false,
            _stall_check: tasks.spawn("large-response", Box::pin(stall_check)),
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
            return Ok(Frame::data(chunk));
        }
        // Releases the reserved memory.
        *unsent = None;
        self.has_ended = true;
        Ok(ok_trailers())
    }
}

/// Drops the rest of a response once the client has read nothing of it for [`STALL_TIMEOUT`].
async fn drop_when_stalled(
    server: Arc<Server>,
    unsent: Arc<Mutex<Option<Unsent>>>,
    chunks_read: Arc<AtomicU64>,
) {
    let mut before = 0;
    loop {
        server.runtime.clock.sleep(STALL_TIMEOUT).await;
        let now = chunks_read.load(Ordering::Relaxed);
        if now == before {
            break;
        }
        before = now;
    }
    *unsent.lock() = None;
    server.metrics.count_rejection(RejectReason::ResponseBytes);
    tracing::warn!("response dropped: the client does not read it");
}

impl Body for LargeResponse {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.chunks_read.fetch_add(1, Ordering::Relaxed);
        let more = !self.has_ended;
        Poll::Ready(more.then(|| self.next_frame()))
    }

    fn is_end_stream(&self) -> bool {
        self.has_ended
    }
}
