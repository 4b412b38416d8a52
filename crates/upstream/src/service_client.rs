//! [`ServiceClient`]: calls an HTTP service with JSON.

use std::{
    fmt::Display,
    time::{Duration, Instant},
};

use bytes::Bytes;
use catena_middleware::{
    Deadline, Error, Result,
    context::inject_headers,
    deadline::outbound_timeout,
    headers::IDEMPOTENCY_KEY,
    outbound::UNARY_LIMIT,
    protocol::{Protocol, Repeatable},
    reasons,
    validate::Violation,
};
use catena_registry::{
    ServiceName,
    channel::{Call, CallOptions, CallTimeout, HttpClient, retry_after},
};
use http::{Method, Request, Response, Uri, header};
use http_body_util::{BodyExt, Full, Limited};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value;
use tonic::{Code, Status, body::Body};

use crate::{ProtectedClient, RequestSender, ResponseDeadline, Upstream, grpc_client::send_once};

/// The longest response that is read.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// How much of an unexpected response is written to the log.
const LOGGED_BYTES_MAX: usize = 1 << 10;

/// A client of an HTTP service. Clones are cheap and share connections.
///
/// Requests carry the trace, the language and the remaining time of the request that is being
/// handled. Services in the registry also get its verified `Authorization` header. A response is
/// returned in one of these ways:
///
/// - an envelope `{"code": …, "message": …, "data": …}`: its `data`;
/// - other JSON: the whole response;
/// - no content, or an envelope whose `data` is null or `{}`: read it as `()`;
/// - an error of the service: with its status, reason, message and `Retry-After`, so a handler can
///   pass it on with `?`.
///
/// `GET`, `PUT` and `DELETE` are repeated if they fail in a way that may be temporary. Other
/// methods are only repeated [with an idempotency key](Self::with_idempotency_key).
#[derive(Clone, Debug)]
pub struct ServiceClient {
    http: ProtectedClient<HttpClient>,
    timeout: Duration,
    idempotency_key: Option<String>,
    /// Whether calls carry the `Authorization` header of the request that is being handled.
    sends_authorization: bool,
}

impl ServiceClient {
    /// A client for a service outside the registry, which uses the connections of `http`. For a
    /// service in the registry, use `App::http_client`.
    ///
    /// Calls do not carry the `Authorization` header of the request that is being handled, because
    /// its token would let the service act as the user. [`forward`](Self::forward) sends the
    /// headers of its request unchanged.
    pub fn new(service: &ServiceName, http: HttpClient) -> Self {
        Self::external(&Upstream::with_defaults(service), http)
    }

    #[doc(hidden)]
    pub fn external(upstream: &Upstream, http: HttpClient) -> Self {
        Self {
            sends_authorization: false,
            ..Self::protected(upstream, http)
        }
    }

    #[doc(hidden)]
    pub fn protected(upstream: &Upstream, http: HttpClient) -> Self {
        Self {
            http: upstream.protect(http),
            timeout: UNARY_LIMIT,
            idempotency_key: None,
            sends_authorization: true,
        }
    }

