//! Reads and writes the frames of one side of a link.

use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::BytesMut;
use catena_runtime::{BoxFuture, Clock};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::frame::Frame;
use crate::transport::KEEPALIVE;

/// The input buffer grows if it has less room than this.
const READ_BYTES_MIN: usize = 4 << 10;

/// The size of a new input buffer. No further frame is added to this much unwritten output.
const BUFFER_BYTES: usize = 64 << 10;

/// The most memory that is allocated for bytes that have not arrived, unless as many have arrived. An
/// empty buffer of this size is freed.
const LARGE_BYTES: usize = 1 << 20;

/// Intervals of [`KEEPALIVE`] without a received byte, after which the connection counts as dead.
const SILENT_INTERVALS_MAX: u32 = 2;

/// The caller or the callee.
pub(super) trait Side: Send {
    /// Handles a frame of the peer. An error ends the link.
    fn receive(&mut self, frame: Frame) -> io::Result<()>;

    /// The next frame for the peer. `None` ends the link.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<Option<Frame>>;
}

/// Runs a side of a link until the link ends.
pub(super) async fn run(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    clock: Arc<dyn Clock>,
    side: &mut dyn Side,
) -> io::Result<()> {
    let mut socket = Socket {
        stream,
        input: BytesMut::new(),
        output: BytesMut::new(),
        needs_flush: false,
        silent_intervals: 0,
        interval: clock.sleep(KEEPALIVE),
        clock,
    };
    poll_fn(|cx| socket.poll(cx, side)).await
}

struct Socket<S> {
    stream: S,
    input: BytesMut,
    output: BytesMut,
    needs_flush: bool,
    /// The intervals that have ended since the last received byte.
    silent_intervals: u32,
    interval: BoxFuture<'static, ()>,
    clock: Arc<dyn Clock>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Socket<S> {
    /// Reads and writes take turns. A side reads even while its peer does not, so the two never wait for
    /// each other.
    fn poll(&mut self, cx: &mut Context<'_>, side: &mut dyn Side) -> Poll<io::Result<()>> {
        while self.interval.as_mut().poll(cx).is_ready() {
            self.keep_alive()?;
        }

        loop {
            let has_read = self.poll_read(cx, side)?.is_ready();
            while self.output.len() < BUFFER_BYTES
                && let Poll::Ready(frame) = side.poll_send(cx)
            {
                let Some(frame) = frame else {
                    return Poll::Ready(Ok(()));
                };
                frame.encode(&mut self.output);
            }

            let was_full = self.output.len() >= BUFFER_BYTES;
            let has_written = self.poll_write(cx)?.is_ready();
            if !(has_read || (was_full && has_written)) {
                return Poll::Pending;
            }
        }
    }

    fn keep_alive(&mut self) -> io::Result<()> {
        if self.silent_intervals >= SILENT_INTERVALS_MAX {
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.silent_intervals += 1;
        self.interval = self.clock.sleep(KEEPALIVE);
        if self.output.is_empty() {
            Frame::Ping.encode(&mut self.output);
        }
        Ok(())
    }

    /// Reads once, and passes on the frames that are complete.
    fn poll_read(&mut self, cx: &mut Context<'_>, side: &mut dyn Side) -> Poll<io::Result<()>> {
        if self.input.capacity() - self.input.len() < READ_BYTES_MIN {
            let trusted = self.input.len().max(LARGE_BYTES);
            let missing = Frame::missing_bytes(&self.input)?;
            self.input.reserve(missing.clamp(BUFFER_BYTES, trusted));
        }
        if ready!(pin!(self.stream.read_buf(&mut self.input)).poll(cx))? == 0 {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        self.silent_intervals = 0;

        let is_large = self.input.len() >= LARGE_BYTES;
        while let Some(frame) = Frame::decode(&mut self.input)? {
            side.receive(frame)?;
        }
        if is_large && self.input.len() < BUFFER_BYTES {
            self.input = BytesMut::from(&self.input[..]);
        }
        Poll::Ready(Ok(()))
    }

    /// Writes all output.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            if ready!(pin!(self.stream.write_buf(&mut self.output)).poll(cx))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.needs_flush = true;
        }

        if self.needs_flush {
            ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
            self.needs_flush = false;
            if self.output.try_reclaim(LARGE_BYTES) {
                self.output = BytesMut::new();
            }
        }
        Poll::Ready(Ok(()))
    }
}
