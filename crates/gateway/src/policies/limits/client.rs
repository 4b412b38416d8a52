//! [`ClientKey`]: identifies the client whose requests a limit counts together.

use std::{
    borrow::Cow,
    hash::{BuildHasher, RandomState},
    net::{IpAddr, Ipv6Addr},
    sync::LazyLock,
};

use axum::body::Body;
use catena_app::Identity;
use catena_middleware::{client_address::parse_forwarded, observe::Peer};
use http::Request;

use crate::{
    digest::digest,
    policies::settings::{LimitBy, LimitSettings},
};

/// Identifies a client. It is a hash, so it is short and does not reveal names or API keys.
pub(crate) type ClientKey = u64;

/// Calculates a key from its parts.
type Hash = fn(&[&[u8]]) -> ClientKey;

impl LimitSettings {
    /// The client that sent a request. If the request has no token or header, its address
    /// identifies the client.
    pub(crate) fn client(&self, request: &Request<Body>) -> ClientKey {
        if self.is_shared {
            self.by.client(request, shared_hash)
        } else {
            self.by.local_client(request)
        }
    }
}

impl LimitBy {
    /// The client that sent a request, for a limit of this gateway alone.
    pub(super) fn local_client(&self, request: &Request<Body>) -> ClientKey {
        self.client(request, local_hash)
    }

    fn client(&self, request: &Request<Body>, hash: Hash) -> ClientKey {
        match self {
            Self::Address => by_address(request, hash),
            Self::User => match request.extensions().get::<Identity>() {
                Some(user) => hash(&[b"user", user.issuer().as_bytes(), user.subject().as_bytes()]),
                None => by_address(request, hash),
            },
            Self::Header(name) => match request.headers().get(name) {
                Some(value) => hash(&[b"header", &without_ports(value.as_bytes())]),
                None => by_address(request, hash),
            },
            Self::Route => hash(&[b"route"]),
        }
    }
}

fn by_address(request: &Request<Body>, hash: Hash) -> ClientKey {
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

/// The key for a limit of this gateway alone. It is cheaper than [`shared_hash`].
fn local_hash(parts: &[&[u8]]) -> ClientKey {
    static SECRET: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    SECRET.hash_one(parts)
}

/// The key for a shared limit, which is the same in all gateways and releases.
fn shared_hash(parts: &[&[u8]]) -> ClientKey {
    let mut first = [0; size_of::<ClientKey>()];
    first.copy_from_slice(&digest(parts)[..size_of::<ClientKey>()]);
    ClientKey::from_be_bytes(first)
}
