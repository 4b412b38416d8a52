//! Finds out whether a server has accepted the client's certificate, before a request is sent.
//!
//! In TLS 1.3 the client's handshake ends before the server has checked the certificate. A request
//! that is sent at once fails with a lost connection, so its outcome is unknown, and the cause is
//! lost too. Like gRPC for Go, the client therefore waits for the first frame of the server.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use catena_tls::Stream;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader, ReadBuf},
    time::timeout,
};

/// The first bytes that a client of HTTP/2 sends (RFC 9113, section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A stream on which the preface was sent already. It drops the preface that hyper writes.
pub(super) struct Prefaced {
    stream: BufReader<Box<dyn Stream>>,
    bytes_to_drop: usize,
}

/// Sends the preface, and fails if the server ends the connection in place of an answer. A server
/// may wait for more than the preface, so silence for `patience` is not an error.
pub(super) async fn exchange(stream: Box<dyn Stream>, patience: Duration) -> io::Result<Prefaced> {
    // Later reads are larger than this buffer, and bypass it.
    let mut stream = BufReader::with_capacity(1, stream);
    let sent = stream.write_all(PREFACE).await.and(stream.flush().await);
    // Even if the write has failed: an alert of the server names the cause.
    match timeout(patience, stream.fill_buf()).await {
        Ok(Ok([_, ..])) | Err(_) => sent?,
        Ok(Ok([])) => return Err(io::ErrorKind::UnexpectedEof.into()),
        Ok(Err(error)) => return Err(error),
    }
    Ok(Prefaced {
        stream,
        bytes_to_drop: PREFACE.len(),
    })
}

impl AsyncRead for Prefaced {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Prefaced {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.bytes_to_drop == 0 {
            return Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        }
        let offered = bufs.iter().map(|buf| buf.len()).sum();
        let dropped = self.bytes_to_drop.min(offered);
        self.bytes_to_drop -= dropped;
        Poll::Ready(Ok(dropped))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, duplex};

    use super::*;

    #[tokio::test]
    async fn no_byte_is_lost_or_repeated_even_if_the_server_is_silent() {
        for greeting in ["settings", ""] {
            let (client, mut server) = duplex(1024);
            server.write_all(greeting.as_bytes()).await.unwrap();
            let mut client = exchange(Box::new(client), Duration::ZERO).await.unwrap();
            let written = [PREFACE, b"request"].concat();
            client.write_all(&written).await.unwrap();
            client.shutdown().await.unwrap();
            server.shutdown().await.unwrap();
            let (mut received, mut answer) = (Vec::new(), String::new());
            server.read_to_end(&mut received).await.unwrap();
            client.read_to_string(&mut answer).await.unwrap();
            assert_eq!((received, answer.as_str()), (written, greeting));
        }
    }

    #[tokio::test]
    async fn closed_connection_is_an_error() {
        let (client, _) = duplex(1024);
        assert!(exchange(Box::new(client), Duration::ZERO).await.is_err());
    }
}
