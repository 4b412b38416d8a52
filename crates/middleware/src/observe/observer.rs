//! [`RequestObserver`]: reports how a request ended.

use std::{
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use http::{Response, StatusCode};
use http_body::{Body as _, Frame, SizeHint};
use tonic::{Code, Status};

use super::{AccessLog, RequestMetrics, log, span};
use crate::{
    error::{Error, table},
    protocol::{Protocol, grpc_code, http_status},
    recover,
    request::RequestContext,
};

/// The status of requests whose client disconnected, as in nginx.
const CLIENT_CLOSED_REQUEST: u16 = 499;

/// The status of requests whose handler panicked.
const PANICKED: u16 = 500;

/// The status in the log and the metrics if a response body failed after its headers were sent,
/// unless the client is the cause. gRPC calls have a status of their own.
const BODY_FAILED: u16 = 500;

/// The client's address. The server adds it to the extensions of each request. Behind trusted proxies,
/// it is the address that they report, with port 0 if they report no port.
#[derive(Clone, Copy, Debug)]
pub struct Peer(pub SocketAddr);

/// An extension of responses whose body is still arriving from another service, even if its length is
/// known. Bodies of known length without this extension are in memory.
#[derive(Clone, Copy, Debug)]
pub struct StreamedBody;

/// How a request ended.
pub(crate) struct Outcome {
    pub(crate) status: u16,
    pub(crate) grpc: Option<Code>,
    pub(crate) bytes: u64,
    pub(crate) duration: Duration,
}

/// Reports one request exactly once.
pub(crate) struct RequestObserver {
    context: Arc<RequestContext>,
    metrics: Arc<RequestMetrics>,
    peer: Option<SocketAddr>,
    /// Whether the request was made by another request of this process, whose log line covers both.
    is_nested: bool,
    /// The bytes of the response body that were sent.
    bytes: u64,
    /// The time until the head of a response whose body follows later.
    latency: Option<Duration>,
    /// The status if the client leaves now. A server error stays one, even if nobody reads its body.
    status_if_dropped: u16,
    reported: bool,
    pub(crate) access_log: Option<AccessLog>,
}

impl RequestObserver {
    pub(crate) fn start(
        context: Arc<RequestContext>,
        metrics: Arc<RequestMetrics>,
        peer: Option<Peer>,
    ) -> Self {
        metrics.start(context.protocol());
        Self {
            peer: peer.map(|Peer(address)| address),
            is_nested: RequestContext::current().is_some(),
            context,
            metrics,
            bytes: 0,
            latency: None,
            status_if_dropped: CLIENT_CLOSED_REQUEST,
            reported: false,
            access_log: None,
        }
    }

    /// Reports the request when the response has been sent. A response of known length is reported
    /// at once, unless it is a [`StreamedBody`].
    pub(crate) fn observe(mut self, response: Response<Body>) -> Response<Body> {
        let (head, body) = response.into_parts();
        let protocol = self.context.protocol();
        let grpc = grpc_code(&head.headers);
        let status = http_status(protocol, head.status, grpc);

        // The status of a gRPC response can follow in the trailers.
        let is_status_known = protocol == Protocol::Http || grpc.is_some();
        let is_streamed = head.extensions.get::<StreamedBody>().is_some();
        let is_complete = is_status_known && !is_streamed;
        let known_length = body.size_hint().exact().filter(|_| is_complete);
        if let Some(bytes) = known_length.or_else(|| body.is_end_stream().then_some(0)) {
            self.bytes = bytes;
            self.report(status, grpc);
            return Response::from_parts(head, body);
        }

        self.latency = Some(self.context.started().elapsed());
        if is_status_known && status >= log::SERVER_ERROR_MIN {
            self.status_if_dropped = status;
        }

        let body = Body::new(ObservedBody {
            body,
            status: head.status,
            grpc,
            observer: self,
            failure: None,
        });
        Response::from_parts(head, body)
    }

    /// Reports a call within this process, which has no response body.
    pub(crate) fn finish_local(mut self, failed: Option<&Status>) {
        let code = failed.map_or(Code::Ok, Status::code);
        self.report(table::http_from_grpc(code), Some(code));
    }

    fn panicked(&mut self, error: &Error) {
        if !self.reported {
            self.metrics.count_panic();
            self.context.set_error(error);
        }
        self.report(PANICKED, None);
    }

    fn report(&mut self, status: u16, grpc: Option<Code>) {
        if std::mem::replace(&mut self.reported, true) {
            return;
        }

        let outcome = Outcome {
            status,
            grpc,
            bytes: self.bytes,
            duration: self.context.started().elapsed(),
        };
        self.metrics.finish(&self.context, &outcome);

        let latency = self.latency.unwrap_or(outcome.duration);
        let recorded = span::finish(&self.context, &outcome, latency, self.peer);
        let write = || log::write(&self.context, &outcome, self.peer, self.access_log.as_ref());
        match recorded {
            _ if self.is_nested => {}
            Some(span) => span.in_scope(write),
            None => write(),
        }
    }
}

impl Drop for RequestObserver {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.panicked(&Error::internal("panic"));
        } else {
            self.report(self.status_if_dropped, None);
        }
    }
}

