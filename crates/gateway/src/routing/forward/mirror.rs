//! [`Mirror`]: sends copies of requests to another service, and drops the responses.
//!
//! A mirror never delays a request. If it reads a body more slowly than the service, its copy of
//! the body ends with an error. If too many copies are in progress, further requests are not
//! copied.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use catena_middleware::protocol::Protocol;
use catena_util::task::spawn;
use http::Request;
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use tokio::{
    sync::{Semaphore, mpsc},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use super::UpstreamClient;

/// The most parts of a body that wait for the mirror. A part has up to 16 KiB, so this is enough for a
/// body of the default maximum size.
const PARTS_MAX: usize = 128;

/// The most copies in progress. Each can hold [`PARTS_MAX`] parts of a body.
const COPIES_MAX: usize = 64;

/// Time limit for a copy and its response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Sends copies of requests to a service.
pub(super) struct Mirror {
    upstream: Arc<UpstreamClient>,
    permits: Arc<Semaphore>,
    closing: CancellationToken,
}

impl Mirror {
    pub(super) fn new(upstream: Arc<UpstreamClient>, closing: CancellationToken) -> Self {
        Self {
            upstream,
            permits: Arc::new(Semaphore::new(COPIES_MAX)),
            closing,
        }
    }

    /// Begins to send a copy of a request. The caller must pass each part of the body to the
    /// returned [`BodyCopy`]. Returns `None` if the request has no body, or if too many copies are
    /// in progress.
    pub(super) fn copy(&self, request: &Request<Body>, protocol: Protocol) -> Option<BodyCopy> {
        let permit = self.permits.clone().try_acquire_owned().ok()?;
        let (body, copy) = match request.body().is_end_stream() {
            true => (Body::empty(), None),
            false => {
                let (sender, parts) = mpsc::channel(PARTS_MAX);
                let body = Body::new(CopiedBody { parts });
                (body, Some(BodyCopy::new(sender)))
            }
        };

        let mut copied = Request::new(body);
        *copied.method_mut() = request.method().clone();
        *copied.uri_mut() = request.uri().clone();
        *copied.headers_mut() = request.headers().clone();

        let (upstream, closing) = (self.upstream.clone(), self.closing.clone());
        spawn(async move {
            let _permit = permit;
            let exchange = async {
                let response = upstream.send(&mut copied, protocol, None).await?;
                // The connection can only be used again after the whole response was read.
                let mut body = response.into_body();
                while let Some(Ok(_unread)) = body.frame().await {}
                Ok::<_, catena_middleware::Error>(())
            };

            tokio::select! {
                result = timeout(TIMEOUT, exchange) => {
                    if let Ok(Err(error)) = result {
                        tracing::debug!(?error, "a request was not mirrored");
                    }
                }
                () = closing.cancelled() => {}
            }
        });
        copy
    }
}

/// Passes the body of a request on to a mirror. If it is dropped before [`finish`](Self::finish),
/// the mirror gets an error.
pub(super) struct BodyCopy {
    /// `None` after the mirror was too slow. In the channel, `None` is the end of the body.
    sender: Option<mpsc::Sender<Option<Frame<Bytes>>>>,
}

impl BodyCopy {
    fn new(sender: mpsc::Sender<Option<Frame<Bytes>>>) -> Self {
        Self {
            sender: Some(sender),
        }
    }

    /// Passes on a part of the body, without waiting. If the channel is full, the mirror gets an
    /// error.
    pub(super) fn send(&mut self, frame: &Frame<Bytes>) {
        let frame = match frame.data_ref() {
            Some(data) => Frame::data(data.clone()),
            None => Frame::trailers(frame.trailers_ref().cloned().unwrap_or_default()),
        };
        let sent = |sender: &mpsc::Sender<_>| sender.try_send(Some(frame)).is_ok();
        if !self.sender.as_ref().is_some_and(sent) {
            self.sender = None;
        }
    }

    /// Ends the body.
    pub(super) fn finish(self) {
        if let Some(sender) = self.sender {
            // If the channel is full, the mirror gets an error.
            let _full = sender.try_send(None);
        }
    }
}

/// The body that the mirror gets.
struct CopiedBody {
    parts: mpsc::Receiver<Option<Frame<Bytes>>>,
}

impl http_body::Body for CopiedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Poll::Ready(match ready!(self.parts.poll_recv(cx)) {
            Some(Some(frame)) => Some(Ok(frame)),
            Some(None) => None,
            None => Some(Err(axum::Error::new("the copy of the body is incomplete"))),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copied() -> (BodyCopy, Body) {
        let (sender, parts) = mpsc::channel(PARTS_MAX);
        (BodyCopy::new(sender), Body::new(CopiedBody { parts }))
    }

    #[tokio::test]
    async fn finished_copy_is_complete() {
        let (mut copy, body) = copied();
        copy.send(&Frame::data(Bytes::from_static(b"a")));
        copy.send(&Frame::data(Bytes::from_static(b"b")));
        copy.finish();
        assert_eq!(body.collect().await.unwrap().to_bytes(), "ab");
    }

    #[tokio::test]
    async fn copy_ends_with_an_error_if_the_mirror_is_slow_or_the_client_disconnects() {
        let (mut copy, body) = copied();
        for _ in 0..=PARTS_MAX {
            copy.send(&Frame::data(Bytes::from_static(b"a")));
        }
        copy.finish();
        assert!(body.collect().await.is_err());
        let (copy, body) = copied();
        drop(copy);
        assert!(body.collect().await.is_err());
    }
}
