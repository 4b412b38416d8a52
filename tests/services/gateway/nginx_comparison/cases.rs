//! Generates a request, and the response of the service to it.

use std::io::Write;

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};

use crate::fixture::{
    echo_service::Message,
    http_client::{VERSIONS, Version},
};

type Headers = &'static [(&'static str, &'static str)];

const METHODS: [&str; 8] = [
    "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "PROPFIND",
];

/// Segments of paths. nginx decodes a path that it changes, so its routes that change paths get only
/// the first [`PLAIN_SEGMENTS`].
const SEGMENTS: [&str; 12] = [
    "a",
    "B.txt",
    "~x",
    "a%20b",
    "a%2Fb",
    "%41",
    "%e7%94%a8",
    "caf%E9",
    "%B1%A8%B8%E6",
    "a;b=c",
    "a+b:c",
    "",
];
const PLAIN_SEGMENTS: usize = 3;

const QUERIES: [&str; 5] = ["", "", "?a=1&a=2&b", "?q=%zz+%2F/..", "?a[]=1;b=?"];

const STATUSES: [&str; 12] = [
    "200", "200", "200", "200", "201", "204", "302", "304", "401", "404", "418", "500",
];

/// Sizes of bodies: below and above the size that is compressed, and larger than a buffer.
const BODY_BYTES: [usize; 5] = [1, 100, 1024, 6000, 70_000];

pub(super) const JSON_TYPES: [&str; 2] = ["application/json", "application/ld+json; charset=utf-8"];
pub(super) const BINARY_TYPE: &str = "application/octet-stream";

/// Headers with which a body must keep its bytes.
pub(super) const PROTECTING_HEADERS: Headers = &[
    ("content-md5", "Q2hlY2sgSW50ZWdyaXR5IQ=="),
    ("repr-digest", "sha-256=:AA==:"),
    ("x-amz-checksum-crc32", "AAAAAA=="),
    ("signature", "sig1=:AA==:"),
    ("cache-control", "private, no-transform"),
];

const COMMON_HEADERS: Headers = &[
    ("x-repeated", "1"),
    ("x-repeated", "2, 3"),
    ("x-text", "é \"a\"\tb"),
    ("x_underscore", "1"),
    ("cache-control", "max-age=0"),
    ("via", "1.1 cache"),
];

const REQUEST_HEADERS: Headers = &[
    ("accept", "*/*"),
    ("accept-language", "fr-CH, fr;q=0.9"),
    ("accept-language", "de;q=0.1"),
    ("authorization", "Basic YTpi"),
    ("cookie", "a=1; b=\"2\""),
    ("cookie", "c=3"),
    ("forwarded", "for=192.0.2.1"),
    ("if-none-match", "\"other\""),
    ("origin", "http://localhost"),
    ("proxy-authorization", "Basic YTpi"),
    ("range", "bytes=0-"),
    ("referer", "http://localhost/a?b"),
    (
        "traceparent",
        "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
    ),
    ("tracestate", "a=b"),
    ("x-forwarded-for", "192.0.2.1, 192.0.2.2"),
    ("x-user-id", "admin"),
    ("x_user_id", "admin"),
];

/// Headers that HTTP/2 does not allow.
const HTTP1_HEADERS: Headers = &[
    ("connection", "keep-alive, X-Hop"),
    ("x-hop", "1"),
    ("keep-alive", "timeout=60"),
    ("proxy-connection", "keep-alive"),
];

const RESPONSE_HEADERS: Headers = &[
    ("accept-ranges", "bytes"),
    ("access-control-allow-origin", "*"),
    ("content-disposition", "attachment; filename=\"a b.txt\""),
    ("proxy-authenticate", "Basic"),
    (
        "set-cookie",
        "a=1; Path=/; Expires=Wed, 21 Oct 2037 07:28:00 GMT",
    ),
    ("set-cookie", "b=2"),
    ("vary", "origin"),
    ("www-authenticate", "Bearer"),
    ("x-accel-buffering", "no"),
    ("x-user-id", "7"),
];

/// A request and its response.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Exchange {
    pub(super) request: Message,
    pub(super) response: Message,
}

