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
//!
//! A gateway without a list trusts no proxy: see `resolve_without_list`.

use std::{
    fmt,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    str::FromStr,
    sync::{Arc, Once},
};

use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Request};

use crate::{
    headers::{address_value, remove_named, strip_name_prefix},
    observe::Peer,
};

const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// The addresses and networks of the proxies whose `x-forwarded-for` is believed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustedProxies(Arc<[Network]>);

/// The extension of requests whose connection is from a trusted proxy, with the address of that proxy.
#[derive(Clone, Copy, Debug)]
pub struct TrustedProxy(pub SocketAddr);

/// The extension of requests that have come through a proxy, from a client whose address is not known.
#[derive(Clone, Copy, Debug)]
pub enum UnknownClient {
    /// A trusted proxy has reported no usable address.
    NotReported,
    /// The gateway has no list of trusted proxies.
    ProxyNotTrusted,
}

impl UnknownClient {
    /// The cause of a refusal, for the log.
    pub fn cause(self) -> &'static str {
        match self {
            Self::NotReported => {
                "the client is unknown: the trusted proxy has reported no address in x-forwarded-for"
            }
            Self::ProxyNotTrusted => {
                "the client is unknown: the request has come through a proxy, and --trusted-proxies \
                 is not set"
            }
        }
    }
}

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

    /// Whether all addresses of the other network are in this one.
    pub fn covers(&self, other: &Self) -> bool {
        self.mask <= other.mask && other.bits & self.mask == self.bits
    }

    /// Whether it has all IPv4 and IPv6 addresses, as `::/0` does.
    pub fn is_everything(&self) -> bool {
        self.mask == 0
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
            return remove_named(request.headers_mut(), is_proxy_header);
        }
        request.extensions_mut().insert(TrustedProxy(peer));

        let (hops, is_complete) = self.hops(request.headers());
        if !is_complete {
            request.extensions_mut().insert(UnknownClient::NotReported);
        }
        if let Some(client) = hops.last() {
            request.extensions_mut().insert(Peer(*client));
            replace_other_reports(request.headers_mut(), client.ip());
        }

        let hops: Vec<_> = hops.iter().rev().map(|hop| hop.ip().to_string()).collect();
        match HeaderValue::try_from(hops.join(", ")) {
            Ok(value) if !value.is_empty() => request.headers_mut().insert(FORWARDED_FOR, value),
            Ok(_) | Err(_) => request.headers_mut().remove(FORWARDED_FOR),
        };
    }

    /// The addresses that trusted proxies have reported, and whether the last one is the client. It is not
    /// if a proxy reports something like `unknown`, or sends only other proxy headers.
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

        let is_complete = !hops.is_empty() || !has_proxy_headers(headers);
        (hops, is_complete)
    }
}

/// Leaves no other address of the client than the one from `x-forwarded-for`. A proxy that appends to that
/// header usually passes on what the client has written into the others.
fn replace_other_reports(headers: &mut HeaderMap, client: IpAddr) {
    remove_named(headers, |name| {
        name == "forwarded" || (is_proxy_header(name) && name.contains(['_', '.']))
    });
    if headers.remove(REAL_IP).is_some() {
        headers.extend(address_value(client).map(|value| (REAL_IP, value)));
    }
}

/// Removes all proxy headers, for a gateway that has no list of trusted proxies.
///
/// A private address that sends such headers is probably a load balancer. Its own address says nothing
/// about the client, and an `allow` for the private network must not admit everyone behind it.
pub(crate) fn resolve_without_list<B>(request: &mut Request<B>) {
    static LOGGED: Once = Once::new();

    if !has_proxy_headers(request.headers()) {
        return;
    }
    remove_named(request.headers_mut(), is_proxy_header);

    let Some(&Peer(peer)) = request.extensions().get() else {
        return;
    };
    if is_private(peer.ip()) {
        request
            .extensions_mut()
            .insert(UnknownClient::ProxyNotTrusted);
    }
    LOGGED.call_once(|| {
        tracing::warn!(
            %peer,
            "removed the proxy headers of a request, because no proxy is trusted; `allow` and `deny` \
             refuse such requests from private addresses: list your proxies in --trusted-proxies, \
             or set it to none"
        );
    });
}

/// Whether an address is not routed on the internet.
fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => {
            // 100.64.0.0/10 (RFC 6598), which several clouds use for pods and load balancers.
            let is_shared = matches!(address.octets(), [100, 64..128, ..]);
            address.is_loopback() || address.is_private() || address.is_link_local() || is_shared
        }
        IpAddr::V6(address) => {
            address.is_loopback() || address.is_unique_local() || address.is_unicast_link_local()
        }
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

/// Whether proxies describe their client in a header of this name.
pub fn is_proxy_header(name: &str) -> bool {
    // This runs for every header of every request, and the first byte excludes most names.
    match name.as_bytes().first() {
        Some(b'f') => name == "forwarded",
        Some(b'x') => {
            strip_name_prefix(name, "x-forwarded-").is_some()
                || strip_name_prefix(name, "x-real-ip") == Some("")
        }
        _ => false,
    }
}

fn has_proxy_headers(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| is_proxy_header(name.as_str()))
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

    fn request_from(peer: &str, header: &'static str) -> Request<()> {
        let request = Request::builder().header(header, "203.0.113.5");
        let request = request.extension(Peer(peer.parse().unwrap()));
        request.body(()).unwrap()
    }

    /// G9.
    #[test]
    fn private_peer_with_proxy_headers_has_an_unknown_client_without_a_list() {
        for (peer, header, client) in [
            ("127.0.0.1:7", "x-forwarded-for", None),
            ("10.0.0.1:7", "x-forwarded-proto", None),
            ("100.64.0.1:7", "x-real-ip", None),
            ("[::ffff:192.168.0.1]:7", "forwarded", None),
            ("[fd00::1]:7", "x_forwarded.for", None),
            ("198.51.100.1:7", "x-forwarded-for", Some("198.51.100.1")),
        ] {
            let mut request = request_from(peer, header);
            resolve_without_list(&mut request);

            let found = known_client(request.extensions()).map(|found| found.to_string());
            assert_eq!(found.as_deref(), client, "{peer}");
            assert!(request.headers().is_empty(), "{header}");
        }

        let mut request = request_from("10.0.0.1:7", "x-other");
        resolve_without_list(&mut request);
        assert_eq!(known_client(request.extensions()), "10.0.0.1".parse().ok());
    }

    #[test]
    fn trusted_proxy_that_reports_no_address_has_an_unknown_client() {
        let proxies: TrustedProxies = "10.0.0.0/8".parse().unwrap();
        for header in ["x-forwarded-proto", "x-real-ip", "forwarded"] {
            let mut request = request_from("10.0.0.1:7", header);
            proxies.resolve(&mut request);
            assert_eq!(known_client(request.extensions()), None, "{header}");
        }
    }

    #[test]
    fn client_of_a_trusted_proxy_cannot_report_another_address() {
        let mut request = request_from("10.0.0.1:7", "x-forwarded-for");
        for name in ["x-real-ip", "forwarded", "x_forwarded_for", "x_real_ip"] {
            let forged = HeaderValue::from_static("10.0.0.9");
            request.headers_mut().append(name, forged);
        }

        let proxies: TrustedProxies = "10.0.0.1".parse().unwrap();
        proxies.resolve(&mut request);
        let values: Vec<_> = request.headers().values().collect();
        assert_eq!(values, ["203.0.113.5"; 2]);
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
