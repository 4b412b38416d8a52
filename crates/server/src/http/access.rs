//! Which web pages may use a client URL: the check of the Host header, and CORS.
//!
//! The Host check prevents DNS rebinding, in which a page points its own domain at the address of a
//! member. With TLS, the certificate of the member already prevents that.

use std::{net::IpAddr, sync::Arc};

use axum::{
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, Method, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Response},
};

use super::router::plain_text;
use crate::{HttpConfig, connection::OverTls};

/// Checks a request, and adds the CORS headers to its response.
pub(super) async fn control(
    State(config): State<Arc<HttpConfig>>,
    request: Request,
    next: Next,
) -> Response {
    let authority = authority(&request);
    let host = host_name(authority);
    let is_over_tls = request.extensions().get::<OverTls>().is_some();
    if !is_over_tls && !is_listed(&config.allowed_hosts, host) {
        tracing::warn!(
            host,
            "rejecting HTTP request to prevent DNS rebinding attacks"
        );
        let text =
            format!("the host {host:?} is not allowed: add it to --host-whitelist, or use TLS\n");
        return plain_text(StatusCode::MISDIRECTED_REQUEST, text);
    }

    let origin = request.headers().get(header::ORIGIN);
    let allowed_origin = match config.allowed_origins.is_empty() {
        true => Some(HeaderValue::from_static("*")),
        false => origin
            .filter(|origin| is_listed(&config.allowed_origins, text(origin)))
            .cloned(),
    };

    // CORS only hides responses. Browsers still send a POST with plain text and open a WebSocket
    // for any page, so etcd's behaviour would let every page write.
    let is_allowed = match config.allowed_origins.is_empty() {
        true => config.allows_any_page,
        false => allowed_origin.is_some(),
    };

    // After DNS rebinding, a page has the same origin as the member. That needs a domain name.
    let is_own_host = is_over_tls
        || !config.allowed_hosts.is_empty()
        || host == "localhost"
        || host.parse::<IpAddr>().is_ok();
    let is_foreign = !is_allowed
        && origin.is_some_and(|origin| !(is_own_host && is_same_origin(text(origin), authority)));
    let mut response = match request.method() {
        &Method::OPTIONS => StatusCode::OK.into_response(),
        _ if is_foreign && request.uri().path().starts_with("/v3") => {
            let text = "the origin of this request is not allowed: add it to --cors\n";
            plain_text(StatusCode::FORBIDDEN, text.to_owned())
        }
        _ => next.run(request).await,
    };

    if let Some(origin) = allowed_origin {
        add_cors_headers(response.headers_mut(), origin);
    }
    response
}

fn add_cors_headers(headers: &mut HeaderMap, origin: HeaderValue) {
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        header::ACCESS_CONTROL_ALLOW_METHODS,
        HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"),
    );
    headers.insert(
        header::ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("accept, content-type, authorization"),
    );
}

/// An empty list allows everything.
fn is_listed(list: &[String], value: &str) -> bool {
    list.is_empty() || list.iter().any(|entry| entry.eq_ignore_ascii_case(value))
}

/// Whether `origin` is the member itself. Some WebSocket libraries send such a header.
fn is_same_origin(origin: &str, authority: &str) -> bool {
    let origin = origin.split_once("://");
    origin.is_some_and(|(_, origin)| origin.eq_ignore_ascii_case(authority))
}

fn text(value: &HeaderValue) -> &str {
    value.to_str().unwrap_or_default()
}

/// Host and port that the request names. HTTP/2 has them in the URI.
fn authority(request: &Request) -> &str {
    match request.uri().authority() {
        Some(authority) => authority.as_str(),
        None => request.headers().get(header::HOST).map_or("", text),
    }
}

/// Removes the port, and the brackets of an IPv6 address.
fn host_name(authority: &str) -> &str {
    match authority.strip_prefix('[') {
        Some(address) => address.split_once(']').map_or(authority, |(host, _)| host),
        None => authority
            .split_once(':')
            .map_or(authority, |(host, _)| host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_name_has_no_port_and_no_brackets() {
        for (authority, expected) in [
            ("example.com", "example.com"),
            ("example.com:2379", "example.com"),
            ("[::1]:2379", "::1"),
            ("[::1]", "::1"),
            ("[::1", "[::1"),
            ("", ""),
        ] {
            assert_eq!(host_name(authority), expected);
        }
    }
}