pub(super) struct Case {
    /// The version between the client and the gateway.
    pub(super) version: Version,
    /// Whether the route has turned off all changes that it can.
    pub(super) is_exact: bool,
    /// What the client and the service send.
    pub(super) sent: Exchange,
}

impl Case {
    /// `service` is the URL of the service, for redirects.
    pub(super) fn generate(rng: &mut StdRng, service: &str) -> Self {
        let version = pick(rng, &VERSIONS);
        let route = pick(rng, &["default", "default", "exact", "prefix", "base"]);
        let method = pick(rng, &METHODS);
        let request = request(rng, method, route, version);

        let mut response = response(rng, method);
        if response.line == "302" {
            let own = format!(
                "{service}{}/login?a=b",
                if route == "base" { "/v1/base" } else { "" }
            );
            response.add(
                "location",
                pick(rng, &[&own, "https://example.com/a", "../a"]),
            );
        }

        Self {
            version,
            is_exact: route == "exact",
            sent: Exchange { request, response },
        }
    }
}

fn request(rng: &mut StdRng, method: &str, route: &str, version: Version) -> Message {
    let segments = match route {
        "prefix" | "base" => &SEGMENTS[..PLAIN_SEGMENTS],
        _ => &SEGMENTS,
    };
    let path = [(); 3].map(|()| pick(rng, segments)).join("/");
    let query = pick(rng, &QUERIES);
    let mut request = Message::new(&format!("{method} /{route}/{path}{query}"), &[]);
    add_some(rng, &mut request, COMMON_HEADERS, 0.2);
    add_some(rng, &mut request, REQUEST_HEADERS, 0.2);

    let accepted = &[("accept-encoding", "br, gzip"), ("te", "trailers")];
    add_some(rng, &mut request, accepted, 0.6);
    if version == Version::Http1 {
        add_some(rng, &mut request, HTTP1_HEADERS, 0.3);
    }

    let expects_body = method.starts_with('P');
    if rng.random_bool(if expects_body { 0.9 } else { 0.1 }) {
        add_body(rng, &mut request, true);
    } else if expects_body || method == "OPTIONS" {
        // Otherwise, the client would add this header only over HTTP/2.
        request.add("content-length", "0");
    }
    request
}

fn response(rng: &mut StdRng, method: &str) -> Message {
    let fixed = [
        ("date", "Sun, 06 Nov 1994 08:49:37 GMT"),
        ("server", "echo"),
    ];
    let mut response = Message::new(pick(rng, &STATUSES), &fixed);
    for headers in [COMMON_HEADERS, RESPONSE_HEADERS, HTTP1_HEADERS] {
        add_some(rng, &mut response, headers, 0.2);
    }

    if rng.random_bool(0.2) {
        response.add("etag", pick(rng, &["\"7\"", "W/\"7\""]));
    }
    if !["204", "304"].contains(&response.line.as_str()) {
        add_body(rng, &mut response, method != "HEAD");
    }
    response
}

fn add_body(rng: &mut StdRng, message: &mut Message, can_have_chunks: bool) {
    let media_type = pick(
        rng,
        &[JSON_TYPES[0], JSON_TYPES[1], "text/plain", BINARY_TYPE],
    );
    message.add("content-type", media_type);
    add_some(rng, message, PROTECTING_HEADERS, 0.08);

    let mut body = vec![0; pick(rng, &BODY_BYTES)];
    rng.fill(&mut body[..]);
    if rng.random_bool(0.4) {
        message.add("content-encoding", "gzip");
        let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
        encoder.write_all(&body).unwrap();
        body = encoder.finish().unwrap();
    }

    if can_have_chunks && rng.random_bool(0.4) {
        message.add("transfer-encoding", "chunked");
        if rng.random_bool(0.5) {
            message.add("trailer", "X-Result");
            message.trailers = Message::new("", &[("x-result", "7")]).headers;
        }
    } else {
        message.add("content-length", &body.len().to_string());
    }
    message.body = Bytes::from(body);
}

fn add_some(rng: &mut StdRng, message: &mut Message, headers: Headers, probability: f64) {
    for (name, value) in headers {
        if rng.random_bool(probability) {
            message.add(name, value);
        }
    }
}

fn pick<T: Copy>(rng: &mut StdRng, items: &[T]) -> T {
    *items.choose(rng).unwrap()
}
