//! Reads what a client is still sending after an early response.
//!
//! If a socket with unread data is closed, the kernel resets the connection. A client that is still
//! uploading then gets an error instead of the response, such as a 413. So the server first closes only
//! its own direction, and discards what arrives, as nginx does (`lingering_close`).
//!
//! In HTTP/2, hyper resets the stream of a body that is dropped. Some clients, such as curl 7.88, then
//! discard the response. So the rest of such a body is discarded too.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use http::{Request, Version};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::{
    io::{AsyncRead, ReadBuf},
    runtime::Handle,
    time::{Instant, Sleep, sleep, timeout},
};

use super::activity::Activity;
use crate::protocol::Protocol;

/// A client that sends nothing for this time has stopped sending.
const IDLE_MAX: Duration = Duration::from_secs(1);

/// The longest time for which a client's data is discarded.
const TOTAL_MAX: Duration = Duration::from_secs(30);

const READ_BYTES: usize = 16 << 10;

/// Discards the data of an HTTP/1 connection.
pub(super) struct Linger {
    end: Instant,
    timer: Pin<Box<Sleep>>,
}

impl Linger {
    pub(super) fn start() -> Self {
        Self {
            end: Instant::now() + TOTAL_MAX,
            timer: Box::pin(sleep(IDLE_MAX)),
        }
    }

    /// Discards data until the client closes the connection, or a time limit has passed.
    pub(super) fn poll(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let mut discarded = [0; READ_BYTES];
        loop {
            let mut buffer = ReadBuf::new(&mut discarded);
            match Pin::new(&mut *stream).poll_read(cx, &mut buffer) {
                Poll::Pending => return self.timer.as_mut().poll(cx),
                Poll::Ready(Ok(())) if !buffer.filled().is_empty() && Instant::now() < self.end => {
                    self.timer.as_mut().reset(Instant::now() + IDLE_MAX);
                }
                Poll::Ready(_ended) => return Poll::Ready(()),
            }
        }
    }
}

/// The body of a request. It notes whether it is read to its end.
pub(super) struct RequestBody {
    /// `None` after the end.
    body: Option<Incoming>,
    activity: Arc<Activity>,
    /// Whether the rest is read when the body is dropped. gRPC clients expect the reset.
    lingers: bool,
}

impl RequestBody {
    pub(super) fn wrap(request: Request<Incoming>, activity: &Arc<Activity>) -> Request<Body> {
        let (version, has_body) = (request.version(), !request.body().is_end_stream());
        activity.set_request(version, has_body);
        if !has_body {
            return request.map(|_empty| Body::empty());
        }
        let lingers = version == Version::HTTP_2 && Protocol::of(&request) == Protocol::Http;
        request.map(|body| {
            Body::new(Self {
                body: Some(body),
                activity: activity.clone(),
                lingers,
            })
        })
    }
}

impl http_body::Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let Some(body) = &mut self.body else {
            return Poll::Ready(None);
        };
        let frame = ready!(Pin::new(&mut *body).poll_frame(cx));
        if frame.is_none() || body.is_end_stream() {
            self.body = None;
            self.activity.end_request_body();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        let body = self.body.as_ref();
        body.map_or(SizeHint::with_exact(0), Incoming::size_hint)
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if self.lingers
            && let Some(mut body) = self.body.take()
            && let Ok(runtime) = Handle::try_current()
        {
            // The number of these tasks is limited by that of the open streams.
            runtime.spawn(timeout(TOTAL_MAX, async move {
                while let Ok(Some(Ok(_discarded))) = timeout(IDLE_MAX, body.frame()).await {}
            }));
        }
    }
}
