//! The check of one instance, over gRPC or HTTP.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use catena_http_client::{Attempt, Pool, ReceivedBody, RequestBody};
use http::{HeaderName, HeaderValue};
use http_body_util::{BodyExt, Full, Limited};
use prost::Message;
use tokio::net::TcpStream;
use tonic::body::Body;

use super::{Check, Options};
use crate::{
    Endpoint,
    balance::{Class, InstanceKey},
};

/// The default path for HTTP. It reports liveness.
const HTTP_PATH: &str = "/healthz";

/// The path that reports readiness, for instances that do not report it as their status. Only
/// status 503 counts, because a server without this path may answer with any other error.
const READINESS_PATH: &str = "/readyz";

const GRPC_PATH: &str = "/grpc.health.v1.Health/Check";

/// The largest response to a check, in bytes. Valid responses have a few bytes.
const RESPONSE_BYTES_MAX: usize = 4096;

/// The header of a gRPC message: one byte of flags and four of length.
const GRPC_HEADER_BYTES: usize = 5;

/// The id of the trace to which all health checks belong. The collector drops its spans.
#[doc(hidden)]
pub const TRACE_ID: u128 = 0xca7e_4a00_0000_0000_0000_0000_4ea1_7400;

/// Sends a health check.
async fn send(
    pool: &Pool,
    key: InstanceKey,
    endpoint: &Endpoint,
    request: http::Request<Body>,
) -> Result<http::Response<ReceivedBody>, String> {
    let (head, body) = request.into_parts();
    let attempt = Attempt {
        trace: unsampled_headers().collect(),
        head: &head,
        body: RequestBody::single_use(body),
        timeout: None,
    };
    let sent = pool.send(key.0, &endpoint.for_client(), attempt).await;
    sent.map_err(|failure| failure.reason)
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
    /// 1 is `SERVING`.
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
    ) -> impl Future<Output = Result<(), String>> + Send;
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

    async fn query(
        &self,
        key: InstanceKey,
        endpoint: &Endpoint,
        service: &str,
    ) -> Result<(), String> {
        let body = Body::new(Full::new(encode_request(service)));
        let request = http::Request::post(GRPC_PATH)
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            // Calls without a timeout may open further connections.
            .header("grpc-timeout", "10S")
            .body(body)
            .map_err(|error| error.to_string())?;

        let (head, body) = send(&self.pool, key, endpoint, request).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_err(|error| error.to_string())?;
        let trailers = body.trailers().unwrap_or(&head.headers);
        let code = trailers
            .get("grpc-status")
            .or(head.headers.get("grpc-status"));
        let code = code.and_then(|code| code.to_str().ok()?.parse().ok());
        check_response(code, &body.to_bytes())
    }
}

impl Probe for GrpcProbe {
    async fn probe(&self, key: InstanceKey, endpoint: &Endpoint) -> Result<(), String> {
        match &self.check {
            Check::Ask(service) => {
                let service = service.as_deref().unwrap_or_default();
                self.query(key, endpoint, service).await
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
    async fn probe(&self, key: InstanceKey, endpoint: &Endpoint) -> Result<(), String> {
        let path = match &self.check {
            Check::Ask(path) => path.as_deref().unwrap_or(HTTP_PATH),
            Check::Connect => return accepts_connection(endpoint).await,
        };
        let get = async |path: &str| {
            let request = http::Request::get(path).body(Body::empty());
            let request = request.map_err(|error| error.to_string())?;
            let response = send(&self.pool, key, endpoint, request).await?;
            Ok::<_, String>(response.status().as_u16())
        };

        let status = get(path).await?;
        if let Class::Failure | Class::Unreachable = Class::of_http(status) {
            return Err(format!("GET {path} returned {status}"));
        }
        if self.check == Check::Ask(None) && get(READINESS_PATH).await == Ok(503) {
            return Err(format!("GET {READINESS_PATH} returned 503"));
        }
        Ok(())
    }
}

async fn accepts_connection(endpoint: &Endpoint) -> Result<(), String> {
    let connected = TcpStream::connect(endpoint.address()).await;
    connected.map(drop).map_err(|error| error.to_string())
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

/// Evaluates the gRPC status and the response message.
fn check_response(code: Option<i32>, body: &[u8]) -> Result<(), String> {
    match code {
        Some(0) => {
            let message = body.get(GRPC_HEADER_BYTES..).unwrap_or_default();
            let response =
                HealthCheckResponse::decode(message).map_err(|error| error.to_string())?;
            match response.status {
                1 => Ok(()),
                status => Err(format!("not serving (status {status})")),
            }
        }
        // `NOT_FOUND` or `UNIMPLEMENTED`: the instance does not know the service or the check.
        // `PERMISSION_DENIED` or `UNAUTHENTICATED`: kratos and go-zero authenticate checks like any
        // other call.
        Some(5 | 7 | 12 | 16) => Ok(()),
        Some(code) => Err(format!("gRPC status {code}")),
        None => Err("the response has no gRPC status".to_owned()),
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
        assert_eq!(check_response(Some(0), &serving), Ok(()));
        for code in [5, 7, 12, 16] {
            assert_eq!(check_response(Some(code), &[]), Ok(()), "{code}");
        }
        assert!(check_response(Some(0), &not_serving).is_err());
        assert!(check_response(Some(0), &[]).is_err(), "status 0 is unknown");
        assert!(check_response(Some(0), &[0, 0, 0, 0, 2, 0xff, 0xff]).is_err());
        assert!(check_response(Some(14), &[]).is_err());
        assert!(check_response(None, &serving).is_err());
    }
}
