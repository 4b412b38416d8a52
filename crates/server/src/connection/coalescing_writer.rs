//! Buffers the writes to a connection until it is flushed, so that many responses need one system
//! call.
//!
//! h2 copies small frames into a buffer, which it writes on flush. A DATA frame of 256 bytes or
//! more is not copied, but written at once with the buffered frames before it. So each response
//! with a value would cost a system call, which takes about a hundred times as long as copying 256
//! bytes. If the stream reports that it does not support vectored writes, h2 copies frames of up to
//! 1 KiB. It passes larger frames in a write of their own, which this module merges with the
//! others.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::bdp_ping::BdpPing;

/// Size of the buffer. A write that does not fit is passed on at once, together with the buffered
/// bytes.
const BUFFER_BYTES_MAX: usize = 16 << 10;

/// A connection with buffered writes.
pub(crate) struct CoalescingWriter<S> {
    stream: S,
    buffer: Vec<u8>,
    bdp_ping: BdpPing,
}

impl<S> CoalescingWriter<S> {
    pub(crate) fn new(stream: S) -> Self {
        Self {
            stream,
            buffer: Vec::new(),
            bdp_ping: BdpPing::default(),
        }
    }
}

impl<S: AsyncWrite + Unpin> CoalescingWriter<S> {
    /// Writes the buffered bytes followed by `data`. Returns how many bytes of `data` were written.
    fn poll_write_with_buffer(
        &mut self,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        loop {
            let slices = [io::IoSlice::new(&self.buffer), io::IoSlice::new(data)];
            let stream = Pin::new(&mut self.stream);
            let written = ready!(stream.poll_write_vectored(cx, &slices))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            let from_buffer = written.min(self.buffer.len());
            self.buffer.drain(..from_buffer);
            if self.buffer.is_empty() {
                return Poll::Ready(Ok(written - from_buffer));
            }
        }
    }

    fn poll_buffer_or_write(
        &mut self,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.buffer.len() + data.len() <= BUFFER_BYTES_MAX {
            self.buffer.extend_from_slice(data);
            return Poll::Ready(Ok(data.len()));
        }
        match ready!(self.poll_write_with_buffer(cx, data))? {
            // Only buffered bytes were written.
            0 => Pin::new(&mut self.stream).poll_write(cx, data),
            written => Poll::Ready(Ok(written)),
        }
    }

    fn poll_flush_buffer(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.buffer.is_empty() {
            ready!(self.poll_write_with_buffer(cx, &[]))?;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CoalescingWriter<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Some(held) = self.bdp_ping.hold_reply(data) {
            return Poll::Ready(Ok(held));
        }
        let written = ready!(self.poll_buffer_or_write(cx, data))?;
        self.bdp_ping.record_written(written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(reply) = self.bdp_ping.flush() {
            self.buffer.extend_from_slice(reply);
        }
        ready!(self.poll_flush_buffer(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_flush_buffer(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        false
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CoalescingWriter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Accepts a limited number of bytes per write, and counts the writes.
    struct LimitedWriter {
        received: Vec<u8>,
        write_limit: usize,
        writes: usize,
    }

    impl AsyncWrite for LimitedWriter {
        fn poll_write(
            self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            data: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.poll_write_vectored(cx, &[io::IoSlice::new(data)])
        }

        fn poll_write_vectored(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            slices: &[io::IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let bytes = slices.iter().flat_map(|slice| slice.iter());
            let bytes: Vec<u8> = bytes.take(self.write_limit).copied().collect();
            self.received.extend(&bytes);
            self.writes += 1;
            Poll::Ready(Ok(bytes.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn written_bytes_arrive_complete_and_in_order() {
        for write_limit in [1, 7, 1000, BUFFER_BYTES_MAX, usize::MAX] {
            let mut writer = CoalescingWriter::new(LimitedWriter {
                received: Vec::new(),
                write_limit,
                writes: 0,
            });

            let mut expected = Vec::new();
            for (number, length) in [1, 9000, 300, BUFFER_BYTES_MAX, 3, 40_000]
                .iter()
                .enumerate()
            {
                let data = vec![number as u8; *length];
                writer.write_all(&data).await.unwrap();
                expected.extend(data);
                if number == 2 {
                    writer.flush().await.unwrap();
                    assert_eq!(writer.stream.received, expected);
                }
            }

            writer.shutdown().await.unwrap();
            assert!(
                writer.stream.received == expected,
                "{write_limit} bytes per write"
            );
        }
    }

    #[tokio::test]
    async fn small_writes_are_merged_with_the_next_large_one() {
        let limited = LimitedWriter {
            received: Vec::new(),
            write_limit: usize::MAX,
            writes: 0,
        };
        let mut writer = CoalescingWriter::new(limited);
        for _ in 0..10 {
            writer.write_all(&[1; 100]).await.unwrap();
        }
        assert_eq!(writer.stream.writes, 0);

        writer.flush().await.unwrap();
        assert_eq!(writer.stream.writes, 1);
        writer.write_all(&[1; 9]).await.unwrap();
        writer.write_all(&[2; BUFFER_BYTES_MAX]).await.unwrap();
        assert_eq!(writer.stream.writes, 2);
    }

    #[tokio::test]
    async fn reads_are_passed_through() {
        let mut writer = CoalescingWriter::new(tokio::io::join(&b"abc"[..], tokio::io::sink()));
        let mut read = String::new();
        writer.read_to_string(&mut read).await.unwrap();
        assert_eq!(read, "abc");
    }
}
