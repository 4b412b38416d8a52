//! Requests to the servers that receive spans.

use std::time::Duration;

use bytes::Bytes;
use catena_registry::{
    Change, Endpoint, Instance, Scheme, ServiceName, balance,
    channel::{ChannelOptions, HttpClient, TlsOptions, retry_after},
};
use futures_util::{Stream, stream};
use http::{Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Full, Limited};

/// The default time limit of an export in OpenTelemetry.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

/// The largest answer to an export that is read.
pub(crate) const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Why a server has not taken a request.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) cause: String,
    /// Whether the same request may succeed later.
    pub(crate) is_temporary: bool,
    /// The pause that the server asks for.
    pub(crate) retry_after: Option<Duration>,
}

impl Failure {
    pub(crate) fn temporary(cause: impl ToString) -> Self {
        Self {
            cause: cause.to_string(),
            is_temporary: true,
            retry_after: None,
        }
    }

    pub(crate) fn after(self, retry_after: Option<Duration>) -> Self {
        Self {
            retry_after,
            ..self
        }
    }

    pub(crate) fn lasting(cause: impl ToString) -> Self {
        Self {
            is_temporary: false,
            ..Self::temporary(cause)
        }
    }
}

/// The arguments for a client of the server at a URL. `plain` is the scheme without TLS.
pub(crate) fn at_url(
    url: &Uri,
    plain: Scheme,
    tls: TlsOptions,
    timeout: Option<Duration>,
) -> Result<
    (
        ServiceName,
        impl Stream<Item = Change> + use<>,
        ChannelOptions,
    ),
    String,
> {
    let (scheme, port) = match url.scheme_str() {
        Some("https") => (plain.secure(), 443),
        _ => (plain, 80),
    };
    let (host, port) = (
        url.host().unwrap_or_default(),
        url.port_u16().unwrap_or(port),
    );
    let endpoint = Endpoint::at(scheme, &format!("{host}:{port}")).map_err(|it| it.to_string())?;

    let service = ServiceName::new("trace-server").map_err(|it| it.to_string())?;
    let instance = Instance::new(service.clone(), "1", vec![endpoint]);
    let change = Change::fixed([instance]);

    let options = ChannelOptions {
        balance: balance::Options {
            ejection: None,
            ..balance::Options::default()
        },
        health: None,
        tls: Some(tls),
        timeout,
        connect_timeout: timeout.unwrap_or(TIMEOUT),
        ..ChannelOptions::default()
    };
    Ok((service, stream::iter([change]), options))
}

/// A `POST` request.
pub(crate) fn post(url: Uri, content_type: &'static str, body: Bytes) -> Request<Bytes> {
    let mut request = Request::new(body);
    *request.method_mut() = http::Method::POST;
    *request.uri_mut() = url;
    let value = header::HeaderValue::from_static;
    request.headers_mut().extend([
        (header::CONTENT_TYPE, value(content_type)),
        (
            header::USER_AGENT,
            value(concat!("catena/", env!("CARGO_PKG_VERSION"))),
        ),
    ]);
    request
}

/// Sends a request, and reads the whole response.
pub(crate) async fn exchange(
    client: &HttpClient,
    request: Request<Bytes>,
    bytes_max: Option<usize>,
) -> Result<Response<Bytes>, Failure> {
    let response = client.send(request.map(Full::new)).await;
    let (head, body) = response.map_err(Failure::temporary)?.into_parts();
    let body = Limited::new(body, bytes_max.unwrap_or(ANSWER_BYTES_MAX))
        .collect()
        .await;
    Ok(Response::from_parts(
        head,
        body.map_err(Failure::lasting)?.to_bytes(),
    ))
}

/// The body of a successful response.
pub(crate) fn accepted(response: Response<Bytes>) -> Result<Bytes, Failure> {
    let cause = format!("the status is {}", response.status());
    match response.status() {
        status if status.is_success() => Ok(response.into_body()),
        StatusCode::TOO_MANY_REQUESTS
        | StatusCode::BAD_GATEWAY
        | StatusCode::SERVICE_UNAVAILABLE
        | StatusCode::GATEWAY_TIMEOUT => {
            Err(Failure::temporary(cause).after(retry_after(response.headers())))
        }
        _ => Err(Failure::lasting(cause)),
    }
}
