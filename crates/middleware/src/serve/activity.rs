//! [`Activity`]: whether a connection has requests in progress, and for how long it has been idle.
//! Also closes upgraded connections, and keeps a response from running ahead of its client.

use std::{
    pin::Pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use futures_util::task::AtomicWaker;
use http::{Response, StatusCode, Version};
use http_body::{Frame, SizeHint};
use tokio::time::{Instant, sleep};

use super::{CloseSignal, linger::RequestBody};

/// The body of an HTTP/1 response is not read further while this many of its bytes wait for the client.
/// hyper alone would collect as many bytes as the largest head of a request has.
const UNFLUSHED_BYTES_MAX: usize = 16 << 10;

/// The requests of a connection. Shared by the stream that reads bytes and the service that handles
/// requests.
#[derive(Debug)]
pub(super) struct Activity {
    /// Requests whose response has not ended.
    active: AtomicUsize,
    /// Whether the client is sending the headers of a request. On HTTP/2, this is only true until
    /// the preface has arrived.
    is_reading_head: AtomicBool,
    /// The number of HTTP/1 requests with a body, and the number of the last one whose body was read.
    bodies: AtomicU64,
    last_read_body: AtomicU64,
    /// Whether a write has not been flushed, or the stream is being shut down.
    is_writing: AtomicBool,
    /// The bytes of HTTP/1 responses that hyper has got since its last complete flush.
    unflushed_bytes: AtomicUsize,
    /// Whether the requests of an HTTP/1 client follow each other closely.
    is_busy: AtomicBool,
    /// Whether the last request has used HTTP/1.0.
    is_http10: AtomicBool,
    opened: Instant,
    /// When the last response ended, in microseconds after `opened`.
    last_response_micros: AtomicU64,
    /// Wakes the task that reads from an upgraded connection when the connection must be closed.
    reader: AtomicWaker,
    /// Completes when the upgraded connection must be closed.
    close_signal: OnceLock<CloseSignal>,
    /// Whether `close_signal` has completed.
    must_close: AtomicBool,
}

impl Activity {
    pub(super) fn new() -> Self {
        Self {
            active: AtomicUsize::new(0),
            is_reading_head: AtomicBool::new(true),
            bodies: AtomicU64::new(0),
            last_read_body: AtomicU64::new(0),
            is_writing: AtomicBool::new(false),
            unflushed_bytes: AtomicUsize::new(0),
            is_busy: AtomicBool::new(false),
            is_http10: AtomicBool::new(false),
            opened: Instant::now(),
            last_response_micros: AtomicU64::new(0),
            reader: AtomicWaker::new(),
            close_signal: OnceLock::new(),
            must_close: AtomicBool::new(false),
        }
    }

    pub(super) fn is_responding(&self) -> bool {
        self.active.load(Ordering::Acquire) > 0
    }

    pub(super) fn is_reading_head(&self) -> bool {
        self.is_reading_head.load(Ordering::Relaxed)
    }

    pub(super) fn set_reading_head(&self, is_reading: bool) {
        self.is_reading_head.store(is_reading, Ordering::Relaxed);
    }

    pub(super) fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Relaxed)
    }

    pub(super) fn set_busy(&self, is_busy: bool) {
        self.is_busy.store(is_busy, Ordering::Relaxed);
    }

    pub(super) fn is_writing(&self) -> bool {
        self.is_writing.load(Ordering::Relaxed)
    }

    pub(super) fn set_writing(&self, is_writing: bool) {
        self.is_writing.store(is_writing, Ordering::Relaxed);
    }

    /// Notes that everything is written. `cx` is the task of the connection, which also reads the body
    /// of an HTTP/1 response.
    pub(super) fn note_flush(&self, cx: &Context<'_>) {
        if self.unflushed_bytes.swap(0, Ordering::Relaxed) >= UNFLUSHED_BYTES_MAX {
            cx.waker().wake_by_ref();
        }
    }

    /// Whether an HTTP/1 connection has read all of its requests, and written all of their responses.
    pub(super) fn is_between_requests(&self) -> bool {
        !self.is_responding()
            && !self.is_reading_head()
            && !self.is_writing()
            && !self.has_unread_body()
    }

    fn has_unread_body(&self) -> bool {
        self.last_read_body.load(Ordering::Relaxed) != self.bodies.load(Ordering::Relaxed)
    }

    /// Counts the body of an HTTP/1 request as unread until its end.
    pub(super) fn track_body<B>(self: &Arc<Self>, body: B) -> CountedBody<B> {
        let number = self.bodies.fetch_add(1, Ordering::Relaxed) + 1;
        CountedBody {
            body,
            number,
            activity: self.clone(),
        }
    }

    pub(super) fn is_http10(&self) -> bool {
        self.is_http10.load(Ordering::Relaxed)
    }

    /// Notes the version of a request.
    pub(super) fn set_version(&self, version: Version) {
        let is_http10 = version == Version::HTTP_10;
        self.is_http10.store(is_http10, Ordering::Relaxed);
    }

    /// Sets the task that is woken when the connection must be closed.
    pub(super) fn register_reader(&self, cx: &Context<'_>) {
        if self.close_signal.get().is_some() {
            self.reader.register(cx.waker());
        }
    }

    /// Waits until the connection has been idle for `limit`.
    ///
    /// Requests do not restart the timer, because that would need a wake-up of the connection's task
    /// after each response. When the timer expires, it is set again for the remaining time.
    pub(super) async fn idle_timeout(&self, limit: Duration) {
        let mut remaining = limit;
        loop {
            sleep(remaining).await;
            remaining = match self.idle_time() {
                Some(idle) if idle >= limit => return,
                Some(idle) => limit - idle,
                None => limit,
            };
        }
    }

    /// The time since the last response ended. `None` if a request is arriving or being handled.
    pub(super) fn idle_time(&self) -> Option<Duration> {
        if self.is_responding() || self.is_reading_head() {
            return None;
        }
        let last_response =
            Duration::from_micros(self.last_response_micros.load(Ordering::Relaxed));
        Some(self.opened.elapsed().saturating_sub(last_response))
    }

    /// Whether the upgraded connection must be closed. Its stream must then fail, so that the
    /// handler of the connection drops it.
    pub(super) fn must_close(&self) -> bool {
        self.must_close.load(Ordering::Acquire)
    }

    /// Closes an upgraded connection when its [`CloseSignal`] completes. Never returns.
    pub(super) async fn close_on_signal(&self) {
        if let Some(close_signal) = self.close_signal.get() {
            close_signal.wait().await;
            self.must_close.store(true, Ordering::Release);
            self.reader.wake();
        }
        std::future::pending().await
    }

    /// Counts a new request.
    pub(super) fn start_request(self: &Arc<Self>) -> ActiveRequest {
        self.active.fetch_add(1, Ordering::Relaxed);
        self.set_reading_head(false);
        ActiveRequest(self.clone())
    }
}

