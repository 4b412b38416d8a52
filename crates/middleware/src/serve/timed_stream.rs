//! [`TimedStream`]: the time limit for the headers of requests. A connection has these phases:
//!
//! ```text
//!   connected ──► reading head ──► responding ──► idle ──first byte──► reading head …
//! ```
//!
//! - **Reading head**: the client has [`ConnectionLimits::head`] to send the headers. After that,
//!   HTTP/1.1 clients get a 408.
//! - **Responding**: no limit here; the deadline and the limits of the request body apply. An
//!   upgraded connection, such as a WebSocket, stays in this phase. A
//!   [`CloseSignal`](super::CloseSignal) can close it.
//! - **Idle**: the connection is closed gracefully after [`ConnectionLimits::idle`].
//!   [`Activity`] measures this time.
//!
//! HTTP/2 clients also send control frames between requests, so on HTTP/2 only the idle limit
//! applies.
//!
//! The stream also decides how the connection ends: in stages, so that the client gets the last response
//! ([`Linger`]), and with a reset if the response to an HTTP/1.0 client is cut off.

use std::{
    future::{Future, poll_fn},
    io,
    mem::MaybeUninit,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep, sleep_until},
};
use tokio_rustls::server::TlsStream;
use tokio_util::{either::Either, sync::DropGuard};

use super::{
    ConnectionLimits, activity::Activity, early_response::early_response, linger::Linger,
    write_timeout::WriteTimeout,
};
use crate::error::reasons;

/// The start of an HTTP/2 connection.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0";

/// The most bytes that are read before hyper has the connection.
const FIRST_READ_BYTES: usize = 4 << 10;

/// The most bytes that hyper gets in one read of HTTP/1. hyper doubles its buffer whenever a read fills it,
/// and keeps the buffer while an upload stalls. With this limit, the buffer stays at 16 KiB.
const HTTP1_READ_BYTES_MAX: u64 = (16 << 10) - 1;

/// A connection without or with TLS. The state of TLS is boxed, so that other connections need no
/// memory for it.
pub(super) type Stream = Either<WriteTimeout, Box<TlsStream<WriteTimeout>>>;

pub(super) struct TimedStream {
    stream: Stream,
    activity: Arc<Activity>,
    limits: ConnectionLimits,
    preface: Preface,
    /// Received bytes that the next read returns.
    unread: Bytes,
    /// The time limit for the headers of the latest request. After the first request, the timer is
    /// created only if the headers do not arrive at once.
    head_timer: Option<Pin<Box<Sleep>>>,
    /// Whether this side has ended the connection in order.
    is_shut_down: bool,
    /// Whether the shutdown had to wait for the client to read.
    is_client_slow: bool,
    linger: Option<Linger>,
    /// Reports the end of the connection when the stream is dropped. After an upgrade, that happens
    /// later than the end of hyper's connection.
    _closed: DropGuard,
}

