//! Which client reads a document.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    net::{IpAddr, SocketAddr},
};

use axum::extract::FromRequestParts;
use catena_middleware::observe::Peer;
use http::{HeaderMap, request::Parts};

/// The properties by which gray rules select clients.
#[derive(Default)]
pub(crate) struct Client {
    pub(crate) address: Option<IpAddr>,
    /// The tag that the client sends with every request, in the header `Vipserver-Tag`.
    pub(crate) tag: Option<String>,
    /// Its id among the listeners, and its labels. Only clients with a connection have them.
    pub(crate) id: Option<String>,
    pub(crate) labels: BTreeMap<String, String>,
}

impl<S: Sync> FromRequestParts<S> for Client {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Infallible> {
        let peer = parts.extensions.get().map(|Peer(peer)| *peer);
        Ok(Self {
            address: address(&parts.headers, peer),
            tag: header(&parts.headers, "vipserver-tag").map(str::to_owned),
            ..Self::default()
        })
    }
}

/// The client's address, determined as in Nacos. If the request came through a proxy, the proxy has
/// put the address into a header.
fn address(headers: &HeaderMap, peer: Option<SocketAddr>) -> Option<IpAddr> {
    let client = header(headers, "x-forwarded-for").and_then(|chain| chain.split(',').next());
    match client.or_else(|| header(headers, "x-real-ip")) {
        Some(text) => parse_address(text),
        None => peer.map(|peer| peer.ip().to_canonical()),
    }
}

/// Parses an address, which may have a port.
pub(crate) fn parse_address(text: &str) -> Option<IpAddr> {
    let text = text.trim();
    let address = text.parse().ok();
    let address = address.or_else(|| text.parse().ok().map(|socket: SocketAddr| socket.ip()));
    address.map(|address| address.to_canonical())
}

/// The text of a header, unless it is blank.
fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let text = headers.get(name)?.to_str().ok()?.trim();
    (!text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn a_proxy_reports_the_address_of_its_client() {
        let address_of = |given: &[(&'static str, &'static str)]| {
            let headers = given.iter().map(|(name, value)| {
                (
                    HeaderName::from_static(name),
                    HeaderValue::from_static(value),
                )
            });
            let peer = "[::ffff:10.0.0.9]:1234".parse().unwrap();
            address(&headers.collect(), Some(peer)).map(|address| address.to_string())
        };

        for (headers, expected) in [
            (&[][..], Some("10.0.0.9")),
            (&[("x-real-ip", "192.0.2.7")], Some("192.0.2.7")),
            (
                &[
                    ("x-real-ip", "10.0.0.1"),
                    ("x-forwarded-for", "192.0.2.7:80, 10.0.0.1"),
                ],
                Some("192.0.2.7"),
            ),
            (
                &[("x-forwarded-for", " "), ("x-real-ip", "::1")],
                Some("::1"),
            ),
            (&[("x-forwarded-for", "unknown")], None),
        ] {
            assert_eq!(address_of(headers).as_deref(), expected, "{headers:?}");
        }
    }
}
