//! The check of one instance, over gRPC or HTTP.
//!
//! An instance without a health check is healthy, but frameworks say in many ways that they have
//! none: Kitex with `INTERNAL`, and some web frameworks with 500. So after such an error, the probe
//! asks for something that does not exist. If the answer is the same, there is no health check.

use std::{fmt, sync::Arc};

use bytes::{BufMut, Bytes, BytesMut};
use catena_http_client::{Attempt, Pool, ReceivedBody, RequestBody};
use http::{HeaderName, HeaderValue};
use http_body_util::{BodyExt, Full, Limited};
use prost::Message;
use tonic::{Code, body::Body};

use super::{Check, Options};
use crate::{Endpoint, balance::InstanceKey};

/// The default path for HTTP. It reports liveness.
const HTTP_PATH: &str = "/healthz";

/// The path that reports readiness, for instances that do not report it as their status. Only
/// status 503 counts, because a server without this path may answer with any other error.
const READINESS_PATH: &str = "/readyz";

const GRPC_PATH: &str = "/grpc.health.v1.Health/Check";

/// A path and a method that no instance has.
const UNKNOWN_HTTP_PATH: &str = "/catena-unknown-path";
const UNKNOWN_GRPC_PATH: &str = "/catena.Unknown/Check";

/// The largest response to a check, in bytes. Valid responses have a few bytes.
const RESPONSE_BYTES_MAX: usize = 4096;

/// The header of a gRPC message: one byte of flags and four of length.
const GRPC_HEADER_BYTES: usize = 5;

/// The id of the trace to which all health checks belong. The collector drops its spans.
#[doc(hidden)]
pub const TRACE_ID: u128 = 0xca7e_4a00_0000_0000_0000_0000_4ea1_7400;

/// Why a check has failed.
#[doc(hidden)]
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The instance does not answer in this protocol.
    #[error("{0}")]
    NoAnswer(String),
    #[error("{0}")]
    Unhealthy(String),
}

fn no_answer(cause: impl ToString) -> Failure {
    Failure::NoAnswer(cause.to_string())
}

/// Sends a health check.
async fn send(
    pool: &Pool,
    key: InstanceKey,
    endpoint: &Endpoint,
    request: http::Request<Body>,
) -> Result<http::Response<ReceivedBody>, Failure> {
    let (head, body) = request.into_parts();
    let attempt = Attempt {
        trace: unsampled_headers().collect(),
        head: &head,
        body: RequestBody::single_use(body),
        timeout: None,
        may_be_stream: false,
    };
    let sent = pool.send(key.0, &endpoint.for_client(), attempt).await;
    sent.map_err(|failure| no_answer(failure.reason))
}

/// Headers that tell the agents of OpenTelemetry and Zipkin not to record a health check.
#[doc(hidden)]
pub fn unsampled_headers() -> impl Iterator<Item = (HeaderName, HeaderValue)> {
    let headers = [
        (
            "traceparent",
            "00-ca7e4a0000000000000000004ea17400-0000000000000001-00",
        ),
        ("b3", "0"),
    ];
    let convert = |(name, text)| {
        (
            HeaderName::from_static(name),
            HeaderValue::from_static(text),
        )
    };
    headers.into_iter().map(convert)
}

/// `grpc.health.v1.HealthCheckRequest`.
#[derive(Clone, PartialEq, Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

/// `grpc.health.v1.HealthCheckResponse`.
#[derive(Clone, PartialEq, Message)]
struct HealthCheckResponse {
    /// 1 is `SERVING`, and 2 is `NOT_SERVING`.
    #[prost(int32, tag = "1")]
    status: i32,
}

/// Checks instances over one protocol.
pub(crate) trait Probe: Send + Sync {
    /// Checks one instance. The error describes the failure. The caller sets a timeout.
    fn probe(
        &self,
        key: InstanceKey,
        endpoint: &Endpoint,
    ) -> impl Future<Output = Result<(), Failure>> + Send;
}

/// Checks with gRPC's health service.
#[derive(Debug)]
pub(crate) struct GrpcProbe {
    pool: Arc<Pool>,
    check: Check,
}