/// A response body that reports its end.
struct ObservedBody {
    body: Body,
    status: StatusCode,
    grpc: Option<Code>,
    observer: RequestObserver,
    /// The error for the next poll.
    failure: Option<axum::Error>,
}

impl ObservedBody {
    fn report_end(&mut self) {
        let status = http_status(self.observer.context.protocol(), self.status, self.grpc);
        self.observer.report(status, self.grpc);
    }

    /// Reports that the body has failed. Returns the trailers with the status of a gRPC call, or else
    /// the error for the server, which closes the stream or the connection.
    fn report_failure(&mut self, error: axum::Error) -> Result<Frame<Bytes>, axum::Error> {
        let error = match Error::find(&error) {
            Some(error) => error.clone(),
            None => Error::internal(error),
        };
        self.observer.context.set_error(&error);

        let status = match error.code() {
            // For example, the client's token was revoked.
            code @ 400..500 => code,
            _ => BODY_FAILED,
        };

        let last = self.observer.context.protocol().error_frame(error);
        match last.as_ref().ok().and_then(Frame::trailers_ref) {
            Some(trailers) => {
                self.grpc = grpc_code(trailers);
                self.body = Body::empty();
                self.report_end();
            }
            None => self.observer.report(status, self.grpc),
        }
        last
    }
}

