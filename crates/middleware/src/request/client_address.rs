//! [`TrustedProxies`]: finds the address of a client behind proxies.
//!
//! Each proxy appends the address of its own client to `x-forwarded-for`, and a client can send any
//! beginning of that list. So the list is read from its end, up to the first address that is not a
//! trusted proxy. If `10.0.0.0/8` is trusted:
//!
//! ```text
//!   x-forwarded-for: 192.0.2.1, 203.0.113.7, 10.0.0.5      connection from 10.0.0.2
//!                    dropped    the client   a proxy       a proxy
//! ```
//!
//! This happens once, before all other steps. [`Peer`] is then the client's address, for rate limits,
//! logins and the log.

use std::{
    fmt,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    str::FromStr,
    sync::Arc,
};

use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Request};

use crate::observe::Peer;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The addresses and networks of the proxies whose `x-forwarded-for` is believed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustedProxies(Arc<[Network]>);

/// The extension of requests whose connection is from a trusted proxy, with the address of that proxy.
#[derive(Clone, Copy, Debug)]
pub struct TrustedProxy(pub SocketAddr);

/// The extension of requests that a trusted proxy has passed on without a usable address of the client.
#[derive(Clone, Copy, Debug)]
struct UnknownClient;

/// An IPv6 network. IPv4 networks are mapped to IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    bits: u128,
    mask: u128,
}

impl Network {
    /// Whether the address is in this network.
    pub fn contains(&self, address: IpAddr) -> bool {
        bits(address) & self.mask == self.bits
    }

    /// Parses `10.0.0.0/8`, or a single address.
    pub fn parse(text: &str) -> Option<Self> {
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => (address, Some(prefix.parse::<u32>().ok()?)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().ok()?;
        let length = if address.is_ipv4() { 32_u32 } else { 128 };
        let host_bits = length.checked_sub(prefix.unwrap_or(length))?;
        let mask = u128::MAX.checked_shl(host_bits).unwrap_or(0);
        let bits = bits(address) & mask;
        Some(Self { bits, mask })
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = Ipv6Addr::from_bits(self.bits).to_canonical();
        match (self.mask.count_ones(), address) {
            (128, _) => write!(f, "{address}"),
            (length, IpAddr::V4(_)) => write!(f, "{address}/{}", length.saturating_sub(96)),
            (length, IpAddr::V6(_)) => write!(f, "{address}/{length}"),
        }
    }
}

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// Parses addresses and networks that are separated by commas, or `none`.
impl FromStr for TrustedProxies {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().eq_ignore_ascii_case("none") {
            return Ok(Self(Arc::default()));
        }
        let items = text.split(',').map(str::trim);
        let networks = items.filter(|item| !item.is_empty()).map(|item| {
            Network::parse(item).ok_or_else(|| {
                format!("{item:?} is not an IP address, or a network such as 10.0.0.0/8")
            })
        });
        networks.collect::<Result<_, _>>().map(Self)
    }
}

impl TrustedProxies {
    fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(address))
    }

    /// Sets [`Peer`] to the client's address, and removes what no trusted proxy has reported about the
    /// client from the headers.
    pub(crate) fn resolve<B>(&self, request: &mut Request<B>) {
        let Some(&Peer(peer)) = request.extensions().get() else {
            return;
        };
        if !self.contains(peer.ip()) {
            return remove_proxy_headers(request.headers_mut());
        }
        request.extensions_mut().insert(TrustedProxy(peer));

        let (hops, is_complete) = self.hops(request.headers());
        if !is_complete {
            request.extensions_mut().insert(UnknownClient);
        }
        if let Some(client) = hops.last() {
            request.extensions_mut().insert(Peer(*client));
        }

        let hops: Vec<_> = hops.iter().rev().map(|hop| hop.ip().to_string()).collect();
        match HeaderValue::try_from(hops.join(", ")) {
            Ok(value) if !value.is_empty() => request.headers_mut().insert(FORWARDED_FOR, value),
            Ok(_) | Err(_) => request.headers_mut().remove(FORWARDED_FOR),
        };
    }

    /// The addresses that trusted proxies have reported, and whether the last one is the client. It is not
    /// if a proxy reports something like `unknown`, or reports its client only in another header.
    fn hops(&self, headers: &HeaderMap) -> (Vec<SocketAddr>, bool) {
        let lines = headers.get_all(FORWARDED_FOR).iter().rev();
        let items = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        let items = items.filter(|item| !item.trim_ascii().is_empty());
        let mut hops = Vec::new();
        for item in items {
            let Some(hop) = parse_forwarded(item) else {
                return (hops, false);
            };
            hops.push(hop);
            if !self.contains(hop.ip()) {
                break;
            }
        }

        let has_other_header =
            headers.contains_key("forwarded") || headers.contains_key("x-real-ip");
        let is_complete = !hops.is_empty() || !has_other_header;
        (hops, is_complete)
    }
}