impl GrpcProbe {
    pub(crate) fn new(pool: Arc<Pool>, options: &Options) -> Self {
        let check = options.check.clone();
        Self { pool, check }
    }

    async fn ask(
        &self,
        key: InstanceKey,
        endpoint: &Endpoint,
        service: &str,
    ) -> Result<(), Failure> {
        let answer = self.call(key, endpoint, GRPC_PATH, service).await?;
        let is_healthy = match answer.is_healthy() {
            Some(is_healthy) => is_healthy,
            None => answer == self.call(key, endpoint, UNKNOWN_GRPC_PATH, service).await?,
        };
        if is_healthy {
            return Ok(());
        }
        Err(Failure::Unhealthy(format!(
            "the gRPC health check returned {answer}"
        )))
    }

    async fn call(
        &self,
        key: InstanceKey,
        endpoint: &Endpoint,
        path: &str,
        service: &str,
    ) -> Result<GrpcAnswer, Failure> {
        let body = Body::new(Full::new(encode_request(service)));
        let request = http::Request::post(path)
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("grpc-timeout", "10S")
            .body(body)
            .map_err(no_answer)?;

        let (head, body) = send(&self.pool, key, endpoint, request).await?.into_parts();
        if head.status != http::StatusCode::OK {
            return Ok(GrpcAnswer::Http(head.status.as_u16()));
        }

        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_err(no_answer)?;
        let trailers = body.trailers().unwrap_or(&head.headers);
        let code = trailers
            .get("grpc-status")
            .or(head.headers.get("grpc-status"));
        let code = code.map_or(Code::Unknown, |code| Code::from_bytes(code.as_bytes()));
        Ok(GrpcAnswer::new(code, &body.to_bytes()))
    }
}

impl Probe for GrpcProbe {
    async fn probe(&self, key: InstanceKey, endpoint: &Endpoint) -> Result<(), Failure> {
        match &self.check {
            Check::Ask(service) => {
                let service = service.as_deref().unwrap_or_default();
                self.ask(key, endpoint, service).await
            }
            Check::Connect => accepts_connection(endpoint).await,
        }
    }
}

/// Checks with a GET request.
#[derive(Debug)]
pub(crate) struct HttpProbe {
    pool: Arc<Pool>,
    check: Check,
}

impl HttpProbe {
    pub(crate) fn new(pool: Arc<Pool>, options: &Options) -> Self {
        let check = options.check.clone();
        Self { pool, check }
    }
}

impl Probe for HttpProbe {
    async fn probe(&self, key: InstanceKey, endpoint: &Endpoint) -> Result<(), Failure> {
        let path = match &self.check {
            Check::Ask(path) => path.as_deref().unwrap_or(HTTP_PATH),
            Check::Connect => return accepts_connection(endpoint).await,
        };
        let get = async |path: &str| {
            let request = http::Request::get(path).body(Body::empty());
            let request = request.map_err(no_answer)?;
            let response = send(&self.pool, key, endpoint, request).await?;
            Ok::<_, Failure>(response.status().as_u16())
        };

        let status = get(path).await?;
        let is_healthy = match is_healthy_status(status) {
            Some(is_healthy) => is_healthy,
            // A path that the caller has named must exist.
            None => self.check == Check::Ask(None) && get(UNKNOWN_HTTP_PATH).await? == status,
        };
        if !is_healthy {
            return Err(Failure::Unhealthy(format!("GET {path} returned {status}")));
        }
        if self.check == Check::Ask(None) && get(READINESS_PATH).await == Ok(503) {
            return Err(Failure::Unhealthy(format!(
                "GET {READINESS_PATH} returned 503"
            )));
        }
        Ok(())
    }
}

/// `None` for a status that can also mean "no such path".
fn is_healthy_status(status: u16) -> Option<bool> {
    match status {
        500 | 501 => None,
        429 | 502.. => Some(false),
        _ => Some(true),
    }
}

/// Opens a TCP connection. The caller sets a timeout.
#[doc(hidden)]
pub async fn accepts_connection(endpoint: &Endpoint) -> Result<(), Failure> {
    let connected = catena_http_client::connect(&endpoint.host, endpoint.port).await;
    connected.map(drop).map_err(no_answer)
}