impl http_body::Body for ObservedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = &mut *self;
        if let Some(error) = this.failure.take() {
            return Poll::Ready(Some(Err(error)));
        }

        // Streams are produced after the handler has returned, so they need the same protection
        // from panics, and the same span.
        let poll = || recover::catch_poll(|| Pin::new(&mut this.body).poll_frame(cx));
        let polled = this.observer.context.span().in_scope(poll);
        let frame = match polled {
            Ok(polled) => ready!(polled),
            Err(error) => {
                this.observer.panicked(&error);
                return Poll::Ready(Some(Err(axum::Error::new(error))));
            }
        };

        match frame {
            Some(Ok(frame)) => {
                if let Some(data) = frame.data_ref() {
                    this.observer.bytes += data.len() as u64;
                }
                if let Some(trailers) = frame.trailers_ref() {
                    this.grpc = grpc_code(trailers).or(this.grpc);
                }
                // hyper does not poll a body that has reported its end.
                if frame.is_trailers() || this.body.is_end_stream() {
                    this.report_end();
                }
                Poll::Ready(Some(Ok(frame)))
            }
            Some(Err(error)) => match this.report_failure(error) {
                Ok(trailers) => Poll::Ready(Some(Ok(trailers))),
                Err(error) => {
                    // At an error, hyper discards what it has not written yet, even the status. It
                    // writes when the body is pending.
                    this.failure = Some(error);
                    cx.waker().wake_by_ref();
                    Poll::Pending
                }
            },
            None => {
                this.report_end();
                Poll::Ready(None)
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.failure.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use catena_telemetry::metrics::Registry;
    use http::{HeaderMap, HeaderName, HeaderValue};
    use http_body_util::{BodyExt, Full};

    use super::*;
    use crate::{error::reasons, request::context::LoggedError};

    /// A body of unknown length that reports its end with its only frame, like an HTTP/2 response of
    /// another service.
    struct OneFrame(Option<Bytes>);

    impl http_body::Body for OneFrame {
        type Data = Bytes;
        type Error = Infallible;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _cx: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
            Poll::Ready(self.0.take().map(|data| Ok(Frame::data(data))))
        }

        fn is_end_stream(&self) -> bool {
            self.0.is_none()
        }
    }

    /// Reads the first frames of a response, and drops the rest. Returns the metrics.
    async fn metrics_after(frames: usize, response: Response<Body>) -> String {
        let registry = Registry::new().unwrap();
        let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
        let context = RequestContext::new(&http::Request::new(()));
        let observer = RequestObserver::start(context, metrics, None);
        let mut response = observer.observe(response);
        for _ in 0..frames {
            response.body_mut().frame().await.unwrap().unwrap();
        }
        drop(response);
        registry.render().unwrap()
    }

    #[tokio::test]
    async fn a_response_is_complete_after_its_last_frame() {
        let only = Body::new(OneFrame(Some("x".into())));
        let text = metrics_after(1, Response::new(only)).await;
        assert!(text.contains("status=\"200\"} 1"), "{text}");

        let frames = ["x", "y"].map(Ok::<_, Infallible>);
        let longer = Body::from_stream(futures_util::stream::iter(frames));
        let text = metrics_after(1, Response::new(longer)).await;
        assert!(text.contains("status=\"499\"} 1"), "{text}");
    }

    #[tokio::test]
    async fn a_streamed_response_of_known_length_can_be_incomplete() {
        for (is_streamed, frames, status) in [(false, 0, 200), (true, 0, 499), (true, 1, 200)] {
            let mut response = Response::new(Body::from("x"));
            if is_streamed {
                response.extensions_mut().insert(StreamedBody);
            }
            let text = metrics_after(frames, response).await;
            let expected = format!("status=\"{status}\"}} 1");
            assert!(text.contains(&expected), "{expected} in {text}");
        }
    }

    #[tokio::test]
    async fn a_server_error_counts_even_if_its_body_is_not_read() {
        let response = Response::builder().status(502).extension(StreamedBody);
        let text = metrics_after(0, response.body(Body::from("x")).unwrap()).await;
        assert!(text.contains("status=\"502\"} 1"), "{text}");
    }

    #[tokio::test]
    async fn a_grpc_response_of_known_length_can_fail_in_its_trailers() {
        let registry = Registry::new().unwrap();
        let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
        let request = http::Request::builder().header("content-type", "application/grpc");
        let context = RequestContext::new(&request.body(()).unwrap());
        let observer = RequestObserver::start(context, metrics, None);
        let status = (HeaderName::from_static("grpc-status"), HeaderValue::from(5));
        let trailers = HeaderMap::from_iter([status]);
        let body = Full::new(Bytes::from("x")).with_trailers(async { Some(Ok(trailers)) });
        let response = observer.observe(Response::new(Body::new(body)));
        response.into_body().collect().await.unwrap();
        let text = registry.render().unwrap();
        assert!(text.contains("status=\"404\"} 1"), "{text}");
    }

    /// A response that fails after its first frame. Returns the error for the log, and the metrics.
    async fn failed_response(error: axum::Error) -> (LoggedError, String) {
        let registry = Registry::new().unwrap();
        let metrics = Arc::new(RequestMetrics::register(&registry).unwrap());
        let context = RequestContext::new(&http::Request::new(()));
        let observer = RequestObserver::start(context.clone(), metrics, None);

        let frames = futures_util::stream::iter([Ok("x"), Err(error)]);
        let mut body = ObservedBody {
            failure: None,
            body: Body::from_stream(frames),
            status: StatusCode::OK,
            grpc: None,
            observer,
        };
        body.frame().await.unwrap().unwrap();
        assert!(body.frame().await.unwrap().is_err());
        assert_eq!(body.observer.bytes, 1);
        (context.error().unwrap(), registry.render().unwrap())
    }

    #[tokio::test]
    async fn a_failed_response_is_reported_with_its_cause() {
        let lost = std::io::Error::other("connection lost");
        let (error, metrics) = failed_response(axum::Error::new(lost)).await;
        assert_eq!(error.reason, "INTERNAL");
        assert_eq!(error.causes.unwrap(), "connection lost");
        assert!(metrics.contains("status=\"500\"} 1"), "{metrics}");
    }

    #[tokio::test]
    async fn a_response_that_fails_because_of_the_client_is_a_client_error() {
        let refused = Error::of(&reasons::UNAUTHENTICATED);
        let (error, metrics) = failed_response(axum::Error::new(refused)).await;
        assert_eq!(error.reason, "UNAUTHENTICATED");
        assert!(metrics.contains("status=\"401\"} 1"), "{metrics}");
    }
}
