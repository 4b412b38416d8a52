//! Closes connections that abuse what neither hyper nor h2 limits. Used for clients and peers.
//!
//! - **No request**: hyper and h2 wait for the first bytes of a connection without a timeout.
//! - **Control frame floods**: PING, SETTINGS, PRIORITY and empty DATA frames each cost a reply or
//!   a lookup, and a client may send any number of them. Well-behaved clients send them too: to
//!   measure the bandwidth, grpc-go sends a PING when it receives data. So control frames are
//!   counted only while the client receives nothing except replies to them, and only within
//!   [`CONTROL_WINDOW`].
//!
//! The guard sees all received bytes before h2. So it also detects the protocol, and has the
//! authority of requests replaced; see [`authority`](super::authority).

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use catena_raft::transport::rejoin::PeerCertificate;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep},
};
use tonic::transport::server::Connected;

use super::{
    authority::AuthorityReplacer,
    http2::{
        ActivityFlag,
        frames::{DATA, FrameHeader, FrameParser, FramePart, PING, PREFACE, PRIORITY, SETTINGS},
    },
    limits::ConnectionPermit,
};
use crate::{metrics::RejectReason, server::Server};

/// A client must have sent the HTTP/2 preface, or the start of an HTTP/1 request, within this time.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Number of control frames allowed within [`CONTROL_WINDOW`] while the client receives nothing
/// except replies to them.
const CONTROL_FRAMES_MAX: u32 = 1000;

/// See [`CONTROL_FRAMES_MAX`].
const CONTROL_WINDOW: Duration = Duration::from_secs(10);

/// Size of the longest reply to a control frame, which is the reply to a PING.
const CONTROL_REPLY_BYTES_MAX: u64 = 17;

/// Flag of PING and SETTINGS frames that are replies themselves.
const ACK: u8 = 1;
const END_STREAM: u8 = 1;

/// First byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;

/// A connection that is checked for abuse.
pub(crate) struct FloodGuard<S> {
    stream: S,
    server: Arc<Server>,
    /// The address of the peer, for log messages.
    peer: String,
    /// Timeout of the first request; `None` once the protocol is known.
    handshake_timeout: Option<Pin<Box<Sleep>>>,
    parser: FrameParser,
    authority: AuthorityReplacer,
    /// Bytes that [`FloodGuard::detect_http2`] has received and that are not read yet.
    read_ahead: Vec<u8>,
    control_frames: ControlFrameCounter,
    activity: ActivityFlag,
    /// Only set on the peer port.
    pub(super) certificate: PeerCertificate,
    _permit: ConnectionPermit,
}

impl<S> FloodGuard<S> {
    pub(crate) fn new(
        stream: S,
        server: Arc<Server>,
        peer: String,
        permit: ConnectionPermit,
    ) -> Self {
        Self {
            certificate: PeerCertificate::default(),
            _permit: permit,
            stream,
            server,
            peer,
            handshake_timeout: Some(Box::pin(tokio::time::sleep(HANDSHAKE_TIMEOUT))),
            parser: FrameParser::default(),
            authority: AuthorityReplacer::default(),
            read_ahead: Vec::new(),
            control_frames: ControlFrameCounter::default(),
            activity: ActivityFlag::default(),
        }
    }

    /// A flag that is set whenever the client sends something.
    pub(crate) fn activity(&self) -> ActivityFlag {
        self.activity.clone()
    }

    fn reject(&self, reason: RejectReason, why: &'static str) -> io::Error {
        self.server.metrics.count_rejection(reason);
        tracing::warn!(remote_addr = self.peer, why, "connection closed");
        io::Error::new(io::ErrorKind::ConnectionAborted, why)
    }

    /// Checks received bytes, and replaces the authority of requests in them.
    fn inspect(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        if self.parser.is_empty() && bytes.first().is_some_and(|byte| !byte.is_ascii_uppercase()) {
            let why = match bytes.first() {
                Some(&TLS_HANDSHAKE) => "TLS handshake, not HTTP: this URL uses http://",
                _ => "not HTTP",
            };
            return Err(self.reject(RejectReason::Handshake, why));
        }

        let count = process_frames(&mut self.parser, &mut self.authority, bytes);
        if self.parser.is_protocol_known() {
            self.handshake_timeout = None;
        }
        if count > 0 && self.control_frames.exceeds_limit(count, Instant::now()) {
            let why = "too many control frames";
            return Err(self.reject(RejectReason::ControlFrames, why));
        }
        Ok(())
    }
}

impl<S: AsyncRead + Unpin> FloodGuard<S> {
    /// Whether the client uses HTTP/2. Later reads return the bytes that this has received.
    pub(crate) async fn detect_http2(&mut self) -> io::Result<bool> {
        while !self.parser.is_protocol_known() {
            let mut bytes = [0; PREFACE.len()];
            let mut read = ReadBuf::new(&mut bytes);
            poll_fn(|cx| self.poll_receive(cx, &mut read)).await?;
            if read.filled().is_empty() {
                break;
            }
            self.read_ahead.extend(read.filled());
        }
        Ok(self.parser.is_http2())
    }

