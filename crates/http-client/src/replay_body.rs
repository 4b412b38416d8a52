//! Request bodies that can be sent again by a retry.
//!
//! What has been read is buffered, up to a limit, until the response starts. Each attempt reads the
//! buffered part first and then continues with the original body, so a retry also works while the
//! caller is still streaming. For example, if attempt 1 has read `a` and `b` of the body `a b c`
//! and fails, attempt 2 reads `a` and `b` from the buffer and `c` from the body.
//!
//! The connection of a failed attempt may continue to read for a moment. It gets an error
//! ([`ReplayError::Superseded`]), so it takes no data away from the next attempt. Once the whole body
//! is in the buffer, several attempts can read it at the same time.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use http::HeaderMap;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::Mutex;

/// The most bytes that are buffered. A body of which more was read cannot be sent again.
const BUFFERED_BYTES_MAX: usize = 64 << 10;

/// The same for a body that announces more. Its first part is enough to replace a connection that fails
/// at once.
const FIRST_PART_BYTES_MAX: usize = 16 << 10;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The original body, and what has been read of it.
struct ReplayBuffer<B> {
    body: B,
    /// A copy of the data. Each received frame can keep a large read buffer alive, however short it is.
    data: Vec<u8>,
    trailers: Option<HeaderMap>,
    /// The original body has ended.
    ended: bool,
    /// The buffer was discarded: more than [`BUFFERED_BYTES_MAX`] was read, or the response has
    /// started.
    is_discarded: bool,
    /// The original body has failed.
    has_failed: bool,
    /// A frame that was read in advance but not buffered. The first attempt gets it after the buffer.
    unbuffered: Option<Result<Bytes, BoxError>>,
    /// The number of the current attempt. Only that attempt may read.
    attempt: u32,
    /// The response has started, so there will be no further attempt.
    is_last_attempt: bool,
}

/// A request body that can be sent several times, unless an attempt has read more than 64 KiB of
/// it. Drop it when the response starts; then nothing more is buffered.
pub struct ReplayableBody<B> {
    buffer: Arc<Mutex<ReplayBuffer<B>>>,
}

/// The body of one attempt.
struct AttemptBody<B> {
    buffer: Arc<Mutex<ReplayBuffer<B>>>,
    attempt: u32,
    /// The next buffered byte to read.
    next: usize,
    done: bool,
}

/// Why the body of an attempt fails.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The original body failed.
    #[error("{0}")]
    Body(BoxError),
    /// A later attempt reads the body.
    #[error("superseded by a retry")]
    Superseded,
}

impl<B> ReplayableBody<B> {
    /// Wraps a body without reading it.
    pub fn new(body: B) -> Self {
        let buffer = ReplayBuffer {
            body,
            data: Vec::new(),
            trailers: None,
            ended: false,
            is_discarded: false,
            has_failed: false,
            unbuffered: None,
            attempt: 0,
            is_last_attempt: false,
        };

        Self {
            buffer: Arc::new(Mutex::new(buffer)),
        }
    }

    #[doc(hidden)]
    pub fn can_replay(&self) -> bool {
        self.buffer.lock().can_replay()
    }

    #[doc(hidden)]
    pub fn has_failed(&self) -> bool {
        self.buffer.lock().has_failed
    }

    /// Whether the whole body is in the buffer.
    #[doc(hidden)]
    pub fn is_complete(&self) -> bool {
        self.buffer.lock().is_complete()
    }

    /// The body for the next attempt. The previous attempt can no longer read. `None` if the buffer
    /// was discarded, or the original body has failed.
    fn attempt(&self) -> Option<AttemptBody<B>> {
        let mut buffer = self.buffer.lock();
        if !buffer.can_replay() {
            return None;
        }
        buffer.attempt += 1;
        Some(AttemptBody {
            buffer: Arc::clone(&self.buffer),
            attempt: buffer.attempt,
            next: 0,
            done: false,
        })
    }
}