/// The address of the client, for decisions about access. `None` if only that of a proxy is known.
pub fn known_client(extensions: &Extensions) -> Option<IpAddr> {
    let Peer(address) = extensions.get()?;
    extensions
        .get::<UnknownClient>()
        .is_none()
        .then_some(address.ip())
}

/// The address from which the connection of a request comes: that of a trusted proxy, or else that of
/// the client.
pub fn connection_address(extensions: &Extensions) -> Option<SocketAddr> {
    let proxy = extensions.get().map(|TrustedProxy(address)| *address);
    proxy.or_else(|| extensions.get().map(|Peer(address)| *address))
}

/// Parses an address as proxies write it: with or without a port, and IPv6 with or without brackets.
/// A missing port is 0.
pub fn parse_forwarded(text: &[u8]) -> Option<SocketAddr> {
    let text = std::str::from_utf8(text).ok()?.trim();
    let in_brackets = text.strip_prefix('[').and_then(|t| t.strip_suffix(']'));
    let address = match in_brackets.unwrap_or(text).parse() {
        Ok(address) => SocketAddr::new(address, 0),
        Err(_) => text.parse().ok()?,
    };
    Some(SocketAddr::new(address.ip().to_canonical(), address.port()))
}

/// Removes the headers in which proxies describe their client. `_` in a name counts as `-`, because
/// some frameworks do not distinguish them.
fn remove_proxy_headers(headers: &mut HeaderMap) {
    let names = headers.keys().filter(|name| {
        let mut words = name.as_str().split(['-', '_']);
        matches!(
            [(); 4].map(|()| words.next()),
            [Some("forwarded"), None, ..]
                | [Some("x"), Some("forwarded"), Some(_), _]
                | [Some("x"), Some("real"), Some("ip"), None]
        )
    });
    for name in names.cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_last_address_that_is_not_trusted() {
        let proxies: TrustedProxies = "10.0.0.0/8, 2001:DB8::/32,192.0.2.9".parse().unwrap();
        for (peer, lines, client, forwarded) in [
            ("11.0.0.1:7", &["1.1.1.1"][..], "11.0.0.1:7", None),
            ("10.0.0.1:7", &[], "10.0.0.1:7", None),
            ("10.0.0.1:7", &["1.1.1.1, unknown"], "10.0.0.1:7", None),
            ("10.0.0.1:7", &["10.9.9.9"], "10.9.9.9:0", Some("10.9.9.9")),
            (
                "[::ffff:10.0.0.1]:7",
                &["é, 1.1.1.1", "2.2.2.2:80,, 192.0.2.9"],
                "2.2.2.2:80",
                Some("2.2.2.2, 192.0.2.9"),
            ),
            (
                "[2001:db8::1]:7",
                &["1.1.1.1, [2001:db9::1]"],
                "[2001:db9::1]:0",
                Some("2001:db9::1"),
            ),
        ] {
            let mut request = Request::new(());
            for line in lines {
                let value = HeaderValue::from_bytes(line.as_bytes()).unwrap();
                request.headers_mut().append(FORWARDED_FOR, value);
            }

            let peer = peer.parse().unwrap();
            request.extensions_mut().insert(Peer(peer));
            proxies.resolve(&mut request);
            let Peer(found) = request.extensions().get().unwrap();
            assert_eq!(found.to_string(), client);

            let value = request.headers().get(FORWARDED_FOR);
            assert_eq!(value.map(|value| value.to_str().unwrap()), forwarded);
            assert_eq!(connection_address(request.extensions()), Some(peer));
        }
    }

    #[test]
    fn networks_have_a_valid_prefix() {
        for text in ["10.0.0.0/33", "::/129", "10.0.0/8", "10.0.0.1:80", "proxy"] {
            let error = text.parse::<TrustedProxies>().unwrap_err();
            assert!(error.contains(text), "{error}");
        }
        for (text, address, expected) in [
            ("0.0.0.0/0", "1.1.1.1", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "::1", true),
            ("None", "127.0.0.1", false),
        ] {
            let proxies: TrustedProxies = text.parse().unwrap();
            assert_eq!(proxies.contains(address.parse().unwrap()), expected);
        }
    }
}
