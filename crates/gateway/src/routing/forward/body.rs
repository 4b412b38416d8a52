//! The bodies that are passed on, and the time limit for the response to a request.
//!
//! | body | the response must begin within the timeout after | enforced by |
//! |---|---|---|
//! | none, or has arrived with the head | the start of the call | the HTTP client |
//! | is still arriving | the last part that the service has taken | [`Upload::watch`] |
//!
//! In the last case, a timeout cancels the call. So the circuit breaker does not count a slow upload
//! as a failure of the service.

use std::{
    mem,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use catena_middleware::{
    admit::body::body_error,
    error::{Error, Result, reasons},
};
use futures_util::{FutureExt, StreamExt, stream};
use http::{Request, header};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::{headers, mirror::BodyCopy};
use crate::routing::identity::Vouchers;

/// Larger bodies rarely arrive in one part.
const SINGLE_PART_BYTES_MAX: u64 = 64 << 10;

/// Longer responses rarely arrive together with their head.
const SHORT_RESPONSE_BYTES_MAX: u64 = 4 << 10;

/// Prepares the body of a request for the service. `copy` gets each part for a mirror. The response must
/// begin within `timeout`. Returns an [`Upload`] if the body is still arriving.
pub(super) fn for_service(
    request: &mut Request<Body>,
    copy: Option<BodyCopy>,
    timeout: Option<Duration>,
    vouchers: Option<&Arc<Vouchers>>,
) -> Result<Option<Arc<Upload>>> {
    if request.body().is_end_stream() {
        return Ok(None);
    }

    let is_chunked = request.headers().contains_key(header::TRANSFER_ENCODING);
    let body = request.body_mut();
    let length = body.size_hint().exact().filter(|_| !is_chunked);
    let mut first = None;
    if copy.is_none() && length.is_some_and(|bytes| bytes <= SINGLE_PART_BYTES_MAX) {
        let arrived = body.frame().now_or_never().flatten();
        first = arrived.transpose().map_err(body_error)?;
    }

    if body.is_end_stream()
        && let Some(data) = first.as_mut().and_then(Frame::data_mut)
    {
        *body = Body::from(mem::take(data));
        return Ok(None);
    }

    let upload = Arc::new(Upload {
        failure: OnceLock::new(),
        timeout,
        progress: Mutex::new(Instant::now()),
    });

    *body = Body::new(ForwardedBody {
        first,
        // The default is an empty body.
        rest: mem::take(body),
        length,
        upload: upload.clone(),
        copy,
        vouchers: vouchers.cloned(),
    });
    Ok(Some(upload))
}

/// Replaces a short body of a response by its content, if that has arrived. Returns whether the body is
/// then in memory, so that the middleware need not follow it.
pub(super) fn read_if_arrived(body: &mut Body) -> bool {
    let length = body.size_hint().exact();
    if length.is_none_or(|bytes| bytes > SHORT_RESPONSE_BYTES_MAX) {
        return false;
    }

    let Some(mut first) = body.frame().now_or_never().flatten() else {
        return body.is_end_stream();
    };
    if body.is_end_stream()
        && let Some(data) = first.as_mut().ok().and_then(Frame::data_mut)
    {
        *body = Body::from(mem::take(data));
        return true;
    }

    let frames = stream::iter([first]).chain(BodyStream::new(mem::take(body)));
    *body = Body::new(StreamBody::new(frames));
    false
}

/// The state of a body that is still arriving.
pub(super) struct Upload {
    /// The error of reading the client's body, if there was one.
    failure: OnceLock<Error>,
    timeout: Option<Duration>,
    /// When the service has taken the last part of the body.
    progress: Mutex<Instant>,
}

impl Upload {
    /// Waits for the response of the service. If the client's body has failed, returns that error in
    /// place of the error that it causes in the call.
    pub(super) async fn watch<T>(
        &self,
        mut response: impl Future<Output = Result<T>> + Unpin,
    ) -> Result<T> {
        let result = loop {
            let Some(deadline) = self.deadline() else {
                break response.await;
            };
            match timeout_at(deadline, &mut response).await {
                Ok(result) => break result,
                Err(_late) if self.deadline() > Some(deadline) => {}
                Err(_late) => break Err(Error::of(&reasons::DEADLINE_EXCEEDED)),
            }
        };
        result.map_err(|error| self.failure.get().cloned().unwrap_or(error))
    }

    fn deadline(&self) -> Option<Instant> {
        Some(*self.progress.lock() + self.timeout?)
    }

    fn record_progress(&self) {
        *self.progress.lock() = Instant::now();
    }
}

/// The body of a request to a service. A mirror can get a copy.
struct ForwardedBody {
    /// A part that was read already.
    first: Option<Frame<Bytes>>,
    rest: Body,
    /// The bytes that are left, unless the body is sent in chunks.
    length: Option<u64>,
    upload: Arc<Upload>,
    copy: Option<BodyCopy>,
    vouchers: Option<Arc<Vouchers>>,
}

impl ForwardedBody {
    fn pass_on(&mut self, mut frame: Frame<Bytes>) -> Frame<Bytes> {
        self.upload.record_progress();
        if let Some(trailers) = frame.trailers_mut() {
            headers::filter_trailers(trailers);
            if let Some(vouchers) = &self.vouchers {
                vouchers.remove_from(trailers, &[]);
            }
        }
        if let (Some(left), Some(data)) = (&mut self.length, frame.data_ref()) {
            *left = left.saturating_sub(data.len() as u64);
        }
        if let Some(copy) = &mut self.copy {
            copy.send(&frame);
        }
        frame
    }

    fn fail(&mut self, error: axum::Error) -> axum::Error {
        // Without a call of `finish`, the mirror's copy of the body ends with an error.
        self.copy = None;
        let error = self.upload.failure.get_or_init(|| body_error(error));
        axum::Error::new(error.clone())
    }
}

impl http_body::Body for ForwardedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = match self.first.take() {
            Some(first) => Some(Ok(first)),
            None => ready!(Pin::new(&mut self.rest).poll_frame(cx)),
        };
        let frame = match frame {
            Some(Ok(frame)) => Some(self.pass_on(frame)),
            Some(Err(error)) => return Poll::Ready(Some(Err(self.fail(error)))),
            None => None,
        };

        // The HTTP client does not poll a body again after its trailers, or once `is_end_stream`
        // returns true.
        let has_ended = frame.as_ref().is_none_or(Frame::is_trailers) || self.is_end_stream();
        if has_ended && let Some(copy) = self.copy.take() {
            copy.finish();
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.length.map_or_else(SizeHint::new, SizeHint::with_exact)
    }
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, future::pending, pin::pin};

    use futures_util::{StreamExt, stream};
    use tokio::time::sleep;

    use super::*;

    /// A request whose body has ten parts, one every 50 seconds.
    fn slow_upload() -> (Body, Arc<Upload>) {
        let parts = stream::iter(0..10).then(|_| async {
            sleep(Duration::from_secs(50)).await;
            Ok::<_, Infallible>("a")
        });
        let mut request = Request::new(Body::from_stream(parts));
        let timeout = Some(Duration::from_secs(60));
        let upload = for_service(&mut request, None, timeout, None)
            .unwrap()
            .unwrap();
        (request.into_body(), upload)
    }

    #[tokio::test(start_paused = true)]
    async fn upload_that_keeps_sending_has_no_time_limit() {
        let (body, upload) = slow_upload();
        let service = pin!(catena_middleware::admit::body::read(body));
        assert_eq!(upload.watch(service).await.unwrap().len(), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn response_must_begin_a_minute_after_the_last_part_that_the_service_took() {
        for (parts_taken, seconds) in [(0, 60), (3, 210), (10, 560)] {
            let (mut body, upload) = slow_upload();
            let start = Instant::now();
            let service = pin!(async {
                for _ in 0..parts_taken {
                    body.frame().await.unwrap().unwrap();
                }
                pending::<Result<()>>().await
            });
            let error = upload.watch(service).await.unwrap_err();
            assert!(error.is(&reasons::DEADLINE_EXCEEDED), "{error}");
            assert_eq!(start.elapsed().as_secs(), seconds);
        }
    }

    #[tokio::test]
    async fn a_complete_request_is_no_upload() {
        for text in ["", "{}"] {
            let mut request = Request::new(Body::from(text));
            assert!(
                for_service(&mut request, None, None, None)
                    .unwrap()
                    .is_none()
            );
            let body = request.into_body().collect().await.unwrap();
            assert_eq!(body.to_bytes(), text);
        }
    }
}