impl<B> ReplayableBody<B>
where
    B: Body<Data = Bytes> + Send + Unpin + 'static,
    B::Error: std::error::Error + Send + Sync,
{
    /// The whole body, for the next attempt. The previous attempt can no longer read. `None` if it
    /// has read too much.
    pub fn replay(&self) -> Option<tonic::body::Body> {
        self.attempt().map(tonic::body::Body::new)
    }
}

impl ReplayableBody<tonic::body::Body> {
    /// Like [`replay`](Self::replay), without an allocation.
    #[doc(hidden)]
    pub fn next_body(&self) -> Option<RequestBody> {
        Some(RequestBody(Some(self.attempt()?)))
    }

    /// Before the first attempt: reads what has arrived. Returns the whole body, unless it is
    /// incomplete, is too long or has trailers.
    #[doc(hidden)]
    pub fn read_available(&self) -> Option<Bytes> {
        let buffer = &mut *self.buffer.lock();
        // No task is woken by further data, but the first attempt polls the body again.
        let cx = &mut Context::from_waker(Waker::noop());
        while !buffer.ended && buffer.unbuffered.is_none() {
            match buffer.poll_original(cx) {
                Poll::Pending => return None,
                Poll::Ready(None) => {}
                Poll::Ready(Some(Err(error))) => buffer.unbuffered = Some(Err(error)),
                Poll::Ready(Some(Ok(frame))) => match frame.into_data() {
                    Ok(bytes) if !buffer.has_room_for(&bytes) => {
                        buffer.unbuffered = Some(Ok(bytes))
                    }
                    Ok(bytes) => buffer.buffer_data(&bytes),
                    Err(_trailers) => {}
                },
            }
        }
        (buffer.is_complete() && buffer.trailers.is_none()).then(|| buffer.data.clone().into())
    }
}

impl<B> std::fmt::Debug for ReplayableBody<B> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReplayableBody").finish_non_exhaustive()
    }
}

impl<B> Drop for ReplayableBody<B> {
    fn drop(&mut self) {
        self.buffer.lock().is_last_attempt = true;
    }
}

impl<B> ReplayBuffer<B> {
    fn can_replay(&self) -> bool {
        !self.is_discarded && !self.has_failed
    }

    fn is_complete(&self) -> bool {
        self.ended && self.unbuffered.is_none() && self.can_replay()
    }
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> ReplayBuffer<B> {
    /// The next frame that is not in the buffer. It is added to the buffer.
    fn poll_body(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = match self.unbuffered.take() {
            Some(frame) => Some(frame.map(Frame::data)),
            None => ready!(self.poll_original(cx)),
        };
        match &frame {
            Some(Ok(frame)) => {
                if let Some(bytes) = frame.data_ref() {
                    self.buffer_data(bytes);
                }
            }
            Some(Err(_)) => self.has_failed = true,
            None => {}
        }
        Poll::Ready(frame)
    }

    /// Polls the original body, and records its end.
    fn poll_original(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        self.ended = match &frame {
            Some(Ok(frame)) => {
                self.trailers = frame.trailers_ref().cloned();
                frame.is_trailers() || self.body.is_end_stream()
            }
            Some(Err(_)) => false,
            None => true,
        };
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }

    fn has_room_for(&self, bytes: &[u8]) -> bool {
        let length = self.data.len() + bytes.len();
        let announced = self.body.size_hint().lower().saturating_add(length as u64);
        length <= FIRST_PART_BYTES_MAX || announced <= BUFFERED_BYTES_MAX as u64
    }

    fn buffer_data(&mut self, bytes: &[u8]) {
        if self.is_discarded || self.is_last_attempt || !self.has_room_for(bytes) {
            self.is_discarded = true;
            self.data = Vec::new();
        } else {
            self.data.extend_from_slice(bytes);
        }
    }
}

impl<B> Body for AttemptBody<B>
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin,
{
    type Data = Bytes;
    type Error = ReplayError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let this = self.get_mut();
        let mut buffer = this.buffer.lock();
        if buffer.attempt != this.attempt && !buffer.is_complete() {
            return Poll::Ready(Some(Err(ReplayError::Superseded)));
        }

        // Once the buffer was discarded, this is the last attempt.
        if let Some(unread @ [_, ..]) = buffer.data.get(this.next..) {
            this.next = buffer.data.len();
            return Poll::Ready(Some(Ok(Frame::data(Bytes::copy_from_slice(unread)))));
        }
        if buffer.ended && buffer.unbuffered.is_none() {
            let trailers = buffer.trailers.clone().filter(|_| !this.done);
            this.done = true;
            return Poll::Ready(trailers.map(|trailers| Ok(Frame::trailers(trailers))));
        }

        let polled = buffer.poll_body(cx);
        this.next = buffer.data.len();
        this.done = buffer.ended;
        polled.map(|frame| frame.map(|frame| frame.map_err(ReplayError::Body)))
    }

