//! The headers of requests to services, and of their responses.
//!
//! | header of the client | header of the request to the service |
//! |---|---|
//! | `connection` and those that it names, `transfer-encoding`, … | removed: hop-by-hop headers belong to one connection |
//! | `te` | `trailers` if the client accepts trailers, and otherwise removed |
//! | `x-user-…` | removed; `x-user-id`, `x-user-issuer` and `x-user-scopes` are set from the verified token |
//! | `host` | the address or the URL of the service; unchanged with `preserve-host` |
//! | `x-forwarded-for`, `-proto`, `-host` | the client's address, scheme and host |
//! | `x-forwarded-prefix` | the start of the path that the route has removed |
//! | `forwarded`, `x-real-ip`, other `x-forwarded-…` | removed by the middleware: clients can send any value |
//! | `x-original-url`, `x-rewrite-url` | removed: some frameworks serve that path instead of the checked one |
//! | `proxy` | removed: CGI programs would take it for their own outgoing proxy (httpoxy) |
//! | `expect` | removed: the gateway responds to it |
//! | `traceparent`, `tracestate` | the span of the gateway |
//! | `accept-language` | unchanged; only a route with `default-language` adds a missing one |
//! | all others | unchanged |
//!
//! A proxy in front of the gateway, such as nginx, also sends `x-forwarded-…`, `forwarded` or
//! `x-real-ip`. They are kept if the proxy is trusted. `x-original-url` is removed even then, because
//! most proxies pass on the client's value.
//!
//! This code runs for every request. So one pass over the headers notes which ones are present, and
//! only these are looked up again.

use std::net::IpAddr;

use axum::body::Body;
use catena_app::Identity;
use catena_middleware::{
    Language,
    client_address::{connection_address, is_proxy_header},
    context::inject_headers,
    headers::{address_value, remove_named, strip_name_prefix},
    protocol::Protocol,
    serve::OverTls,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Version, header};
use http_body::Body as _;

use crate::routing::settings::Forwarding;

const KEEP_ALIVE: HeaderName = HeaderName::from_static("keep-alive");
pub(in crate::routing) const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(in crate::routing) const FORWARDED_PROTO: HeaderName =
    HeaderName::from_static("x-forwarded-proto");
pub(super) const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

/// Changes the headers of a request for the service. `prefix` is the start of the path that the route
/// has removed.
pub(in crate::routing) fn for_service(
    request: &mut Request<Body>,
    protocol: Protocol,
    forwarding: Forwarding,
    prefix: Option<HeaderValue>,
) {
    let found = Found::in_request(request.headers());
    let is_chunked = protocol == Protocol::Http && needs_chunks(request, found.announces_trailers);
    let peer = peer_address(request).and_then(address_value);
    let scheme = match request.extensions().get::<OverTls>() {
        Some(OverTls) => "https",
        None => "http",
    };

    // HTTP/2 has the host in the URI.
    let authority = request.uri().authority();
    let authority = authority.and_then(|host| HeaderValue::from_str(host.as_str()).ok());
    let identity = request.extensions().get::<Identity>().cloned();
    let headers = request.headers_mut();
    // The HTTP client sets `host` if it is missing.
    let host = authority.or(headers.remove(header::HOST));

    found.removed.remove_from(headers);
    if forwarding.preserve_host
        && let Some(host) = &host
    {
        headers.insert(header::HOST, host.clone());
    }

    set_forwarded(headers, peer, scheme, host, prefix);
    if let Some(identity) = identity {
        identity.set_headers(headers);
    }
    if found.cookies > 1 {
        join_values(headers, &header::COOKIE, b"; ");
    }

    if found.has_language {
        join_values(headers, &header::ACCEPT_LANGUAGE, b", ");
    } else if forwarding.default_language {
        let language = HeaderValue::from_static(Language::of_process().tag());
        headers.insert(header::ACCEPT_LANGUAGE, language);
    }

    inject_headers(headers);
    set_framing(headers, protocol, &found, is_chunked);
}

/// Changes the headers of a program's own call. The service gets all but the hop-by-hop ones, as in a
/// direct call.
pub(super) fn for_callee(request: &mut Request<Body>, protocol: Protocol) {
    let mut found = Found::in_request(request.headers());
    found.removed.others.retain(|it| !is_reserved(it.as_str()));
    let is_chunked = protocol == Protocol::Http && needs_chunks(request, found.announces_trailers);

    let headers = request.headers_mut();
    headers.remove(header::HOST);
    found.removed.remove_from(headers);
    if found.cookies > 1 {
        join_values(headers, &header::COOKIE, b"; ");
    }
    inject_headers(headers);
    set_framing(headers, protocol, &found, is_chunked);
}

/// Sets the hop-by-hop headers that concern the bodies.
fn set_framing(headers: &mut HeaderMap, protocol: Protocol, found: &Found, is_chunked: bool) {
    if found.accepts_trailers || protocol == Protocol::Grpc {
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
    }
    if is_chunked {
        headers.remove(header::CONTENT_LENGTH);
        let chunked = HeaderValue::from_static("chunked");
        headers.insert(header::TRANSFER_ENCODING, chunked);
    }
}

