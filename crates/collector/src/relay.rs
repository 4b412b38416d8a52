//! [`Relay`]: an OTLP endpoint on loopback for the agent in one program.
//!
//! An agent reads one fixed address at its start. The relay finds the collector in the registry for
//! each request, as Catena's own services do, and adds TLS and the collector's key. Requests over
//! gRPC are passed on over HTTP.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    Router,
    body::to_bytes,
    extract::{Request, State},
    response::{IntoResponse, Response},
    routing::post,
};
use bytes::Bytes;
use catena_client::{Kv, request};
use catena_exporter::{CollectorClient, KEY_HEADER, ingest_key_name};
use catena_registry::{
    Instance, Registry,
    channel::{ChannelOptions, TlsOptions},
};
use http::{
    HeaderMap, HeaderName, HeaderValue, StatusCode,
    header::{CONTENT_ENCODING, CONTENT_TYPE, RETRY_AFTER},
};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};
use tonic::{Code, Status};

use crate::traces::grpc_response;

/// The characters that are percent-encoded in the value of a resource attribute.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// The header with the secret of a relay, which keeps other users of the machine from using its key.
const SECRET_HEADER: &str = "catena-relay-secret";

/// The collector refuses larger requests.
const REQUEST_BYTES_MAX: usize = 16 << 20;

/// The time for reading the collector's key in the store.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// The default port of OTLP over gRPC. Other collectors listen on it; Catena's has only the port of HTTP.
const DEFAULT_GRPC_PORT: u16 = 4317;

/// The time for connecting to that port.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The header of a gRPC message: one byte of flags and four of length.
const GRPC_HEADER_BYTES: usize = 5;

/// The paths of OTLP over HTTP and over gRPC.
#[rustfmt::skip]
const PATHS: [(&str, &str); 3] = [
    ("/v1/traces", "/opentelemetry.proto.collector.trace.v1.TraceService/Export"),
    ("/v1/logs", "/opentelemetry.proto.collector.logs.v1.LogsService/Export"),
    ("/v1/metrics", "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"),
];

/// Passes the requests of a program's OpenTelemetry agent on to the collector, until it is dropped.
pub struct Relay {
    address: SocketAddr,
    secret: String,
    _server: JoinSet<io::Result<()>>,
}

struct Forwarder {
    secret: String,
    kv: Arc<dyn Kv>,
    key_name: String,
    key: Mutex<Option<HeaderValue>>,
    registry: Registry,
    tls: TlsOptions,
    /// Made for the first request, so that a program without an agent costs no watch.
    client: OnceLock<CollectorClient>,
}

impl Relay {
    /// Whether a program with these variables has no OTLP endpoint of its own. A collector of
    /// OpenTelemetry on this machine is one: agents find it without settings.
    pub async fn is_needed(variable: impl Fn(&str) -> Option<String>) -> bool {
        let names = [
            "OTEL_EXPORTER_OTLP_ENDPOINT",
            "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
        ];
        names.into_iter().all(|name| variable(name).is_none())
            && !is_listening(DEFAULT_GRPC_PORT).await
    }

    /// Listens on a free port of 127.0.0.1. `tls` is for a collector that serves TLS.
    pub async fn start(
        kv: Arc<dyn Kv>,
        registry: Registry,
        namespace: &str,
        tls: TlsOptions,
    ) -> io::Result<Self> {
        let secret = format!("{:032x}", rand::random::<u128>());
        let forwarder = Arc::new(Forwarder {
            secret: secret.clone(),
            kv,
            key_name: ingest_key_name(namespace),
            key: Mutex::default(),
            registry,
            tls,
            client: OnceLock::new(),
        });

        let mut routes = Router::new();
        for (path, grpc_path) in PATHS {
            let state = (forwarder.clone(), path);
            routes = routes
                .route(path, post(over_http).with_state(state.clone()))
                .route(grpc_path, post(over_grpc).with_state(state));
        }

        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let (address, mut server) = (listener.local_addr()?, JoinSet::new());
        server.spawn(axum::serve(listener, routes).into_future());
        Ok(Self {
            address,
            secret,
            _server: server,
        })
    }

    /// The variables that lead an agent here, and name its instance. Values of `variable`, the program's
    /// own environment, take precedence.
    pub fn variables(
        &self,
        instance: &Instance,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Vec<(&'static str, String)> {
        let mut attributes = format!("service.instance.id={}", instance.id);
        if !instance.version.is_empty() {
            attributes += ",service.version=";
            attributes.extend(utf8_percent_encode(&instance.version, ENCODED));
        }

        // Of two entries with the same key, agents take the later.
        let list = |name: &'static str, ours: String| match variable(name) {
            Some(own) => (name, format!("{ours},{own}")),
            None => (name, ours),
        };
        let attributes = list("OTEL_RESOURCE_ATTRIBUTES", attributes);
        let mut entries = attributes.1.split(',');
        let is_named = entries.any(|it| it.trim().starts_with("service.name="));

        let mut variables = vec![
            (
                "OTEL_EXPORTER_OTLP_ENDPOINT",
                format!("http://{}", self.address),
            ),
            list(
                "OTEL_EXPORTER_OTLP_HEADERS",
                format!("{SECRET_HEADER}={}", self.secret),
            ),
            attributes,
        ];

        if !is_named && variable("OTEL_SERVICE_NAME").is_none() {
            variables.push(("OTEL_SERVICE_NAME", instance.service.to_string()));
        }
        variables
    }
}