/// A request that is being handled. It is counted until this is dropped.
#[derive(Debug)]
pub(super) struct ActiveRequest(Arc<Activity>);

impl ActiveRequest {
    /// Whether the body of this HTTP/1 request has not been read to its end.
    pub(super) fn has_unread_body(&self) -> bool {
        self.0.has_unread_body()
    }

    /// Counts the request until hyper has taken the last byte of its response. An upgraded connection
    /// counts as handling a request until it is closed.
    pub(super) fn track(
        self,
        mut response: Response<Body>,
        version: Version,
    ) -> Response<TrackedBody> {
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            // This extra count is never removed, so the connection is never idle.
            self.0.active.fetch_add(1, Ordering::Relaxed);
            if let Some(close_signal) = response.extensions_mut().remove() {
                // A connection is upgraded only once, so there is no earlier value.
                let _is_first = self.0.close_signal.set(close_signal);
            }
        }
        response.map(|body| TrackedBody {
            body,
            request: self,
            is_http1: version < Version::HTTP_2,
        })
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        let activity = &self.0;
        let now = u64::try_from(activity.opened.elapsed().as_micros()).unwrap_or(u64::MAX);
        activity
            .last_response_micros
            .fetch_max(now, Ordering::Relaxed);
        activity.active.fetch_sub(1, Ordering::Release);
    }
}

pub(super) struct CountedBody<B> {
    body: B,
    number: u64,
    activity: Arc<Activity>,
}

impl<B: RequestBody> http_body::Body for CountedBody<B> {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        // After the response, hyper reports the end of a body only with the next request, or as an error.
        if self.body.is_end_stream() {
            return Poll::Ready(None);
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if frame.is_none() || self.body.is_end_stream() {
            self.activity
                .last_read_body
                .fetch_max(self.number, Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

pub(super) struct TrackedBody {
    body: Body,
    request: ActiveRequest,
    is_http1: bool,
}

impl http_body::Body for TrackedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = &mut *self;
        let unflushed_bytes = &this.request.0.unflushed_bytes;
        if unflushed_bytes.load(Ordering::Relaxed) >= UNFLUSHED_BYTES_MAX {
            // hyper flushes next, and `note_flush` then wakes this task.
            return Poll::Pending;
        }

        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        if this.is_http1
            && let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            unflushed_bytes.fetch_add(data.len(), Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::time::timeout;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn idle_time_counts_from_the_end_of_the_last_response() {
        let activity = Arc::new(Activity::new());
        let mut idle = pin!(activity.idle_timeout(LIMIT));
        assert!(
            timeout(LIMIT * 2, &mut idle).await.is_err(),
            "reading the head"
        );

        let stream = activity.start_request();
        drop(activity.start_request());
        assert!(
            timeout(LIMIT * 5 / 2, &mut idle).await.is_err(),
            "responding"
        );

        drop(stream);
        assert!(
            timeout(LIMIT * 9 / 10, &mut idle).await.is_err(),
            "idle for a short time"
        );

        drop(activity.start_request());
        assert!(
            timeout(LIMIT * 9 / 10, &mut idle).await.is_err(),
            "idle again"
        );
        assert!(timeout(LIMIT * 2 / 10, &mut idle).await.is_ok());
    }
}
