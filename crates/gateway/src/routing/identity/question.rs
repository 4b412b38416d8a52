//! The request with which the gateway asks the service in `auth-request`.
//!
//! Services let clients in by what these headers say, so no client may choose their values.

use std::net::{IpAddr, Ipv4Addr};

use axum::{body::Body, extract::Request};
use catena_app::Identity;
use catena_middleware::{
    Error, Result,
    client_address::{TrustedProxy, known_client},
    headers::address_value,
    observe::Peer,
    path::authority,
    protocol::Protocol,
    serve::OverTls,
};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Uri, header};

use crate::routing::{
    forward::headers::{self, FORWARDED_FOR, FORWARDED_PROTO},
    settings::{Forwarding, HeaderChanges},
};

const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// The client's address if the gateway cannot verify it. No service lets this address in. Without any
/// address, some services would use that of the gateway, which is in their own network.
const UNKNOWN_CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The beginnings of the headers that the service does not get from the client.
const DROPPED: [&str; 6] = [
    "content-",
    "if-",
    "range",
    "sec-websocket-",
    "x-original-",
    "x_original_",
];

/// The request as the client has sent it.
pub(super) struct Original {
    /// The path and the query.
    pub(super) uri: String,
    pub(super) url: String,
}

/// A `GET` of `target` with the headers of a request, except those about its body and its conditions.
pub(super) fn about(request: &Request, target: &Uri) -> Result<(Request, Original)> {
    let mut question = Request::new(Body::empty());
    *question.uri_mut() = target.clone();
    for (name, value) in request.headers() {
        if !DROPPED.iter().any(|start| name.as_str().starts_with(start)) {
            question.headers_mut().append(name, value.clone());
        }
    }

    let (from, to) = (request.extensions(), question.extensions_mut());
    copy::<Peer>(from, to);
    copy::<TrustedProxy>(from, to);
    copy::<OverTls>(from, to);
    copy::<Identity>(from, to);
    headers::for_service(&mut question, Protocol::Http, Forwarding::default(), None);

    let headers = question.headers_mut();
    name_client(request.extensions(), headers);
    if let Some(credentials) = request.headers().get(header::PROXY_AUTHORIZATION) {
        headers.insert(header::PROXY_AUTHORIZATION, credentials.clone());
    }
    let original = name_request(request, headers)?;
    Ok((question, original))
}

/// Leaves only the address that the gateway has verified.
fn name_client(request: &Extensions, question: &mut HeaderMap) {
    // A peer that is not listed may be a proxy, or a client that poses as one.
    let hops = question.get(FORWARDED_FOR);
    let has_report = question.contains_key(REAL_IP)
        || question.contains_key(header::FORWARDED)
        || hops.is_some_and(|hops| hops.as_bytes().contains(&b','));
    let is_verified = !has_report || request.get::<TrustedProxy>().is_some();
    let client = known_client(request).filter(|_| is_verified);

    let mut verified = HeaderMap::new();
    if let Some(client) = address_value(client.unwrap_or(UNKNOWN_CLIENT).to_canonical()) {
        verified.insert(REAL_IP, client.clone());
        verified.insert(FORWARDED_FOR, client);
    }
    let names = [REAL_IP, FORWARDED_FOR, header::FORWARDED];
    HeaderChanges::copying(&names, &verified).apply_to_request(question);
}

/// Services for nginx read `x-original-…`, and those for Traefik and Caddy `x-forwarded-…`.
fn name_request(request: &Request, question: &mut HeaderMap) -> Result<Original> {
    let uri = request.uri().path_and_query();
    let uri = uri.map_or("/", |uri| uri.as_str());

    // The host is the one that has chosen the route, whatever a proxy reports. A user name before it
    // could make the service read another host from the URL.
    let authority = authority(request);
    let host = authority
        .as_ref()
        .and_then(|host| host.as_str().rsplit('@').next());
    let host = host.unwrap_or_default();

    let reported = question.get(FORWARDED_PROTO);
    let is_secure = reported.is_some_and(|scheme| scheme.as_bytes().starts_with(b"https"));
    let scheme = if is_secure { "https" } else { "http" };
    let url = format!("{scheme}://{host}{uri}");

    let mut verified = HeaderMap::new();
    for (name, text) in [
        ("x-original-method", request.method().as_str()),
        ("x-forwarded-method", request.method().as_str()),
        ("x-original-uri", uri),
        ("x-forwarded-uri", uri),
        ("x-forwarded-proto", scheme),
        ("x-forwarded-host", host),
        ("x-original-url", url.as_str()),
    ] {
        let value = HeaderValue::from_bytes(text.as_bytes()).map_err(Error::internal)?;
        verified.insert(name, value);
    }
    let names = Vec::from_iter(verified.keys().cloned());
    HeaderChanges::copying(&names, &verified).apply_to_request(question);

    let uri = uri.to_owned();
    Ok(Original { uri, url })
}

fn copy<T: Clone + Send + Sync + 'static>(from: &Extensions, to: &mut Extensions) {
    if let Some(value) = from.get::<T>() {
        to.insert(value.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values of the question that contain an address, if the peer reports one in this header.
    fn addresses(is_listed: bool, name: &'static str) -> Vec<HeaderValue> {
        let mut request = Request::new(Body::empty());
        request
            .headers_mut()
            .insert(name, HeaderValue::from_static("10.9.0.1"));
        let extensions = request.extensions_mut();
        if is_listed {
            extensions.insert(TrustedProxy("10.0.0.1:1".parse().unwrap()));
            extensions.insert(Peer("203.0.113.5:0".parse().unwrap()));
        } else {
            extensions.insert(Peer("10.0.0.1:1".parse().unwrap()));
        }

        let (question, _) = about(&request, &Uri::from_static("/check")).unwrap();
        let values = question.headers().values().cloned();
        values
            .filter(|value| value.as_bytes().contains(&b'.'))
            .collect()
    }

    #[test]
    fn client_behind_a_listed_proxy_cannot_choose_its_address() {
        for name in ["x-real-ip", "x_real_ip", "x-forwarded-for", "forwarded"] {
            assert_eq!(addresses(true, name), ["203.0.113.5"; 2], "{name}");
        }
    }

    #[test]
    fn report_of_a_peer_that_is_not_listed_makes_the_client_unknown() {
        for name in ["x-real-ip", "x-forwarded-for", "forwarded"] {
            assert_eq!(addresses(false, name), ["0.0.0.0"; 2], "{name}");
        }
    }
}