async fn is_listening(port: u16) -> bool {
    let connected = timeout(
        PROBE_TIMEOUT,
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)),
    );
    matches!(connected.await, Ok(Ok(_)))
}

/// The forwarder, and the path at the collector.
type Route = State<(Arc<Forwarder>, &'static str)>;

/// The status and the cause of a request that has not reached the collector.
type Refusal = (StatusCode, String);

async fn over_http(State((forwarder, path)): Route, request: Request) -> Result<Response, Refusal> {
    let (headers, body) = forwarder.admit(request).await?;
    let headers = only(&headers, [CONTENT_TYPE, CONTENT_ENCODING]);
    let (head, body) = forwarder.send(path, headers, body).await?.into_parts();
    let headers = only(&head.headers, [CONTENT_TYPE, RETRY_AFTER]);
    Ok((head.status, headers, body).into_response())
}

async fn over_grpc(State((forwarder, path)): Route, request: Request) -> Response {
    let (status, cause) = match forwarder.export(path, request).await {
        Ok(answer) if answer.status().is_success() => return grpc_response(answer.body()),
        Ok(answer) => (
            answer.status(),
            format!("the collector has answered {}", answer.status()),
        ),
        Err(refusal) => refusal,
    };

    let code = match status.as_u16() {
        401 | 403 => Code::PermissionDenied,
        404 => Code::Unimplemented,
        429 | 502..=504 => Code::Unavailable,
        500.. => Code::Internal,
        _ => Code::InvalidArgument,
    };
    Status::new(code, cause).into_http()
}

fn only(headers: &HeaderMap, names: [HeaderName; 2]) -> HeaderMap {
    let found = |name: HeaderName| headers.get(&name).map(|value| (name, value.clone()));
    names.into_iter().filter_map(found).collect()
}

impl Forwarder {
    /// Checks the secret, and reads the request.
    async fn admit(&self, request: Request) -> Result<(HeaderMap, Bytes), Refusal> {
        let (head, body) = request.into_parts();
        let given = head
            .headers
            .get(SECRET_HEADER)
            .map_or(&[][..], HeaderValue::as_bytes);
        // The time of this comparison reveals nothing about the secret.
        let pairs = given.iter().zip(self.secret.bytes());
        if given.len() != self.secret.len() || pairs.fold(0, |sum, (a, b)| sum | (a ^ b)) != 0 {
            let cause = "the request needs the headers in OTEL_EXPORTER_OTLP_HEADERS";
            return Err((StatusCode::FORBIDDEN, cause.to_owned()));
        }
        let body = to_bytes(body, REQUEST_BYTES_MAX).await;
        let body = body.map_err(|error| (StatusCode::PAYLOAD_TOO_LARGE, error.to_string()))?;
        Ok((head.headers, body))
    }

    /// Sends the message of a gRPC call.
    async fn export(
        &self,
        path: &'static str,
        request: Request,
    ) -> Result<http::Response<Bytes>, Refusal> {
        let (given, body) = self.admit(request).await?;
        if body.len() < GRPC_HEADER_BYTES {
            return Err((
                StatusCode::BAD_REQUEST,
                "the call has no message".to_owned(),
            ));
        }

        let mut headers = HeaderMap::new();
        headers.insert(
            CONTENT_TYPE,
            HeaderValue::from_static("application/x-protobuf"),
        );
        if let Some(encoding) = given.get("grpc-encoding").filter(|_| body[0] != 0) {
            headers.insert(CONTENT_ENCODING, encoding.clone());
        }
        self.send(path, headers, body.slice(GRPC_HEADER_BYTES..))
            .await
    }

    /// Reads the key in the store only if the collector asks for it.
    async fn send(
        &self,
        path: &'static str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<http::Response<Bytes>, Refusal> {
        let client = self.client.get_or_init(|| {
            let options = ChannelOptions {
                tls: Some(self.tls.clone()),
                ..ChannelOptions::default()
            };
            CollectorClient::new(self.registry.clone(), options, |_| {})
        });

        let unavailable = |cause| {
            (
                StatusCode::SERVICE_UNAVAILABLE,
                format!("cannot reach Catena's collector: {cause}"),
            )
        };

        let send = || {
            let mut request = http::Request::new(body.clone());
            (*request.method_mut(), *request.uri_mut()) =
                (http::Method::POST, http::Uri::from_static(path));
            request.headers_mut().clone_from(&headers);
            if let Some(key) = self.key.lock().clone() {
                request.headers_mut().insert(KEY_HEADER, key);
            }
            client.send(request)
        };

        let response = send().await.map_err(unavailable)?;
        if !matches!(
            response.status(),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
        ) {
            return Ok(response);
        }

        let key = self.read_key().await.map_err(unavailable)?;
        *self.key.lock() = key;
        send().await.map_err(unavailable)
    }

    async fn read_key(&self) -> Result<Option<HeaderValue>, String> {
        let read = self.kv.range(request::get(self.key_name.clone()));
        let failed = |cause: String| format!("cannot read {} in the store: {cause}", self.key_name);
        let found = timeout(STORE_TIMEOUT, read)
            .await
            .map_err(|it| failed(it.to_string()))?;
        let found = found.map_err(|it| failed(it.to_string()))?;
        Ok(found
            .kvs
            .first()
            .and_then(|it| HeaderValue::from_bytes(&it.value()).ok()))
    }
}
