//! [`JobRequest`]: the request of a job, as it is stored.

use std::net::{IpAddr, SocketAddr};

use axum::body::Body;
use bytes::Bytes;
use catena_app::auth::SavedIdentity;
use catena_middleware::{
    RequestContext,
    chain::RouteRules,
    client_address::{
        TrustedProxy, UnknownClient, connection_address, is_proxy_header, known_client,
    },
    error::{Error, Result},
    headers::remove_named,
    observe::Peer,
    serve::OverTls,
};
use http::{HeaderMap, HeaderName, HeaderValue, Request, header, request::Parts};
use serde::{Deserialize, Serialize};

use super::record;
use crate::idempotency;

/// The headers that are stored. The gateway's own routes need no others, and others can be secret.
const HEADERS: [&str; 6] = [
    "content-type",
    "accept",
    "accept-language",
    "if-match",
    "if-none-match",
    idempotency::HEADER,
];

/// Further headers that are stored for configured routes.
const SERVICE_HEADERS: [&str; 12] = [
    "content-encoding",
    "forwarded",
    "host",
    "origin",
    "user-agent",
    "x-envelope",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-port",
    "x-forwarded-proto",
    "x-real-ip",
    "x-request-id",
];

/// Headers that a service does not need from a stored request: the gateway sets them again, or they
/// concern only the connection, the browser or the time of the response.
const UNNEEDED_HEADERS: [&str; 18] = [
    "accept-encoding",
    "authorization",
    "cache-control",
    "connection",
    "content-length",
    "expect",
    "http2-settings",
    "keep-alive",
    "pragma",
    "prefer",
    "priority",
    "referer",
    "te",
    "traceparent",
    "tracestate",
    "transfer-encoding",
    "upgrade",
    "x-request-timeout-ms",
];

/// The request of a job.
#[derive(Debug)]
pub(super) struct JobRequest {
    pub(super) head: JobHead,
    body: Bytes,
}

/// Everything except the body.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct JobHead {
    /// The id of the job.
    pub(super) id: String,
    method: String,
    /// The path and the query.
    target: String,
    headers: Vec<(String, String)>,
    /// Who sent the request; `None` without authentication.
    pub(super) creator: Option<SavedIdentity>,
    /// A hash that identifies this user. Empty without authentication.
    #[serde(default)]
    pub(super) user: String,
    /// The client's connection, if the request is for a configured route. The service gets headers
    /// that describe it.
    #[serde(default)]
    connection: Option<Connection>,
}

/// The connection of a client.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
struct Connection {
    peer: Option<SocketAddr>,
    #[serde(default)]
    is_trusted_proxy: bool,
    /// `None` if the client is unknown, and in the jobs of 0.7.0.
    #[serde(default)]
    client: Option<IpAddr>,
    is_over_tls: bool,
}

impl Connection {
    /// Leaves in a request what the middleware had found out about its connection.
    fn restore(self, request: &mut Request<Body>) {
        // 0.7.0 has stored the proxy headers of any peer.
        if !self.is_trusted_proxy {
            remove_named(request.headers_mut(), is_proxy_header);
        }

        let extensions = request.extensions_mut();
        if let Some(peer) = self.peer {
            extensions.insert(Peer(peer));
            if self.is_trusted_proxy {
                extensions.insert(TrustedProxy(peer));
            }
        }
        if let Some(client) = self.client {
            extensions.insert(Peer(SocketAddr::new(client, 0)));
        } else {
            extensions.insert(UnknownClient::NotReported);
        }
        if self.is_over_tls {
            extensions.insert(OverTls);
        }
    }
}

/// Whether all headers that a job needs can be stored. Without one of them, such as `If-Match`, the
/// request would have another effect.
///
/// The service of a configured route can need any header. Unknown ones, such as `x-api-key`, can be
/// secret, so a request that has one is not stored.
pub(super) fn can_store(headers: &HeaderMap, has_configured_route: bool) -> bool {
    let mut values = stored_headers(has_configured_route).flat_map(|name| headers.get_all(name));
    let is_known = |name: &HeaderName| {
        let name = name.as_str();
        stored_headers(true).any(|known| known == name)
            || UNNEEDED_HEADERS.contains(&name)
            || name.starts_with("sec-")
    };
    values.all(|value| value.to_str().is_ok())
        && (!has_configured_route || headers.keys().all(is_known))
}

fn stored_headers(has_configured_route: bool) -> impl Iterator<Item = &'static str> {
    let further = SERVICE_HEADERS.into_iter();
    let further = further.filter(move |_| has_configured_route);
    HEADERS.into_iter().chain(further)
}

