//! Lets an HTTP/1 connection do without hyper, and so without its buffers, while an upload stalls.
//!
//! hyper cannot take a connection back in the middle of a request. So the handler's future and the body
//! that it reads are kept here. When the upload continues, hyper gets a head that announces the rest of the
//! body, and answers that request with the kept future:
//!
//! ```text
//!   PUT /a, content-length: 900 │ 500 bytes │ stall │ PUT /, content-length: 400 │ 400 bytes
//!                                                     └───── made up here ──────┘
//! ```

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use futures_util::{
    StreamExt,
    future::{BoxFuture, Either},
    stream::Peekable,
};
use http::{Method, Request, header};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyStream;
use hyper::{body::Incoming, service::Service};
use parking_lot::Mutex;

use crate::future::boxed;

/// A body of this size usually arrives with its head.
const SMALL_BODY_BYTES_MAX: u64 = 8 << 10;

/// The upload of a connection, until its response begins. `T` is the result of the handler.
pub(super) struct CurrentUpload<'a, T>(Mutex<Option<Upload<'a, T>>>);

struct Upload<'a, T> {
    response: BoxFuture<'a, T>,
    /// The lines of the head that tell hyper how to answer.
    head: Vec<u8>,
    length: u64,
    /// Gone if the handler has dropped the body.
    source: Weak<Mutex<Source>>,
}

/// The body of an upload, for its handler. It is an extension of the request, until [`UploadBody::read_from`].
#[derive(Clone, Default)]
pub(super) struct UploadBody(Arc<Mutex<Source>>);

#[derive(Default)]
struct Source {
    frames: Option<Peekable<BodyStream<Incoming>>>,
    /// The bytes that the handler has not read.
    unread: u64,
    /// The task that waits for the next frame.
    reader: Option<Waker>,
    /// Whether hyper has given up the connection. `frames` would then report an error.
    is_paused: bool,
}

impl<'a, T> CurrentUpload<'a, T> {
    pub(super) fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// Passes a request from hyper to its handler.
    pub(super) fn call<S>(
        &self,
        handler: &S,
        mut request: Request<Incoming>,
    ) -> impl Future<Output = T> + use<'_, 'a, S, T>
    where
        S: Service<Request<Incoming>, Future: Future<Output = T> + Send + 'a>,
    {
        let mut current = self.0.lock();
        if let Some(upload) = &*current {
            // hyper reads no request of the client before it has the last response.
            if let Some(source) = upload.source.upgrade() {
                UploadBody(source).read_from(request.into_body());
            }
        } else if let Some(length) = pausable_length(&request) {
            let body = UploadBody::default();
            let (head, source) = (short_head(&request), Arc::downgrade(&body.0));
            request.extensions_mut().insert(body);
            *current = Some(Upload {
                response: boxed(|| handler.call(request)),
                head,
                length,
                source,
            });
        } else {
            return Either::Left(handler.call(request));
        }
        Either::Right(poll_fn(|cx| self.poll_response(cx)))
    }

    fn poll_response(&self, cx: &mut Context<'_>) -> Poll<T> {
        let mut current = self.0.lock();
        let Some(upload) = &mut *current else {
            return Poll::Pending;
        };
        let response = ready!(upload.response.as_mut().poll(cx));
        *current = None;
        Poll::Ready(response)
    }

    /// The bytes that the handler waits for. `None` before the first one, because the client may still
    /// expect `100 Continue` from hyper.
    pub(super) fn awaited_bytes(&self) -> Option<u64> {
        let current = self.0.lock();
        let upload = current.as_ref()?;
        let source = upload.source.upgrade()?;
        let source = source.lock();
        let is_waiting = source.reader.is_some() && (1..upload.length).contains(&source.unread);
        is_waiting.then_some(source.unread)
    }

    /// Pauses the body, if the handler has read all that hyper has delivered. Returns the head with which
    /// hyper must get the connection again.
    pub(super) fn pause(&self) -> Option<Vec<u8>> {
        let current = self.0.lock();
        let upload = current.as_ref()?;
        let source = upload.source.upgrade()?;
        let mut source = source.lock();

        // With this waker, the end of hyper does not wake the reader.
        let cx = &mut Context::from_waker(Waker::noop());
        if Pin::new(source.frames.as_mut()?).poll_peek(cx).is_ready() {
            return None;
        }
        source.is_paused = true;
        let length = format!("content-length: {}\r\n\r\n", source.unread);
        Some([&upload.head, length.as_bytes()].concat())
    }
}

impl<T> Drop for Upload<'_, T> {
    /// A reader in another task learns that the connection has ended during a pause.
    fn drop(&mut self) {
        if let Some(source) = self.source.upgrade() {
            source.lock().end_pause();
        }
    }
}

/// The length of the body, if it is known and large, and the connection remains one of HTTP.
fn pausable_length(request: &Request<Incoming>) -> Option<u64> {
    let length = request.body().size_hint().exact()?;
    let may_upgrade =
        || request.method() == Method::CONNECT || request.headers().contains_key(header::UPGRADE);
    (length > SMALL_BODY_BYTES_MAX && !may_upgrade()).then_some(length)
}

fn short_head(request: &Request<Incoming>) -> Vec<u8> {
    let mut head = format!("{} / {:?}\r\n", request.method(), request.version()).into_bytes();
    for name in [header::CONNECTION, header::TE] {
        for value in request.headers().get_all(&name) {
            head.extend([name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
        }
    }
    head
}

impl Source {
    fn end_pause(&mut self) {
        self.is_paused = false;
        if let Some(reader) = &self.reader {
            reader.wake_by_ref();
        }
    }
}

impl UploadBody {
    /// Continues with the body of hyper's current request.
    pub(super) fn read_from(self, body: Incoming) -> Self {
        let mut source = self.0.lock();
        source.unread = body.size_hint().lower();
        source.frames = Some(BodyStream::new(body).peekable());
        source.end_pause();
        drop(source);
        self
    }
}

impl Body for UploadBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let source = &mut *self.0.lock();
        let polled = match &mut source.frames {
            Some(frames) if !source.is_paused => frames.poll_next_unpin(cx),
            Some(_) | None => Poll::Pending,
        };
        source.reader = polled.is_pending().then(|| cx.waker().clone());
        if let Poll::Ready(Some(Ok(frame))) = &polled {
            source.unread -= frame.data_ref().map_or(0, |data| data.len() as u64);
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.0.lock().unread == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.lock().unread)
    }
}
