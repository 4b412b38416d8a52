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
    let client = known_client(request);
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
    use catena_middleware::client_address::UnknownClient;

    use super::*;

    /// The values of the question that contain an address.
    fn addresses(request: &Request) -> Vec<HeaderValue> {
        let (question, _) = about(request, &Uri::from_static("/check")).unwrap();
        let values = question.headers().values().cloned();
        values
            .filter(|value| value.as_bytes().contains(&b'.'))
            .collect()
    }

    #[test]
    fn client_behind_a_listed_proxy_cannot_choose_its_address() {
        for name in ["x-real-ip", "x_real_ip", "x-forwarded-for", "forwarded"] {
            let request = Request::builder()
                .header(name, "10.9.0.1")
                .extension(TrustedProxy("10.0.0.1:1".parse().unwrap()))
                .extension(Peer("203.0.113.5:0".parse().unwrap()));
            let request = request.body(Body::empty()).unwrap();
            assert_eq!(addresses(&request), ["203.0.113.5"; 2], "{name}");
        }
    }

    #[test]
    fn unknown_client_does_not_get_the_address_of_its_proxy() {
        let mut request = Request::new(Body::empty());
        let extensions = request.extensions_mut();
        extensions.insert(Peer("10.0.0.1:1".parse().unwrap()));
        extensions.insert(UnknownClient::ProxyNotTrusted);
        assert_eq!(addresses(&request), ["0.0.0.0"; 2]);
    }
}
