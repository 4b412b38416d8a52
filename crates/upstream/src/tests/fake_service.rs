//! [`FakeService`]: answers requests as a test says, without a network.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use catena_middleware::{Error, Result, protocol::Protocol, reasons};
use catena_registry::{
    ServiceName,
    channel::{self, Call, CallOptions},
};
use futures_util::stream;
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use serde_json::{Value, json};
use tonic::{Code, Status, body::Body};

use crate::{ProtectedClient, RequestSender, Upstream, UpstreamSettings, Upstreams};

/// The answer to a request.
pub(super) enum Answer {
    /// Status 200, or gRPC status 0, with this content.
    Content(&'static str),
    /// An HTTP status, with a header.
    Http(u16, (&'static str, &'static str)),
    /// A gRPC status.
    Grpc(Code),
    /// The connection breaks.
    Lost,
    /// Status 200 with this content, after the service has received the next request.
    AfterNextRequest(&'static str),
    /// No answer.
    Never,
}

/// A service over gRPC or HTTP. Clones share it.
#[derive(Clone)]
pub(super) struct FakeService<const GRPC: bool> {
    answer: Arc<dyn Fn(usize) -> Answer + Send + Sync>,
    requests: Arc<AtomicUsize>,
}

pub(super) type HttpService = FakeService<false>;
pub(super) type GrpcService = FakeService<true>;

impl<const GRPC: bool> FakeService<GRPC> {
    /// `answer` gets the number of the request, which starts at 0.
    pub(super) fn new(answer: impl Fn(usize) -> Answer + Send + Sync + 'static) -> Self {
        Self {
            answer: Arc::new(answer),
            requests: Arc::default(),
        }
    }

    /// A client, with these settings for the service.
    pub(super) fn client(&self, settings: Value) -> ProtectedClient<Self> {
        upstream(&Upstreams::default(), settings).protect(self.clone())
    }

    /// The number of requests so far.
    pub(super) fn requests(&self) -> usize {
        self.requests.load(SeqCst)
    }
}

/// Applies settings for the service.
pub(super) fn upstream(upstreams: &Upstreams, settings: Value) -> Upstream {
    let settings: UpstreamSettings = serde_json::from_value(json!({ "shop": settings })).unwrap();
    upstreams.apply(&settings);
    upstreams.of(&ServiceName::new("shop").unwrap())
}

impl<const GRPC: bool> RequestSender for FakeService<GRPC> {
    const PROTOCOL: Protocol = match GRPC {
        true => Protocol::Grpc,
        false => Protocol::Http,
    };

    fn begin(&self, request: Request<Body>, options: CallOptions) -> Call {
        Call::new(request, options, None)
    }

    async fn send_once(&self, _call: &Call) -> Result<Response<Body>> {
        let number = self.requests.fetch_add(1, SeqCst);
        match (self.answer)(number) {
            Answer::Content(text) => Ok(content(text, GRPC)),
            Answer::Http(status, (name, value)) => {
                let response = Response::builder().status(status).header(name, value);
                Ok(response.body(Body::empty()).unwrap())
            }
            Answer::Grpc(code) => Ok(Status::new(code, "").into_http()),
            Answer::Lost => {
                let error = channel::Error::Lost {
                    instance: String::new(),
                    address: String::new(),
                    reason: String::new(),
                };
                Err(Error::of(&reasons::UPSTREAM_UNAVAILABLE).with_source(error))
            }
            Answer::AfterNextRequest(text) => {
                while self.requests() == number + 1 {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                Ok(content(text, GRPC))
            }
            Answer::Never => pending().await,
        }
    }
}

fn content(text: &'static str, is_grpc: bool) -> Response<Body> {
    let mut frames = vec![Ok::<_, Status>(Frame::data(Bytes::from(text)))];
    if is_grpc {
        let trailers = HeaderMap::from_iter([(
            http::HeaderName::from_static("grpc-status"),
            http::HeaderValue::from_static("0"),
        )]);
        frames.push(Ok(Frame::trailers(trailers)));
    }
    Response::new(Body::new(StreamBody::new(stream::iter(frames))))
}

/// A request for a path, or for a gRPC method.
pub(super) fn request(method: &str, path: &str, headers: &[(&str, &str)]) -> Request<Body> {
    let mut request = Request::builder().method(method).uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(Body::empty()).unwrap()
}

/// Reads a response: its content, and whether it is stale.
pub(super) async fn read(response: Response<Body>) -> (String, bool) {
    let is_stale = response.headers().contains_key("x-stale");
    let body = response.into_body().collect().await.unwrap();
    let text = String::from_utf8(body.to_bytes().to_vec()).unwrap();
    (text, is_stale)
}