/// The part of [`HTTP2_PREFACE`] that the client has not sent yet. `None` if the connection does not
/// begin with the preface, so it is HTTP/1.
struct Preface(Option<&'static [u8]>);

impl Preface {
    fn received(&mut self, bytes: &[u8]) {
        if let Some(missing) = self.0 {
            let length = missing.len().min(bytes.len());
            let matches = bytes[..length] == missing[..length];
            self.0 = matches.then_some(&missing[length..]);
        }
    }

    fn is_http1(&self) -> bool {
        self.0.is_none()
    }

    fn is_http2(&self) -> bool {
        self.0.is_some_and(<[u8]>::is_empty)
    }
}

impl TimedStream {
    /// `head_deadline` is the time limit for the first request's headers.
    pub(super) fn new(
        stream: Stream,
        activity: Arc<Activity>,
        limits: ConnectionLimits,
        head_deadline: Instant,
        closed: DropGuard,
    ) -> Self {
        Self {
            stream,
            activity,
            limits,
            preface: Preface(Some(HTTP2_PREFACE)),
            unread: Bytes::new(),
            head_timer: Some(Box::pin(sleep_until(head_deadline))),
            is_shut_down: false,
            is_client_slow: false,
            linger: None,
            _closed: closed,
        }
    }

    pub(super) fn is_http2(&self) -> bool {
        self.preface.is_http2()
    }

    /// Takes back what hyper has read and not used. It begins with the head of a request.
    pub(super) fn put_back(&mut self, bytes: &[u8]) {
        let mut unread = [bytes, &self.unread].concat();
        // Some clients send an empty line after a body (RFC 9112, section 2.2).
        let blank = unread.iter().take_while(|it| b"\r\n".contains(it)).count();
        unread.drain(..blank);
        self.activity.set_reading_head(!unread.is_empty());
        (self.unread, self.head_timer) = (unread.into(), None);
    }

    /// Waits without a buffer until there are unread bytes, and the protocol is known. Returns `false` if
    /// the client has closed the connection.
    pub(super) async fn wait_for_bytes(&mut self) -> io::Result<bool> {
        poll_fn(|cx| {
            while self.unread.is_empty() || !(self.preface.is_http1() || self.preface.is_http2()) {
                let mut bytes = [MaybeUninit::uninit(); FIRST_READ_BYTES];
                let mut buffer = ReadBuf::uninit(&mut bytes);
                ready!(self.poll_receive(cx, &mut buffer))?;
                if buffer.filled().is_empty() {
                    return Poll::Ready(Ok(false));
                }
                self.unread = [&self.unread, buffer.filled()].concat().into();
            }
            Poll::Ready(Ok(true))
        })
        .await
    }

    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        self.check_open()?;
        let limit = if self.preface.is_http1() {
            HTTP1_READ_BYTES_MAX
        } else {
            u64::MAX
        };
        if let Poll::Ready(read) = Pin::new(&mut (&mut self.stream).take(limit)).poll_read(cx, buf)
        {
            self.received(&buf.filled()[before..]);
            return Poll::Ready(read);
        }
        if !self.activity.is_reading_head() {
            self.activity.register_reader(cx);
            // The signal may have arrived before the waker was registered.
            self.check_open()?;
            return Poll::Pending;
        }

        let limit = self.limits.head;
        let timer = self
            .head_timer
            .get_or_insert_with(|| Box::pin(sleep(limit)));
        ready!(timer.as_mut().poll(cx));

        // The connection is closed in any case, even if this write fails.
        let response = early_response(&reasons::REQUEST_TIMEOUT);
        let _written = Pin::new(&mut self.stream).poll_write(cx, response.as_bytes());
        self.is_shut_down = true;
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }

    /// Processes received bytes.
    fn received(&mut self, bytes: &[u8]) {
        self.preface.received(bytes);
        if self.preface.is_http2() {
            self.activity.set_reading_head(false);
        } else if !self.activity.is_responding() && !self.activity.is_reading_head() {
            // These are the first bytes of the next request.
            self.activity.set_reading_head(true);
            self.head_timer = None;
        }
    }

    /// Fails if the upgraded connection must be closed.
    fn check_open(&self) -> io::Result<()> {
        match self.activity.must_close() {
            true => Err(io::ErrorKind::ConnectionAborted.into()),
            false => Ok(()),
        }
    }
}

impl Drop for TimedStream {
    fn drop(&mut self) {
        // In HTTP/1.0, the end of the connection is the end of the body. Only a reset tells the client
        // that the body is incomplete.
        if self.activity.is_http10() && !self.is_shut_down {
            let socket = match &self.stream {
                Either::Left(plain) => plain.get_ref(),
                Either::Right(tls) => tls.get_ref().0.get_ref(),
            };
            let _closed_anyway =
                socket.with_socket(|it| SockRef::from(it).set_linger(Some(Duration::ZERO)));
        }
    }
}

impl AsyncRead for TimedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            return self.poll_receive(cx, buf);
        }
        let length = self.unread.len().min(buf.remaining());
        buf.put_slice(&self.unread.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TimedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_open()?;
        self.activity.set_writing(true);
        Pin::new(&mut self.stream).poll_write(cx, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.activity.set_writing(flushed.is_pending());
        if flushed.is_ready() {
            self.activity.note_flush(cx);
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        this.activity.set_writing(true);
        if !this.is_shut_down {
            let shut_down = Pin::new(&mut this.stream).poll_shutdown(cx);
            this.is_client_slow |= shut_down.is_pending();
            ready!(shut_down)?;
            this.is_shut_down = true;
            // The owner of an upgraded connection still reads from it.
            let is_upgraded = this.preface.is_http1() && this.activity.is_responding();
            this.linger = (!is_upgraded).then(|| Linger::start(this.is_client_slow));
        }

        if let Some(linger) = &mut this.linger {
            ready!(linger.poll(&mut this.stream, cx));
        }
        Poll::Ready(Ok(()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_open()?;
        self.activity.set_writing(true);
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http2_is_detected_by_its_preface_even_if_it_arrives_in_pieces() {
        for (pieces, expected) in [
            (&["PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"][..], true),
            (&["P", "RI * HTTP", "/2.0\r\n", "\r\nSM"], true),
            (&["P", "OST / HTTP/1.1\r\n"], false),
            (&["GET / HTTP/1.1\r\n", "PRI * HTTP/2.0\r\n"], false),
            (&["PRI"], false),
        ] {
            let mut preface = Preface(Some(HTTP2_PREFACE));
            for piece in pieces {
                preface.received(piece.as_bytes());
            }
            assert_eq!(preface.is_http2(), expected, "{pieces:?}");
        }
    }
}