    /// Sets the time limit of each call. Default: 2 seconds.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sends the header `Idempotency-Key`, so that a `POST` or `PATCH` is repeated too. The service
    /// must recognise a repeated key, and each operation needs a new key:
    /// `orders.clone().with_idempotency_key(id).post("/orders", &order)`.
    #[must_use]
    pub fn with_idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.idempotency_key = Some(key.into());
        self
    }

    /// `GET` a path, which can have a query. Values in it must be [encoded](url_encode).
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.call(Method::GET, path, Vec::new()).await
    }

    /// `DELETE` a path.
    pub async fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.call(Method::DELETE, path, Vec::new()).await
    }

    /// `POST` a value to a path.
    pub async fn post<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T> {
        self.send(Method::POST, path, body).await
    }

    /// `PUT` a value to a path.
    pub async fn put<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T> {
        self.send(Method::PUT, path, body).await
    }

    /// Sends a value as JSON, with any method.
    pub async fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T> {
        let body = serde_json::to_vec(body).map_err(Error::internal)?;
        self.call(method, path, body).await
    }

    /// Sends a request unchanged, and returns the response unchanged, whatever its status. The body
    /// of the response may still be arriving. This is for programs that pass requests on.
    ///
    /// The time limit is the remaining time of the request that is being handled, if it has a
    /// deadline. If the extensions of the request contain [`CallOptions`], these select the
    /// instance. A [`ResponseDeadline`] there limits the time until the
    /// response begins.
    pub async fn forward(
        &self,
        mut request: Request<axum::body::Body>,
    ) -> Result<Response<axum::body::Body>> {
        let deadline = request.extensions_mut().remove();
        self.forward_until(&mut request, deadline).await
    }

    /// Like [`forward`](Self::forward), but without the cost of an extension for the deadline. It
    /// takes the request out of the reference, so that the futures of its callers need no copies.
    #[doc(hidden)]
    pub async fn forward_until(
        &self,
        request: &mut Request<axum::body::Body>,
        deadline: Option<ResponseDeadline>,
    ) -> Result<Response<axum::body::Body>> {
        let mut options: CallOptions = request.extensions_mut().remove().unwrap_or_default();
        options.limit = match Deadline::current() {
            Some(_) => CallTimeout::Within(outbound_timeout(Duration::MAX)?),
            None => CallTimeout::Never,
        };
        let response = self.http.send_with(request, options, deadline).await?;
        Ok(response.map(|body| axum::body::Body::new(body.map_err(body_error))))
    }

    async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> Result<T> {
        let uri = path.parse::<Uri>().ok();
        let uri = uri.filter(|_| path.starts_with('/')).ok_or_else(|| {
            let remedy = "start it with /, and encode values in it with url_encode";
            Error::internal(format!("the path {path:?} of a call is invalid: {remedy}"))
        })?;
        let mut request = Request::builder()
            .method(method)
            .uri(uri)
            .header(header::CONTENT_TYPE, "application/json");
        if let Some(key) = &self.idempotency_key {
            request = request
                .header(IDEMPOTENCY_KEY, key.as_str())
                .extension(Repeatable);
        }

        let body = Body::new(Full::from(body));
        let mut request = request.body(body).map_err(Error::internal)?;
        inject_headers(request.headers_mut());
        if !self.sends_authorization {
            request.headers_mut().remove(header::AUTHORIZATION);
        }

        let limit = outbound_timeout(self.timeout)?;
        request.extensions_mut().insert(CallOptions {
            limit: CallTimeout::Within(limit),
            ..CallOptions::default()
        });

        let exchange = self.exchange(request);
        let response = match Deadline::after(Instant::now(), limit) {
            Some(deadline) => deadline.enforce(exchange).await.flatten()?,
            None => exchange.await?,
        };
        parse_response(&response)
    }

    /// Sends the request, and reads the whole response.
    async fn exchange(&self, request: Request<Body>) -> Result<Response<Bytes>> {
        let (head, body) = self.http.send(request).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX);
        let body = body.collect().await;
        let body =
            body.map_err(|error| Error::of(&reasons::BAD_UPSTREAM_RESPONSE).with_source(error))?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }
}

impl RequestSender for HttpClient {
    const PROTOCOL: Protocol = Protocol::Http;

    fn begin(&self, request: Request<Body>, options: CallOptions) -> Call {
        self.client().begin(request, options)
    }

    fn send_once(&self, call: &Call) -> impl Future<Output = Result<Response<Body>>> + Send {
        send_once(self.client(), call)
    }
}

/// Characters that have a meaning in a URL, or must not occur in one.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Encodes a text as one segment of a path, or as a value in a query:
/// `format!("/users/{}?city={}", url_encode(&name), url_encode(&city))`.
pub fn url_encode(text: &str) -> impl Display {
    utf8_percent_encode(text, RESERVED)
}

/// The envelope of a successful response. All fields are required, because other JSON can also have
/// one or two fields with these names.
#[derive(Deserialize)]
struct Envelope {
    #[serde(rename = "code")]
    _code: u16,
    #[serde(rename = "message")]
    _message: String,
    data: Value,
}

/// The JSON of an error. Services on kratos send it too, without `details`.
#[derive(Deserialize)]
struct ErrorBody {
    message: String,
    reason: String,
    #[serde(default)]
    details: Vec<Detail>,
}

/// A field that violates a rule.
#[derive(Deserialize)]
struct Detail {
    field: String,
    rule: String,
    message: String,
}

fn parse_response<T: DeserializeOwned>(response: &Response<Bytes>) -> Result<T> {
    let (status, body) = (response.status(), response.body());
    let invalid = |error| Error::of(&reasons::BAD_UPSTREAM_RESPONSE).with_source(error);
    if status.is_success() {
        return match serde_json::from_slice::<Envelope>(body) {
            Ok(envelope) => parse_data(envelope.data).map_err(invalid),
            // A response without content, such as status 204.
            Err(_) if body.is_empty() => serde_json::from_value(Value::Null).map_err(invalid),
            Err(_not_an_envelope) => serde_json::from_slice(body).map_err(invalid),
        };
    }

    match serde_json::from_slice::<ErrorBody>(body) {
        Ok(error) if !error.reason.is_empty() => {
            let details = error.details.into_iter();
            let violations = details.map(|detail| Violation {
                field: detail.field,
                rule: detail.rule.into(),
                message: detail.message,
            });
            let error = Error::new(status.as_u16(), error.reason, error.message);
            let error = error.with_violations(violations.collect());
            Err(match retry_after(response.headers()) {
                Some(wait) => error.with_retry_after(wait),
                None => error,
            })
        }
        _ => {
            let text = String::from_utf8_lossy(&body[..body.len().min(LOGGED_BYTES_MAX)]);
            let cause = format!("the service answered with status {status}: {text}");
            Err(Error::of(&reasons::BAD_UPSTREAM_RESPONSE).with_source(cause))
        }
    }
}