/// Whether the machine of an endpoint answers that nothing listens there. The caller sets a timeout.
#[doc(hidden)]
pub async fn refuses_connection(endpoint: &Endpoint) -> bool {
    let connected = catena_http_client::connect(&endpoint.host, endpoint.port).await;
    connected.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
}

/// Encodes the request as a gRPC message.
fn encode_request(service: &str) -> Bytes {
    let request = HealthCheckRequest {
        service: service.to_owned(),
    };
    let mut bytes = BytesMut::with_capacity(GRPC_HEADER_BYTES + request.encoded_len());
    bytes.put_u8(0);
    // A service name never reaches 4 GiB.
    bytes.put_u32(u32::try_from(request.encoded_len()).unwrap_or(u32::MAX));
    bytes.extend_from_slice(&request.encode_to_vec());
    bytes.freeze()
}

/// The answer to a call of the health service.
#[derive(Debug, PartialEq, Eq)]
enum GrpcAnswer {
    Serving,
    NotServing,
    /// An error, or a success that has neither of these two states.
    Status(Code),
    /// An HTTP status other than 200, as from a server that has gRPC beside other routes.
    Http(u16),
}

impl GrpcAnswer {
    fn new(code: Code, body: &[u8]) -> Self {
        let message = body.get(GRPC_HEADER_BYTES..).unwrap_or_default();
        match (
            code,
            HealthCheckResponse::decode(message)
                .unwrap_or_default()
                .status,
        ) {
            (Code::Ok, 1) => Self::Serving,
            (Code::Ok, 2) => Self::NotServing,
            _ => Self::Status(code),
        }
    }

    /// `None` for an answer that can also mean "no such method".
    fn is_healthy(&self) -> Option<bool> {
        match self {
            Self::Serving | Self::Status(Code::NotFound | Code::Unimplemented) => Some(true),
            // kratos and go-zero authenticate checks like any other call.
            Self::Status(Code::PermissionDenied | Code::Unauthenticated) => Some(true),
            Self::NotServing
            | Self::Status(Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted) => {
                Some(false)
            }
            Self::Status(_) => None,
            Self::Http(status) => is_healthy_status(*status),
        }
    }
}

impl fmt::Display for GrpcAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Serving => f.write_str("SERVING"),
            Self::NotServing => f.write_str("NOT_SERVING"),
            Self::Status(Code::Ok) => f.write_str("UNKNOWN"),
            Self::Status(code) => write!(f, "the error {code:?}"),
            Self::Http(status) => write!(f, "the HTTP status {status}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checks_belong_to_one_trace_that_is_not_sampled() {
        let headers = http::HeaderMap::from_iter(unsampled_headers());
        let header = headers["traceparent"].to_str().unwrap();
        let context = catena_telemetry::trace::SpanContext::from_traceparent(header).unwrap();
        assert_eq!((context.trace, context.is_sampled()), (TRACE_ID, false));
    }

    #[test]
    fn request_is_encoded_as_grpc_message() {
        assert_eq!(encode_request(""), &[0, 0, 0, 0, 0][..]);
        assert_eq!(encode_request("a"), &[0, 0, 0, 0, 3, 10, 1, b'a'][..]);
    }

    #[test]
    fn serving_unimplemented_and_unauthenticated_are_healthy() {
        let serving = [0, 0, 0, 0, 2, 8, 1];
        let not_serving = [0, 0, 0, 0, 2, 8, 2];
        let judge = |code, body: &[u8]| GrpcAnswer::new(Code::from_i32(code), body).is_healthy();
        assert_eq!(judge(0, &serving), Some(true));
        for code in [5, 7, 12, 16] {
            assert_eq!(judge(code, &[]), Some(true), "{code}");
        }
        assert_eq!(judge(0, &not_serving), Some(false));
        assert_eq!(judge(14, &[]), Some(false));
        for code in [0, 2, 13, 12007] {
            assert_eq!(judge(code, &[]), None, "{code}");
        }
    }
}