/// Adds the hop-by-hop headers of a WebSocket handshake.
pub(super) fn request_websocket(headers: &mut HeaderMap) {
    headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
}

/// Removes the trailers of a request that only the gateway may set as headers. Some servers add
/// trailers to the headers.
pub(super) fn filter_trailers(trailers: &mut HeaderMap) {
    remove_named(trailers, |name| is_reserved(name) || is_proxy_header(name));
}

/// Removes the hop-by-hop headers of a response. Returns whether it has a `Location`.
pub(super) fn for_client(headers: &mut HeaderMap) -> bool {
    let mut removed = Removed::default();
    let mut has_location = false;
    for (name, value) in &*headers {
        has_location |= name == header::LOCATION;
        removed.add_if_hop_by_hop(name, value);
    }
    removed.remove_from(headers);
    has_location
}

/// The headers of a request that need a change.
#[derive(Default)]
struct Found {
    removed: Removed,
    has_language: bool,
    cookies: usize,
    accepts_trailers: bool,
    announces_trailers: bool,
}

impl Found {
    fn in_request(headers: &HeaderMap) -> Self {
        let mut found = Self::default();
        for (name, value) in headers {
            match name.as_str() {
                "accept-language" => found.has_language = true,
                "cookie" => found.cookies += 1,
                "trailer" => found.announces_trailers = true,
                "te" => {
                    let is_trailers = |coding: &[u8]| coding.eq_ignore_ascii_case(b"trailers");
                    found.accepts_trailers |= tokens(value).any(is_trailers);
                    found.removed.add_if_hop_by_hop(name, value);
                }
                text if text == "expect" || is_reserved(text) => {
                    found.removed.others.push(name.clone());
                }
                _ => found.removed.add_if_hop_by_hop(name, value),
            }
        }
        found
    }
}

/// The headers to remove from a message. The usual ones are flags, which need no allocation.
#[derive(Default)]
struct Removed {
    connection: bool,
    keep_alive: bool,
    te: bool,
    transfer_encoding: bool,
    others: Vec<HeaderName>,
}

impl Removed {
    /// Hop-by-hop headers belong to one connection (RFC 9110, section 7.6.1). Obsolete ones count too.
    fn add_if_hop_by_hop(&mut self, name: &HeaderName, value: &HeaderValue) {
        match name.as_str() {
            "connection" => {
                self.connection = true;
                let named = tokens(value).filter(|name| !name.eq_ignore_ascii_case(b"keep-alive"));
                let named = named.filter_map(|name| HeaderName::from_bytes(name).ok());
                self.others.extend(named);
            }
            "keep-alive" => self.keep_alive = true,
            "te" => self.te = true,
            "transfer-encoding" => self.transfer_encoding = true,
            "proxy-authenticate" | "proxy-authorization" | "proxy-connection" | "upgrade" => {
                self.others.push(name.clone());
            }
            _ => {}
        }
    }

    fn remove_from(&self, headers: &mut HeaderMap) {
        if self.connection {
            headers.remove(header::CONNECTION);
        }
        if self.keep_alive {
            headers.remove(KEEP_ALIVE);
        }

        if self.te {
            headers.remove(header::TE);
        }
        if self.transfer_encoding {
            headers.remove(header::TRANSFER_ENCODING);
        }

        for name in &self.others {
            headers.remove(name);
        }
    }
}

/// The items of a list that is separated by commas.
fn tokens(value: &HeaderValue) -> impl Iterator<Item = &[u8]> {
    let items = value.as_bytes().split(|byte| *byte == b',');
    items.map(<[u8]>::trim_ascii)
}

/// Whether no client may send this header, not even through a trusted proxy: it names the user, or some
/// frameworks serve the path in it, or CGI turns it into the variable `HTTP_PROXY`.
pub(in crate::routing) fn is_reserved(name: &str) -> bool {
    if !name.starts_with('x') {
        return name == "proxy";
    }
    strip_name_prefix(name, "x-user-").is_some()
        || strip_name_prefix(name, "x-original-url") == Some("")
        || strip_name_prefix(name, "x-rewrite-url") == Some("")
}

/// Whether the HTTP client must be told to send the body in chunks.
fn needs_chunks(request: &Request<Body>, announces_trailers: bool) -> bool {
    let body = request.body();
    if body.is_end_stream() {
        return false;
    }
    match body.size_hint().exact() {
        // HTTP/2 allows trailers after a body of known length, but HTTP/1.1 does not.
        Some(_) => announces_trailers && request.version() == Version::HTTP_2,
        // hyper's client, which sends upgrades, would assume that these requests have no body.
        None => matches!(*request.method(), Method::GET | Method::HEAD),
    }
}

