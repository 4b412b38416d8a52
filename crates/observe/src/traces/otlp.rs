//! OpenTelemetry's protocol, over HTTP and gRPC.

use std::{
    convert::Infallible,
    future::ready,
    io::Read,
    sync::Arc,
    task::{Context, Poll},
};

use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    response::{IntoResponse, Response},
    routing::{future::RouteFuture, post},
};
use bytes::Bytes;
use catena_middleware::{Error, Result, protocol::Protocol, reasons};
use catena_telemetry::trace::otlp::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use flate2::read::MultiGzDecoder;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use http_body_util::{BodyExt, Full};
use prost::Message;
use serde_json::json;
use tonic::{codegen::Service, server::NamedService};

use super::{
    ids::invalid,
    ingest::{Ingest, REQUEST_BYTES_MAX},
    repair,
};

pub(super) const HTTP_PATH: &str = "/v1/traces";
pub(super) const GRPC_PATH: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

const PROTOBUF: &str = "application/x-protobuf";
const JSON: &str = "application/json";

const REJECTION: &str =
    "a span needs a trace id of 16 bytes, a span id of 8 bytes and a start time, none of them 0";

/// `google.rpc.Status`, the body of an error over HTTP. OTLP does not use its code.
#[derive(Message)]
struct Failure {
    #[prost(string, tag = "2")]
    message: String,
}

pub(super) fn http_routes(ingest: &Arc<Ingest>) -> Router {
    let router = Router::new().route(HTTP_PATH, post(export_http));
    router.with_state(ingest.clone())
}

pub(super) fn grpc_routes(ingest: &Arc<Ingest>) -> Router {
    let router = Router::new().route(GRPC_PATH, post(export_grpc));
    router.with_state(ingest.clone())
}

async fn export_http(
    State(ingest): State<Arc<Ingest>>,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let text = |name| headers.get(name).and_then(|it| it.to_str().ok());
    let kind = text(header::CONTENT_TYPE).and_then(|it| it.split(';').next());
    let kind = kind.unwrap_or_default().trim().to_ascii_lowercase();
    // The middleware has undone gzip.
    let is_plain =
        text(header::CONTENT_ENCODING).is_none_or(|it| it.eq_ignore_ascii_case("identity"));
    let result = match &*kind {
        PROTOBUF if is_plain => ingest.accept(body, from_protobuf).await,
        JSON if is_plain => ingest.accept(body, from_json).await,
        _ => Err(
            Error::of(&reasons::UNSUPPORTED_MEDIA_TYPE).with_message(format!(
                "expected {PROTOBUF} or {JSON}, uncompressed or with gzip"
            )),
        ),
    };
    http_response(result, kind != PROTOBUF)
}

fn http_response(result: Result<i64>, is_json: bool) -> Response {
    let code = result.as_ref().map_or_else(Error::code, |_| 200);
    let body = match (result.map_err(|error| error.message().to_owned()), is_json) {
        (Ok(rejected), false) => answer(rejected),
        (Ok(0), true) => "{}".into(),
        (Ok(rejected), true) => {
            let partial = json!({"rejectedSpans": rejected.to_string(), "errorMessage": REJECTION});
            json!({"partialSuccess": partial}).to_string().into()
        }
        (Err(message), false) => Failure { message }.encode_to_vec(),
        (Err(message), true) => json!({"message": message}).to_string().into(),
    };
    let status = StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let kind = [(header::CONTENT_TYPE, if is_json { JSON } else { PROTOBUF })];
    let mut response = (status, kind, body).into_response();
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(header::RETRY_AFTER, 1.into());
    }
    response
}

fn answer(rejected_spans: i64) -> Vec<u8> {
    let partial_success = (rejected_spans > 0).then(|| ExportTracePartialSuccess {
        rejected_spans,
        error_message: REJECTION.to_owned(),
    });
    ExportTraceServiceResponse { partial_success }.encode_to_vec()
}

fn from_protobuf(body: Bytes) -> Result<ExportTraceServiceRequest> {
    let repaired = |_strict| Message::decode(&*repair::protobuf(&body));
    let request = Message::decode(body.clone()).or_else(repaired);
    request.map_err(|error| invalid(format!("the request is not OTLP: {error}")))
}

fn from_json(body: Bytes) -> Result<ExportTraceServiceRequest> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body);
    // Unknown fields are ignored, so a request with other names seems to be empty.
    let strict = serde_json::from_slice::<ExportTraceServiceRequest>(body).ok();
    let request = match strict.filter(|it| !it.resource_spans.is_empty()) {
        Some(request) => Ok(request),
        None => repair::json(body).and_then(|text| serde_json::from_str(&text)),
    };
    request.map_err(|error| invalid(format!("the request is not OTLP: {error}")))
}

/// The gRPC service. The generated server would decompress only with a feature of tonic that all
/// other clients and servers would then compile too.
#[derive(Clone)]
pub(super) struct TraceService(pub(super) Router);

impl NamedService for TraceService {
    const NAME: &'static str = "opentelemetry.proto.collector.trace.v1.TraceService";
}

impl Service<http::Request<tonic::body::Body>> for TraceService {
    type Response = Response;
    type Error = Infallible;
    type Future = RouteFuture<Infallible>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<tonic::body::Body>) -> Self::Future {
        self.0.call(request)
    }
}

async fn export_grpc(State(ingest): State<Arc<Ingest>>, request: Request) -> Response {
    let encoding = request.headers().get("grpc-encoding");
    let result = match encoding.is_none_or(|it| it == "gzip" || it == "identity") {
        true => ingest.accept(request.into_body(), from_grpc).await,
        false => {
            Err(Error::of(&reasons::UNIMPLEMENTED).with_message("the only compression is gzip"))
        }
    };
    let mut response = match result {
        Ok(rejected) => grpc_response(&answer(rejected)),
        Err(error) => Protocol::Grpc.error_response(error),
    };
    let accepted = HeaderValue::from_static("gzip");
    response
        .headers_mut()
        .insert("grpc-accept-encoding", accepted);
    response
}

fn grpc_response(message: &[u8]) -> Response {
    let length = (message.len() as u32).to_be_bytes();
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", 0.into());
    let body = Full::new(Bytes::from([&[0], &length[..], message].concat()));
    let body = Body::new(body.with_trailers(ready(Some(Ok(trailers)))));
    ([(header::CONTENT_TYPE, "application/grpc")], body).into_response()
}

/// A message has a flag for compression and its length before it.
fn from_grpc(body: Bytes) -> Result<ExportTraceServiceRequest> {
    let head = body
        .split_first_chunk()
        .filter(|([_, length @ ..], message): &(&[u8; 5], _)| {
            u32::from_be_bytes(*length) as usize == message.len()
        });
    match head {
        Some(([0, ..], _)) => from_protobuf(body.slice(5..)),
        Some(([1, ..], compressed)) => {
            let mut message = Vec::new();
            let mut gzip = MultiGzDecoder::new(compressed).take(REQUEST_BYTES_MAX as u64 + 1);
            match gzip.read_to_end(&mut message) {
                Ok(..=REQUEST_BYTES_MAX) => from_protobuf(message.into()),
                Ok(_) => Err(Error::of(&reasons::BODY_TOO_LARGE)),
                Err(error) => Err(invalid(format!("the message is not gzip: {error}"))),
            }
        }
        _ => Err(invalid("the request is not one message of gRPC")),
    }
}