    /// Reads from the connection, and checks the received bytes.
    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        if read.is_pending()
            && let Some(handshake_timeout) = &mut self.handshake_timeout
        {
            ready!(handshake_timeout.as_mut().poll(cx));
            let why = "no request received in time";
            return Poll::Ready(Err(self.reject(RejectReason::Handshake, why)));
        }
        ready!(read)?;
        self.activity.set();
        Poll::Ready(self.inspect(&mut buf.filled_mut()[before..]))
    }
}

/// Required by tonic on the peer port.
impl<S> Connected for FloodGuard<S> {
    type ConnectInfo = PeerCertificate;

    fn connect_info(&self) -> PeerCertificate {
        self.certificate.clone()
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FloodGuard<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.read_ahead.is_empty() {
            return self.poll_receive(cx, buf);
        }
        let taken = self.read_ahead.len().min(buf.remaining());
        buf.put_slice(&self.read_ahead[..taken]);
        self.read_ahead.drain(..taken);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FloodGuard<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, data))?;
        self.control_frames.record_written(written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, slices))?;
        self.control_frames.record_written(written);
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

/// Counts control frames, and the bytes that are sent to the client in the same window.
#[derive(Default)]
struct ControlFrameCounter {
    /// Control frames since `window_start`.
    count: u32,
    window_start: Option<Instant>,
    /// Bytes written since `window_start`.
    written: u64,
}

impl ControlFrameCounter {
    fn record_written(&mut self, bytes: usize) {
        self.written = self.written.saturating_add(bytes as u64);
    }

    /// Adds control frames, and returns whether there are too many. The count restarts when the
    /// window is over, or when the client has received more than replies.
    fn exceeds_limit(&mut self, added: u32, now: Instant) -> bool {
        let reply_bytes = CONTROL_REPLY_BYTES_MAX * u64::from(self.count);
        let is_window_over = self
            .window_start
            .is_none_or(|window_start| now.duration_since(window_start) > CONTROL_WINDOW);
        if is_window_over || self.written > reply_bytes {
            (self.count, self.window_start, self.written) = (0, Some(now), 0);
        }
        self.count = self.count.saturating_add(added);
        self.count > CONTROL_FRAMES_MAX
    }
}

/// Replaces the authority of requests in `bytes`. Returns the number of control frames that begin
/// there.
fn process_frames(
    parser: &mut FrameParser,
    authority: &mut AuthorityReplacer,
    mut bytes: &mut [u8],
) -> u32 {
    let mut count = 0;
    while let Some(part) = parser.next(&mut bytes) {
        match part {
            FramePart::Header(header) => {
                count += u32::from(is_control_frame(header));
                authority.begin_frame(header);
            }
            FramePart::Payload(payload) => authority.replace(payload),
        }
    }
    count
}

/// Whether a frame carries no data and no request.
fn is_control_frame(header: FrameHeader) -> bool {
    match header.kind() {
        PING | SETTINGS => header.flags() & ACK == 0,
        PRIORITY => true,
        DATA => header.length() == 0 && header.flags() & END_STREAM == 0,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_frames_are_counted() {
        let frame = |kind: u8, flags: u8, payload: u8| {
            let header = [0, 0, payload, kind, flags, 0, 0, 0, 0];
            [&header[..], &vec![7; payload.into()]].concat()
        };
        let mut stream = [
            PREFACE.to_vec(),
            frame(SETTINGS, 0, 6),
            frame(SETTINGS, ACK, 0),
            frame(DATA, 0, 200),
            frame(DATA, 0, 0),
            frame(DATA, END_STREAM, 0),
            frame(PING, 0, 8),
            frame(PING, ACK, 8),
            frame(PRIORITY, 0, 5),
            frame(8, 0, 4),
        ]
        .concat();

        let (mut parser, mut authority) = Default::default();
        assert_eq!(process_frames(&mut parser, &mut authority, &mut stream), 4);
    }

    #[test]
    fn control_frames_count_only_while_no_data_is_sent() {
        let (mut control_frames, now) = (ControlFrameCounter::default(), Instant::now());
        for _ in 0..10 {
            assert!(!control_frames.exceeds_limit(CONTROL_FRAMES_MAX, now));
            // All possible replies and one more byte.
            control_frames
                .record_written(CONTROL_REPLY_BYTES_MAX as usize * CONTROL_FRAMES_MAX as usize + 1);
        }
        assert!(!control_frames.exceeds_limit(CONTROL_FRAMES_MAX, now));
        control_frames
            .record_written(CONTROL_REPLY_BYTES_MAX as usize * CONTROL_FRAMES_MAX as usize);
        assert!(control_frames.exceeds_limit(1, now));
        let later = now + 2 * CONTROL_WINDOW;
        assert!(!control_frames.exceeds_limit(1, later));
    }
}
