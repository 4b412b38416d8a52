//! [`Connection`]: sends one request after the other, and receives their responses.
//!
//! A connection has buffers only for bytes that it has not passed on yet. So it needs none while it is
//! idle, and none while it waits for the next part of an upload or of a stream.

use std::{
    fmt,
    future::poll_fn,
    mem::MaybeUninit,
    pin::Pin,
    sync::Weak,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use http::{HeaderValue, Method, Response};
use hyper::body::{Frame, SizeHint};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    runtime::Handle,
    time::{Instant, timeout},
};

use super::{
    pool::IdleConnections,
    request::{self, Upload},
    response::{self, Decoder, Head},
};
use crate::{Attempt, FailureKind, SendFailure, stream::Stream};

/// The size of a read for the head of a response, which usually includes a small body.
const HEAD_READ_BYTES: usize = 8 << 10;

/// The size of a read for a body. A client that stops reading leaves about this much in memory.
const BODY_READ_BYTES: usize = 32 << 10;

/// The rest of a body is read at once if it is shorter than this.
const READ_BYTES_MAX: usize = 64 << 10;

/// Most heads of requests fit into this.
const HEAD_WRITE_BYTES: usize = 512;

/// Parts of a request's body are collected up to this size for one write.
const WRITE_BYTES: usize = 64 << 10;

/// A connection is given up this long before the server closes it, so that no request meets the close.
const KEEP_ALIVE_MARGIN: Duration = Duration::from_secs(1);

/// How long the body of a request is still sent after a complete, successful response.
const LATE_UPLOAD_MAX: Duration = Duration::from_secs(600);

pub(super) struct Connection {
    stream: Stream,
    /// The `Host` of requests that have none.
    host: HeaderValue,
    /// Where it returns after a response.
    home: Weak<IdleConnections>,
    /// From when on it gets no requests, however busy it is.
    retirement: Option<Instant>,
    /// From when on it gets no requests, unless it is used before.
    expiry: Option<Instant>,
    output: Vec<u8>,
    /// The bytes of `output` that were written.
    written: usize,
    upload: Option<Upload>,
    sending: Sending,
    input: BytesMut,
    decoder: Decoder,
    is_persistent: bool,
    /// Whether the status of the response is a success.
    is_accepted: bool,
}

/// How far a request was sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sending {
    NotBegun,
    Begun,
    Complete,
    /// The server has closed the connection. It may have sent a response before, such as a 413.
    Refused,
}

impl Connection {
    pub(super) fn new(
        stream: Stream,
        host: HeaderValue,
        home: Weak<IdleConnections>,
        retirement: Option<Instant>,
    ) -> Box<Self> {
        Box::new(Self {
            stream,
            host,
            home,
            retirement,
            expiry: None,
            output: Vec::new(),
            written: 0,
            upload: None,
            sending: Sending::Complete,
            input: BytesMut::new(),
            decoder: Decoder::Done,
            is_persistent: false,
            is_accepted: false,
        })
    }

    /// Whether an idle connection can take a request: it is not too old, and the server has neither
    /// closed it nor sent anything. This needs no system call, unless the socket has had an event.
    pub(super) fn is_usable(&mut self, now: Instant) -> bool {
        let mut ends = self.retirement.into_iter().chain(self.expiry);
        let cx = &mut Context::from_waker(Waker::noop());
        let stream = Pin::new(&mut self.stream);
        ends.all(|end| now < end)
            && stream
                .poll_read(cx, &mut ReadBuf::new(&mut [0]))
                .is_pending()
    }

    /// Sends a request, and waits for the head of its response. The connection may then be idle for
    /// `idle_limit`, counted from `now`.
    pub(super) fn send(
        mut self: Box<Self>,
        attempt: Attempt<'_>,
        now: Instant,
        idle_limit: Duration,
    ) -> impl Future<Output = Result<Response<Http1Body>, SendFailure>> + use<> {
        let is_head = attempt.head.method == Method::HEAD;
        self.output.reserve(HEAD_WRITE_BYTES);
        self.upload = request::write_head(attempt, &self.host, &mut self.output);
        self.sending = Sending::NotBegun;

        async move {
            let head = poll_fn(|cx| self.poll_head(is_head, cx)).await?;
            self.expiry = match head.keep_alive {
                Some(announced) => {
                    let limit = announced - KEEP_ALIVE_MARGIN.min(announced / 2);
                    Instant::now().checked_add(limit.min(idle_limit))
                }
                None => now.checked_add(idle_limit),
            };
            (self.decoder, self.is_persistent) = (head.decoder, head.is_persistent);
            self.is_accepted = head.response.status().is_success();
            Ok(head.response.map(|()| Http1Body(Some(self))))
        }
    }

    fn poll_head(
        &mut self,
        is_head: bool,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Head, SendFailure>> {
        let failure = |kind| move |reason| SendFailure { kind, reason };
        if let Err(reason) = self.send_more(cx) {
            return Poll::Ready(Err(match self.sending {
                Sending::NotBegun => failure(FailureKind::Refused)(reason),
                _ => failure(FailureKind::Lost)(reason),
            }));
        }

        loop {
            let known = self.input.len();
            let is_open = ready!(self.poll_read::<HEAD_READ_BYTES>(HEAD_READ_BYTES, cx));
            if !is_open.map_err(failure(FailureKind::Lost))? {
                return Poll::Ready(Err(failure(FailureKind::Lost)(CLOSED.to_owned())));
            }
            // A head that arrives in tiny pieces is parsed once for each line, not for each piece.
            if (1..HEAD_READ_BYTES).contains(&known) && !self.input[known..].contains(&b'\n') {
                continue;
            }

            let head = response::parse_head(&mut self.input, is_head);
            if let Some(head) = head.map_err(failure(FailureKind::InvalidResponse))? {
                return Poll::Ready(Ok(head));
            }
        }
    }

    /// Writes as much of the request as is possible without waiting.
    fn send_more(&mut self, cx: &mut Context<'_>) -> Result<(), String> {
        while matches!(self.sending, Sending::NotBegun | Sending::Begun) {
            let is_body_pending = self.fill_output(cx)?;
            match self.poll_write_output(cx) {
                Poll::Pending => break,
                Poll::Ready(Ok(())) if self.upload.is_none() => self.sending = Sending::Complete,
                Poll::Ready(Ok(())) if is_body_pending => break,
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(error)) if self.sending == Sending::NotBegun => {
                    return Err(error.to_string());
                }
                Poll::Ready(Err(_closed)) => (self.sending, self.upload) = (Sending::Refused, None),
            }
        }
        Ok(())
    }