/// Sets the headers with the client's address, scheme, host and prefix. The values of a trusted proxy
/// come first.
fn set_forwarded(
    headers: &mut HeaderMap,
    peer: Option<HeaderValue>,
    scheme: &'static str,
    host: Option<HeaderValue>,
    prefix: Option<HeaderValue>,
) {
    if let Some(peer) = peer
        && headers.append(FORWARDED_FOR, peer)
    {
        join_values(headers, &FORWARDED_FOR, b", ");
    }

    let proto = headers.entry(FORWARDED_PROTO);
    proto.or_insert_with(|| HeaderValue::from_static(scheme));
    if let Some(host) = host {
        headers.entry(FORWARDED_HOST).or_insert(host);
    }

    if let Some(prefix) = prefix
        && let Some(outer) = headers.insert(FORWARDED_PREFIX, prefix.clone())
    {
        let outer = outer.as_bytes();
        let both = [outer.strip_suffix(b"/").unwrap_or(outer), prefix.as_bytes()];
        if let Ok(both) = HeaderValue::from_bytes(&both.concat()) {
            headers.insert(FORWARDED_PREFIX, both);
        }
    }
}

fn peer_address(request: &Request<Body>) -> Option<IpAddr> {
    let address = connection_address(request.extensions())?;
    Some(address.ip().to_canonical())
}

/// Joins several headers with the same name into one. HTTP/2 clients send several `cookie` headers,
/// which HTTP/1.1 does not allow.
fn join_values(headers: &mut HeaderMap, name: &HeaderName, separator: &[u8]) {
    let values = headers.get_all(name);
    if values.iter().nth(1).is_none() {
        return;
    }
    let values: Vec<_> = values.iter().map(HeaderValue::as_bytes).collect();
    if let Ok(joined) = HeaderValue::from_bytes(&values.join(separator)) {
        headers.insert(name, joined);
    }
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, net::SocketAddr};

    use catena_middleware::observe::Peer;
    use futures_util::stream;

    use super::*;

    /// The headers that the service gets, except those of the trace.
    fn sent(peer: &str, received: &[(&str, &str)]) -> HeaderMap {
        let mut request = Request::get("/items");
        for (name, value) in received {
            request = request.header(*name, *value);
        }
        let mut request = request.body(Body::empty()).unwrap();
        let address: SocketAddr = peer.parse().unwrap();
        request.extensions_mut().insert(Peer(address));
        for_service(&mut request, Protocol::Http, Forwarding::default(), None);
        std::mem::take(request.headers_mut())
    }

    #[test]
    fn headers_of_the_connection_are_removed() {
        let headers = sent(
            "127.0.0.1:1",
            &[
                ("host", "shop.example.com"),
                ("connection", "keep-alive, X-Hop"),
                ("x-hop", "1"),
                ("transfer-encoding", "chunked"),
                ("te", "gzip"),
                ("upgrade", "h2c"),
                ("accept-language", "fr"),
                ("x-other", "1"),
            ],
        );

        for name in [
            "host",
            "connection",
            "x-hop",
            "transfer-encoding",
            "te",
            "upgrade",
        ] {
            assert!(!headers.contains_key(name), "{name}");
        }

        assert_eq!(headers["accept-language"], "fr");
        assert_eq!(headers["x-other"], "1");
        assert_eq!(headers["x-forwarded-host"], "shop.example.com");
        assert_eq!(headers["x-forwarded-proto"], "http");
    }

    #[test]
    fn the_body_of_a_get_request_is_sent_even_if_its_length_is_unknown() {
        let streamed = || Body::from_stream(stream::empty::<Result<&str, Infallible>>());
        for (method, body, is_chunked) in [
            (Method::GET, streamed(), true),
            (Method::GET, Body::from("{}"), false),
            (Method::GET, Body::empty(), false),
            (Method::POST, streamed(), false),
        ] {
            let mut request = Request::new(body);
            *request.method_mut() = method;
            for_service(&mut request, Protocol::Http, Forwarding::default(), None);
            let is_set = request.headers().contains_key("transfer-encoding");
            assert_eq!(is_set, is_chunked, "{request:?}");
        }
    }

    #[test]
    fn clients_cannot_set_their_identity() {
        let names = [
            "x-user-id",
            "x_user_id",
            "x.user.id",
            "x-original-url",
            "proxy",
        ];
        let headers = sent("10.0.0.2:1", &names.map(|name| (name, "admin")));
        for name in names {
            assert!(!headers.contains_key(name), "{name}");
        }
    }

    #[test]
    fn a_missing_language_is_added_only_if_the_route_says_so() {
        assert!(!sent("127.0.0.1:1", &[]).contains_key("accept-language"));

        let forwarding = Forwarding {
            default_language: true,
            ..Forwarding::default()
        };
        let mut request = Request::new(Body::empty());
        for_service(&mut request, Protocol::Http, forwarding, None);
        assert_eq!(request.headers()["accept-language"], "en");
    }

    #[test]
    fn repeated_cookies_and_languages_are_joined() {
        for (name, values, joined) in [
            ("cookie", ["a=1", "b=2"], "a=1; b=2"),
            ("accept-language", ["fr", "de;q=0.5"], "fr, de;q=0.5"),
        ] {
            let headers = sent("127.0.0.1:1", &values.map(|value| (name, value)));
            let found: Vec<_> = headers.get_all(name).iter().collect();
            assert_eq!(found, [joined]);
        }
    }
}