    fn is_end_stream(&self) -> bool {
        let buffer = self.buffer.lock();
        if self.next < buffer.data.len() || buffer.unbuffered.is_some() {
            return false;
        }
        if buffer.ended {
            return self.done || buffer.trailers.is_none();
        }
        buffer.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let buffer = self.buffer.lock();
        let unbuffered: usize = buffer.unbuffered.iter().flatten().map(Bytes::len).sum();
        let unread = buffer.data.len().saturating_sub(self.next) + unbuffered;

        let mut hint = buffer.body.size_hint();
        if unread > 0 {
            let unread = unread as u64;
            let upper = hint.upper().map(|upper| upper.saturating_add(unread));
            // Set the upper bound first: it must never be below the lower one.
            if let Some(upper) = upper {
                hint.set_upper(upper);
            }
            hint.set_lower(hint.lower().saturating_add(unread));
        }
        hint
    }
}

/// The body of a request to an instance. The default is empty, and needs no buffer.
#[derive(Default)]
pub struct RequestBody(Option<AttemptBody<tonic::body::Body>>);

impl RequestBody {
    /// A body for a request that is sent only once, outside of a call.
    pub fn single_use(body: tonic::body::Body) -> Self {
        Self(ReplayableBody::new(body).attempt())
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = ReplayError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ReplayError>>> {
        match &mut self.get_mut().0 {
            Some(body) => Pin::new(body).poll_frame(cx),
            None => Poll::Ready(None),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let body = self.0.as_ref();
        body.map_or(SizeHint::with_exact(0), Body::size_hint)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::stream;
    use http_body_util::{BodyExt, StreamBody};

    use super::*;

    type Frames = Vec<Result<Frame<Bytes>, Infallible>>;

    fn body(frames: Frames) -> impl Body<Data = Bytes, Error = Infallible> + Unpin {
        StreamBody::new(stream::iter(frames))
    }

    fn data(bytes: &'static [u8]) -> Result<Frame<Bytes>, Infallible> {
        Ok(Frame::data(Bytes::from_static(bytes)))
    }

    #[tokio::test]
    async fn second_attempt_replays_the_buffer_and_continues() {
        let source = ReplayableBody::new(body(vec![data(b"a"), data(b"b"), data(b"c")]));
        let mut first = source.attempt().unwrap();
        let frame = first.frame().await.unwrap().unwrap();
        assert_eq!(frame.into_data().unwrap(), "a");
        let mut second = source.attempt().unwrap();
        let error = first.frame().await.unwrap().unwrap_err();
        assert!(matches!(error, ReplayError::Superseded));
        let frame = second.frame().await.unwrap().unwrap();
        assert_eq!(frame.into_data().unwrap(), "a");
        assert_eq!(second.collect().await.unwrap().to_bytes(), "bc");
        let third = source.attempt().unwrap();
        assert!(!third.is_end_stream());
        assert_eq!(third.size_hint().lower(), 3);
        assert_eq!(third.collect().await.unwrap().to_bytes(), "abc");
    }

    #[tokio::test]
    async fn trailers_are_sent_once_in_each_attempt() {
        let mut trailers = HeaderMap::new();
        trailers.insert("x", "1".parse().unwrap());
        let frames = vec![data(b"a"), Ok(Frame::trailers(trailers.clone()))];
        let source = ReplayableBody::new(body(frames));
        for _ in 0..2 {
            let mut attempt = source.attempt().unwrap();
            attempt.frame().await.unwrap().unwrap();
            let frame = attempt.frame().await.unwrap().unwrap();
            assert_eq!(frame.into_trailers().unwrap(), trailers);
            assert!(attempt.is_end_stream() && attempt.frame().await.is_none());
        }
    }

    #[tokio::test]
    async fn long_body_cannot_be_replayed() {
        let big = Bytes::from(vec![0; BUFFERED_BYTES_MAX]);
        let frames = vec![Ok(Frame::data(big)), data(b"a"), data(b"b")];
        let source = ReplayableBody::new(body(frames));
        let mut attempt = source.attempt().unwrap();
        attempt.frame().await.unwrap().unwrap();
        assert_eq!(attempt.collect().await.unwrap().to_bytes(), "ab");
        assert!(source.attempt().is_none());
    }

    #[tokio::test]
    async fn nothing_is_buffered_after_the_response_has_started() {
        let source = ReplayableBody::new(body(vec![data(b"a"), data(b"b"), data(b"c")]));
        source.attempt().unwrap().frame().await.unwrap().unwrap();
        let mut second = source.attempt().unwrap();
        drop(source);
        // The frame that the first attempt has read is still sent.
        let frame = second.frame().await.unwrap().unwrap();
        assert_eq!(frame.into_data().unwrap(), "a");
        second.frame().await.unwrap().unwrap();
        assert!(second.buffer.lock().data.is_empty());
        assert_eq!(second.collect().await.unwrap().to_bytes(), "c");
    }

    #[tokio::test]
    async fn complete_body_can_be_read_by_two_attempts_at_once() {
        let original = tonic::body::Body::new(body(vec![data(b"a"), data(b"b")]));
        let source = ReplayableBody::new(original);
        assert_eq!(source.read_available().unwrap(), "ab");
        for attempt in [source.attempt().unwrap(), source.attempt().unwrap()] {
            assert_eq!(attempt.collect().await.unwrap().to_bytes(), "ab");
        }
    }

    #[tokio::test]
    async fn reading_in_advance_loses_nothing_of_a_long_body() {
        let big = Bytes::from(vec![b'x'; BUFFERED_BYTES_MAX]);
        let frames = vec![data(b"a"), Ok(Frame::data(big)), data(b"b")];
        let source = ReplayableBody::new(tonic::body::Body::new(body(frames)));
        assert!(source.read_available().is_none());
        let content = source.attempt().unwrap().collect().await.unwrap();
        let content = content.to_bytes();
        assert_eq!(content.len(), BUFFERED_BYTES_MAX + 2);
        assert!(content.starts_with(b"ax") && content.ends_with(b"xb"));
    }

    #[tokio::test]
    async fn buffer_keeps_no_received_frame_alive() {
        let received = Bytes::from(vec![b'a'; 8192]);
        let frames = vec![Ok(Frame::data(received.slice(..1)))];
        let source = ReplayableBody::new(body(frames));
        source.attempt().unwrap().collect().await.unwrap();
        assert!(received.is_unique() && source.can_replay());
    }

    #[tokio::test]
    async fn empty_body_is_known_to_be_empty() {
        let source = ReplayableBody::new(http_body_util::Empty::<Bytes>::new());
        assert!(source.attempt().unwrap().is_end_stream());
        assert_eq!(source.attempt().unwrap().size_hint().exact(), Some(0));
    }
}
