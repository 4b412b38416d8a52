//! [`BatchedStream`].

use std::{
    io::{self, IoSlice},
    mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use crate::{
    batch,
    socket::{Phase, Socket},
};

/// The most unsent bytes of a stream. Larger writes are sent at once, which saves their copy.
pub(crate) const UNSENT_BYTES_MAX: usize = 8 << 10;

/// A TCP stream whose small writes are sent with the batch of the thread.
///
/// Its buffer behaves like that of the kernel: the data is sent without a flush, also after the stream
/// is dropped, and a failure is reported by a later write.
#[derive(Debug)]
pub struct BatchedStream(Arc<Socket>);

impl BatchedStream {
    /// Wraps a connected socket.
    pub fn new(stream: TcpStream) -> Self {
        Self(Socket::new(stream))
    }

    /// Calls a function with the socket, for example to set its options.
    pub fn with_socket<T>(&self, call: impl FnOnce(&TcpStream) -> T) -> T {
        call(&self.0.0.lock().stream)
    }
}

impl AsyncRead for BatchedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.0.lock().stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for BatchedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(data)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let bytes: usize = slices.iter().map(|slice| slice.len()).sum();
        let mut state = self.0.0.lock();
        let can_wait = state.unsent.len() + bytes <= UNSENT_BYTES_MAX
            && state.phase != Phase::Blocked
            && state.error.is_none()
            && batch::exists();
        if !can_wait {
            ready!(state.poll_sent(cx))?;
            let stream = Pin::new(&mut state.stream);
            return match slices {
                // `send` is cheaper than `writev`.
                [data] => stream.poll_write(cx, data),
                _ => stream.poll_write_vectored(cx, slices),
            };
        }
        state.unsent.reserve(bytes);
        for slice in slices {
            state.unsent.extend_from_slice(slice);
        }
        if mem::replace(&mut state.phase, Phase::Batched) == Phase::Idle {
            drop(state);
            batch::add(self.0.clone());
        }
        Poll::Ready(Ok(bytes))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.0.lock();
        ready!(state.poll_sent(cx))?;
        Pin::new(&mut state.stream).poll_shutdown(cx)
    }
}

impl Drop for BatchedStream {
    fn drop(&mut self) {
        // The process may end before the batch is sent.
        self.0.0.lock().try_send();
    }
}
