//! [`ClientKey`]: identifies the client whose requests a limit counts together.

use std::{
    borrow::Cow,
    net::{IpAddr, Ipv6Addr},
};

use axum::body::Body;
use catena_app::Identity;
use catena_middleware::{client_address::parse_forwarded, observe::Peer};
use http::Request;

use crate::{digest::digest, policies::settings::LimitBy};

/// Identifies a client. It is a hash, so it is short and does not reveal names or API keys.
pub(crate) type ClientKey = u64;

impl LimitBy {
    /// The client that sent a request. If the request has no token or header, its address
    /// identifies the client.
    pub(crate) fn client(&self, request: &Request<Body>) -> ClientKey {
        match self {
            Self::Address => by_address(request),
            Self::User => match request.extensions().get::<Identity>() {
                Some(user) => hash(&[b"user", user.issuer().as_bytes(), user.subject().as_bytes()]),
                None => by_address(request),
            },
            Self::Header(name) => match request.headers().get(name) {
                Some(value) => hash(&[b"header", &without_ports(value.as_bytes())]),
                None => by_address(request),
            },
            Self::Route => hash(&[b"route"]),
        }
    }
}

fn by_address(request: &Request<Body>) -> ClientKey {
    let peer = request.extensions().get::<Peer>();
    match peer.map(|Peer(address)| address.ip().to_canonical()) {
        Some(IpAddr::V4(address)) => hash(&[b"address", &address.octets()]),
        // A client usually has a whole /64 network, and can use any address in it.
        Some(IpAddr::V6(address)) => hash(&[b"address", &address.octets()[..8]]),
        None => hash(&[b"address"]),
    }
}

/// Reduces the addresses in a header such as `x-forwarded-for` to the parts that identify a client.
/// Some proxies add the port, which changes with each connection. Other values stay as they are.
fn without_ports(value: &[u8]) -> Cow<'_, [u8]> {
    if !value.contains(&b':') {
        return value.into();
    }
    let items = value.split(|byte| *byte == b',').map(|item| {
        match parse_forwarded(item).map(|address| address.ip()) {
            Some(IpAddr::V4(address)) => address.to_string().into_bytes(),
            Some(IpAddr::V6(address)) => {
                let network = Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64));
                network.to_string().into_bytes()
            }
            None => item.trim_ascii().to_vec(),
        }
    });
    items.collect::<Vec<_>>().join(&b", "[..]).into()
}

fn hash(parts: &[&[u8]]) -> ClientKey {
    let mut first = [0; size_of::<ClientKey>()];
    first.copy_from_slice(&digest(parts)[..size_of::<ClientKey>()]);
    ClientKey::from_be_bytes(first)
}