/// The error for a response whose body has failed.
fn body_error(status: Status) -> Error {
    let reason = match status.code() {
        Code::DeadlineExceeded => &reasons::DEADLINE_EXCEEDED,
        _ => &reasons::BAD_UPSTREAM_RESPONSE,
    };
    Error::of(reason).with_source(status)
}

/// Reads the data of an envelope. `Success::empty()` sends `{}`, which can be read as `()` too.
fn parse_data<T: DeserializeOwned>(data: Value) -> serde_json::Result<T> {
    let is_empty = data.as_object().is_some_and(|fields| fields.is_empty());
    let parsed = serde_json::from_value(data);
    match is_empty {
        true => parsed.or_else(|error| serde_json::from_value(Value::Null).map_err(|_| error)),
        false => parsed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(status: u16, body: &str) -> Response<Bytes> {
        let response = Response::builder().status(status);
        let response = response.header(header::RETRY_AFTER, "7");
        response
            .body(Bytes::copy_from_slice(body.as_bytes()))
            .unwrap()
    }

    fn parse(status: u16, body: &str) -> Result<Value> {
        parse_response(&response(status, body))
    }

    #[test]
    fn data_of_an_envelope_is_returned() {
        let body = r#"{"code":200,"message":"success","data":{"name":"Alice"}}"#;
        assert_eq!(parse(200, body).unwrap()["name"], "Alice");
        assert_eq!(parse(200, r#"{"name":"Bob"}"#).unwrap()["name"], "Bob");
        assert_eq!(parse(200, "[1]").unwrap()[0], 1);
        let other = r#"{"message":"hi","data":1}"#;
        assert_eq!(parse(200, other).unwrap()["message"], "hi");
    }

    #[test]
    fn encoded_values_are_one_segment() {
        let path = format!("/hello/{}", url_encode("a/b?c 50%é-._~"));
        assert_eq!(path, "/hello/a%2Fb%3Fc%2050%25%C3%A9-._~");
    }

    #[test]
    fn response_without_content_is_null() {
        assert_eq!(parse(204, "").unwrap(), Value::Null);
        parse_response::<()>(&response(204, "")).unwrap();
        let empty = r#"{"code":200,"message":"success","data":{}}"#;
        parse_response::<()>(&response(200, empty)).unwrap();
        assert!(parse(200, empty).unwrap().is_object());
        let error = parse_response::<String>(&response(200, "")).unwrap_err();
        assert!(error.is(&reasons::BAD_UPSTREAM_RESPONSE), "{error}");
    }

    #[test]
    fn failed_body_is_a_failure_of_the_service() {
        assert!(body_error(Status::unavailable("cut off")).is(&reasons::BAD_UPSTREAM_RESPONSE));
        assert!(body_error(Status::deadline_exceeded("")).is(&reasons::DEADLINE_EXCEEDED));
    }

    #[test]
    fn errors_keep_status_reason_and_details() {
        let body = r#"{"code":404,"message":"no such user","data":null,"reason":"USER_NOT_FOUND","trace_id":"","details":
            [{"field":"id","rule":"known","message":"no"}]}"#;
        let error = parse(404, body).unwrap_err();
        assert_eq!((error.code(), error.reason()), (404, "USER_NOT_FOUND"));
        assert_eq!(error.message(), "no such user");
        assert_eq!(error.violations()[0].field, "id");
        assert_eq!(error.retry_after(), Some(Duration::from_secs(7)));
        let kratos = r#"{"code":404,"reason":"USER_NOT_FOUND","message":"no","metadata":{}}"#;
        assert_eq!(parse(404, kratos).unwrap_err().reason(), "USER_NOT_FOUND");
    }

    #[test]
    fn other_answers_are_upstream_errors() {
        for (status, body) in [(500, "<html>"), (200, "<html>"), (404, "{}")] {
            let error = parse(status, body).unwrap_err();
            assert!(error.is(&reasons::BAD_UPSTREAM_RESPONSE), "{error}");
            assert!(error.causes().is_some());
        }
        let long = parse(502, &"x".repeat(1 << 20)).unwrap_err();
        assert!(long.causes().unwrap().len() < 2 * LOGGED_BYTES_MAX);
    }
}