impl JobRequest {
    /// Copies a request.
    pub(super) fn new(id: &str, head: &Parts, creator: Option<SavedIdentity>, body: Bytes) -> Self {
        let has_configured_route = head.extensions.get::<RouteRules>().is_some();
        let mut headers = HeaderMap::new();
        for name in stored_headers(has_configured_route) {
            for value in head.headers.get_all(name) {
                headers.append(name, value.clone());
            }
        }

        // HTTP/2 has the host in the URI.
        if has_configured_route
            && let Some(authority) = head.uri.authority()
            && let Ok(host) = HeaderValue::from_str(authority.as_str())
        {
            headers.insert(header::HOST, host);
        }

        if !headers.contains_key(idempotency::HEADER)
            && let Ok(key) = HeaderValue::from_str(id)
        {
            headers.insert(idempotency::HEADER, key);
        }
        if let Some(context) = RequestContext::current() {
            // The job belongs to the trace of the request that created it.
            context.trace().inject(&mut headers);
        }

        let headers = headers.iter().filter_map(|(name, value)| {
            let value = value.to_str().ok()?;
            Some((name.as_str().to_owned(), value.to_owned()))
        });

        let target = head.uri.path_and_query();
        Self {
            head: JobHead {
                id: id.to_owned(),
                method: head.method.as_str().to_owned(),
                target: target.map_or("/", |target| target.as_str()).to_owned(),
                headers: headers.collect(),
                creator,
                user: idempotency::user(head),
                connection: has_configured_route.then(|| Connection {
                    peer: connection_address(&head.extensions),
                    is_trusted_proxy: head.extensions.get::<TrustedProxy>().is_some(),
                    client: known_client(&head.extensions),
                    is_over_tls: head.extensions.get::<OverTls>().is_some(),
                }),
            },
            body,
        }
    }

    pub(super) fn encode(&self) -> Result<Bytes> {
        record::encode(&self.head, &self.body)
    }

    pub(super) fn decode(record: &Bytes) -> Option<Self> {
        let (head, body) = record::decode(record)?;
        Some(Self { head, body })
    }

    /// Whether the request is for a configured route.
    pub(super) fn has_configured_route(&self) -> bool {
        self.head.connection.is_some()
    }

    /// The request for the handler.
    pub(super) fn to_http(&self) -> Result<Request<Body>> {
        let request = Request::builder()
            .method(self.head.method.as_str())
            .uri(self.head.target.as_str());
        let headers = self.head.headers.iter();
        let request = headers.fold(request, |request, (name, value)| {
            request.header(name.as_str(), value.as_str())
        });

        let body = Body::from(self.body.clone());
        let mut request = request.body(body).map_err(Error::internal)?;
        if let Some(connection) = self.head.connection {
            connection.restore(&mut request);
        }
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;

    use super::*;

    #[tokio::test]
    async fn a_stored_request_has_no_credentials() {
        let request = Request::builder()
            .method("POST")
            .uri("http://localhost/users?a=b")
            .header("content-type", "application/json")
            .header("authorization", "Bearer secret")
            .header("cookie", "secret")
            .header("x-api-key", "secret");
        let (head, ()) = request.body(()).unwrap().into_parts();
        let job = JobRequest::new("4f", &head, None, Bytes::from_static(b"{}"));
        let record = job.encode().unwrap();
        assert!(!String::from_utf8_lossy(&record).contains("secret"));

        let request = JobRequest::decode(&record).unwrap().to_http().unwrap();
        assert_eq!(
            (request.method().as_str(), request.uri().to_string()),
            ("POST", "/users?a=b".to_owned())
        );
        assert_eq!(request.headers()["content-type"], "application/json");
        assert_eq!(request.headers()["idempotency-key"], "4f");
        assert_eq!(to_bytes(request.into_body(), 10).await.unwrap(), "{}");
    }

    #[test]
    fn headers_must_be_text() {
        for (name, value, expected) in [
            ("if-match", &b"\"7\""[..], true),
            ("if-match", b"\"\xe9\"", false),
            ("idempotency-key", b"\xff", false),
            ("x-other", b"\xff", true),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(name, HeaderValue::from_bytes(value).unwrap());
            assert_eq!(can_store(&headers, false), expected, "{name}");
        }
    }

    #[test]
    fn requests_to_services_are_stored_only_without_unknown_headers() {
        for (name, expected) in [
            ("content-type", true),
            ("user-agent", true),
            ("sec-fetch-mode", true),
            ("prefer", true),
            // Java's client offers to continue with HTTP/2 in each request without TLS.
            ("upgrade", true),
            ("http2-settings", true),
            ("cookie", false),
            ("x-api-key", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(name, HeaderValue::from_static("a"));
            assert_eq!(can_store(&headers, true), expected, "{name}");
            assert!(can_store(&headers, false), "{name}");
        }
    }

    #[test]
    fn a_service_learns_about_the_client_of_a_job() {
        let request = Request::post("https://shop.example.com/orders");
        let (mut head, ()) = request.body(()).unwrap().into_parts();
        let peer: SocketAddr = "192.0.2.1:7".parse().unwrap();
        head.extensions.insert(Peer(peer));
        head.extensions.insert(OverTls);
        head.extensions.insert(RouteRules {
            timeout: None,
            body_bytes_max: None,
            is_for_host: false,
            is_forwarded: true,
        });

        let job = JobRequest::new("4f", &head, None, Bytes::new());
        let job = JobRequest::decode(&job.encode().unwrap()).unwrap();
        assert!(job.has_configured_route());

        let request = job.to_http().unwrap();
        assert_eq!(request.headers()["host"], "shop.example.com");
        assert!(request.extensions().get::<OverTls>().is_some());

        assert_eq!(known_client(request.extensions()), Some(peer.ip()));
    }

    #[test]
    fn the_idempotency_key_of_the_client_is_kept() {
        let request = Request::builder().header("idempotency-key", "own");
        let (head, ()) = request.body(()).unwrap().into_parts();
        let job = JobRequest::new("4f", &head, None, Bytes::new());
        let request = job.to_http().unwrap();
        assert_eq!(request.headers()["idempotency-key"], "own");
    }
}
