//! The allowed differences. Each changes the exchange through nginx into the one that is expected
//! through the gateway. It takes from the gateway's exchange only what cannot be predicted.

use std::io::Read;

use bytes::Bytes;
use flate2::read::GzDecoder;

use super::cases::{BINARY_TYPE, Case, Exchange, JSON_TYPES, PROTECTING_HEADERS};
use crate::fixture::echo_service::Message;

/// Gets the case, the expected exchange, and the exchange through the gateway.
type Difference = fn(&Case, &mut Exchange, &Exchange);

/// The differences, with their names in the documentation.
pub(super) const DIFFERENCES: [(&str, Difference); 9] = [
    ("trace", trace),
    ("identity", identity),
    ("proxy headers", proxy_headers),
    ("hop-by-hop", hop_by_hop),
    ("repeated headers", repeated_headers),
    ("gzip in requests", gzip_in_requests),
    ("gzip in responses", gzip_in_responses),
    ("trailers", trailers),
    ("`x-accel-…`", x_accel),
];

fn trace(_case: &Case, expected: &mut Exchange, found: &Exchange) {
    let parent = found.request.headers["traceparent"].to_str().unwrap();
    let id = &parent[3..35];
    match expected.request.headers.remove("traceparent") {
        Some(sent) => assert!(sent.to_str().unwrap().contains(id), "{parent}"),
        None => drop(expected.request.headers.remove("tracestate")),
    }
    expected.request.add("traceparent", parent);
    expected.response.add("x-trace-id", id);
}

fn identity(_case: &Case, expected: &mut Exchange, _found: &Exchange) {
    expected.request.headers.remove("x-user-id");
    expected.request.headers.remove("x_user_id");
}

fn proxy_headers(_case: &Case, expected: &mut Exchange, _found: &Exchange) {
    expected.request.headers.remove("forwarded");
    expected.request.headers.remove("x-forwarded-for");
    expected.request.add("x-forwarded-for", "127.0.0.1");
}

fn hop_by_hop(case: &Case, expected: &mut Exchange, _found: &Exchange) {
    for (message, sent) in [
        (&mut expected.request, &case.sent.request),
        (&mut expected.response, &case.sent.response),
    ] {
        for name in [
            "proxy-authorization",
            "proxy-authenticate",
            "proxy-connection",
        ] {
            message.headers.remove(name);
        }
        if sent.headers.contains_key("connection") {
            message.headers.remove("x-hop");
        }
    }
}

fn repeated_headers(_case: &Case, expected: &mut Exchange, _found: &Exchange) {
    for (name, separator) in [("cookie", "; "), ("accept-language", ", ")] {
        let values = expected.request.headers.get_all(name).iter();
        let values: Vec<_> = values.map(|value| value.to_str().unwrap()).collect();
        let joined = values.join(separator);
        if expected.request.headers.remove(name).is_some() {
            expected.request.add(name, &joined);
        }
    }
}

fn gzip_in_requests(case: &Case, expected: &mut Exchange, _found: &Exchange) {
    let sent = &case.sent.request;
    let is_json = JSON_TYPES
        .iter()
        .any(|json| has(sent, "content-type", json));
    if !case.is_exact && is_json && has(sent, "content-encoding", "gzip") && !is_protected(sent) {
        expected.request.headers.remove("content-encoding");
        expected.request.headers.remove("content-length");
        expected.request.body = decompress(&sent.body).unwrap();
        let length = expected.request.body.len().to_string();
        expected.request.add("content-length", &length);
    }
}

fn gzip_in_responses(case: &Case, expected: &mut Exchange, found: &Exchange) {
    let (request, response) = (&case.sent.request, &mut expected.response);
    let is_chunked = has(&case.sent.response, "transfer-encoding", "chunked");
    let is_compressible = (is_chunked || response.body.len() >= 1024)
        && !has(response, "content-type", BINARY_TYPE)
        && !has(response, "content-encoding", "gzip")
        && !has(response, "etag", "\"7\"")
        && !is_protected(response);
    if case.is_exact || !is_compressible {
        return;
    }

    response.add("vary", "accept-encoding");
    if request.headers.contains_key("accept-encoding")
        && !has(request, "cache-control", "private, no-transform")
    {
        response.headers.remove("accept-ranges");
        response.add("content-encoding", "gzip");
        let compressed = &found.response.body;
        // The gateway knows the length only if the body has arrived together with the headers.
        response.headers.remove("content-length");
        if found.response.headers.contains_key("content-length") {
            response.add("content-length", &compressed.len().to_string());
        }
        response.body = match decompress(compressed).as_ref() == Some(&response.body) {
            true => compressed.clone(),
            false => Bytes::from("the compressed body"),
        };
    }
}

fn trailers(case: &Case, expected: &mut Exchange, _found: &Exchange) {
    expected.request.headers.remove("trailer");
    if has(&case.sent.request, "te", "trailers") {
        expected.request.add("te", "trailers");
        expected.response.trailers = case.sent.response.trailers.clone();
    }
}

fn x_accel(case: &Case, expected: &mut Exchange, _found: &Exchange) {
    if has(&case.sent.response, "x-accel-buffering", "no") {
        expected.response.add("x-accel-buffering", "no");
    }
}

fn has(message: &Message, name: &str, value: &str) -> bool {
    message
        .headers
        .get_all(name)
        .iter()
        .any(|found| found == value)
}

fn is_protected(message: &Message) -> bool {
    let mut protecting = PROTECTING_HEADERS.iter();
    message.headers.contains_key("trailer")
        || protecting.any(|(name, value)| has(message, name, value))
}

fn decompress(compressed: &[u8]) -> Option<Bytes> {
    let mut bytes = Vec::new();
    GzDecoder::new(compressed).read_to_end(&mut bytes).ok()?;
    Some(bytes.into())
}