    /// Adds parts of the body to the output. Returns whether the next part has not arrived yet.
    fn fill_output(&mut self, cx: &mut Context<'_>) -> Result<bool, String> {
        while self.output.len() < WRITE_BYTES
            && let Some(upload) = &mut self.upload
        {
            match upload.poll_write(&mut self.output, cx)? {
                Poll::Pending => return Ok(true),
                Poll::Ready(true) => self.upload = None,
                Poll::Ready(false) => {}
            }
        }
        Ok(false)
    }

    fn poll_write_output(&mut self, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        while let rest @ [_, ..] = &self.output[self.written..] {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, rest))? {
                0 => return Poll::Ready(Err(std::io::ErrorKind::WriteZero.into())),
                written => self.written += written,
            }
            self.sending = Sending::Begun;
        }
        self.output = Vec::new();
        self.written = 0;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Adds up to `bytes` to the input. Returns whether the connection is still open.
    ///
    /// The bytes are copied from the stack, so that a small part of a body keeps no large buffer alive.
    /// `SPACE` is at least `bytes`. A function touches each page of its stack, so heads get less space.
    #[inline(never)]
    fn poll_read<const SPACE: usize>(
        &mut self,
        bytes: usize,
        cx: &mut Context<'_>,
    ) -> Poll<Result<bool, String>> {
        self.free_empty_input();
        let mut space = [const { MaybeUninit::uninit() }; SPACE];
        let mut buffer = ReadBuf::uninit(&mut space[..bytes]);
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer));
        self.input.extend_from_slice(buffer.filled());
        Poll::Ready(match read {
            Ok(()) => Ok(!buffer.filled().is_empty()),
            // Many servers end TLS without `close_notify`. A body with a length is still checked.
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(false),
            Err(error) => Err(error.to_string()),
        })
    }

    fn free_empty_input(&mut self) {
        if self.input.is_empty() {
            self.input = BytesMut::new();
        }
    }

    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Frame<Bytes>>, String>> {
        self.send_more(cx)?;
        loop {
            let frame = self.decoder.decode(&mut self.input)?;
            if frame.is_some() || self.decoder == Decoder::Done {
                return Poll::Ready(Ok(frame));
            }

            let bytes = match self.decoder {
                // With room to spare, tokio knows that the socket is empty, and saves a system call.
                Decoder::Length(left) if left < READ_BYTES_MAX as u64 => left as usize + 1,
                _ => BODY_READ_BYTES,
            };
            if !ready!(self.poll_read::<READ_BYTES_MAX>(bytes, cx))? {
                if self.decoder != Decoder::UntilClose {
                    return Poll::Ready(Err(CLOSED.to_owned()));
                }
                self.decoder = Decoder::Done;
            }
        }
    }

    /// Returns the connection to its pool, if both messages are complete.
    fn release(mut self: Box<Self>) {
        // The rest of a short body that the caller has not read.
        while let Ok(Some(_unread)) = self.decoder.decode(&mut self.input) {}
        if self.decoder != Decoder::Done {
            return;
        }

        if self.sending == Sending::Begun
            && self.is_accepted
            && let Ok(runtime) = Handle::try_current()
        {
            // The server has responded first, and may still read the body.
            let upload = poll_fn(move |cx| match (self.send_more(cx), self.sending) {
                (Ok(()), Sending::Begun) => Poll::Pending,
                _ => Poll::Ready(()),
            });
            runtime.spawn(timeout(LATE_UPLOAD_MAX, upload));
        } else if self.sending == Sending::Complete
            && self.is_persistent
            && self.input.is_empty()
            && let Some(home) = self.home.upgrade()
        {
            self.free_empty_input();
            home.add(self);
        }
    }
}

const CLOSED: &str = "connection closed before the response was complete";

/// The body of a response. Its connection is free for the next request when this is dropped.
pub struct Http1Body(Option<Box<Connection>>);

impl Http1Body {
    pub(crate) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, String>>> {
        match &mut self.0 {
            Some(connection) => connection.poll_frame(cx).map(Result::transpose),
            None => Poll::Ready(None),
        }
    }

    pub(crate) fn is_end_stream(&self) -> bool {
        self.decoder() == Decoder::Done
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        match self.decoder() {
            Decoder::Length(left) => SizeHint::with_exact(left),
            Decoder::Done => SizeHint::with_exact(0),
            _ => SizeHint::new(),
        }
    }

    fn decoder(&self) -> Decoder {
        self.0.as_ref().map_or(Decoder::Done, |it| it.decoder)
    }
}

impl fmt::Debug for Http1Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Http1Body").field(&self.decoder()).finish()
    }
}

impl Drop for Http1Body {
    fn drop(&mut self) {
        if let Some(connection) = self.0.take() {
            connection.release();
        }
    }
}
