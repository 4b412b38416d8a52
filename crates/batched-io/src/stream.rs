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

    /// Waits until the kernel has sent all data, which the peer must have room for. Other systems than
    /// Linux only wait until the kernel has the data. Call it after the last write, because it makes
    /// large writes slow.
    pub fn poll_transmitted(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.0.lock();
        ready!(state.poll_sent(cx))?;
        #[cfg(target_os = "linux")]
        ready!(poll_kernel_buffer_empty(&state.stream, cx))?;
        Poll::Ready(Ok(()))
    }
}

#[cfg(target_os = "linux")]
fn poll_kernel_buffer_empty(stream: &TcpStream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    // With this option, the socket is writable only while it has no unsent byte.
    socket2::SockRef::from(stream).set_tcp_notsent_lowat(1)?;
    loop {
        ready!(stream.poll_write_ready(cx))?;
        // tokio remembers that the socket was writable, so the kernel is asked.
        let checked = stream.try_io(tokio::io::Interest::WRITABLE, || {
            let sockets = &mut [PollFd::new(stream, PollFlags::OUT)];
            match poll(sockets, Some(&Timespec::default()))? {
                0 => Err(io::ErrorKind::WouldBlock.into()),
                _ => Ok(()),
            }
        });
        match checked {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            checked => return Poll::Ready(checked),
        }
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
