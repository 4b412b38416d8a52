//! [`Conditions`]: the conditions of a route, in addition to its path.

use std::collections::BTreeMap;

use catena_middleware::path::HostPatterns;
use http::{HeaderMap, HeaderName, Method, header, uri::Authority};

use crate::parsed::FromText;

/// The conditions of a route, in addition to its path. All requests meet empty conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(in crate::routing) struct Conditions {
    pub(in crate::routing) hosts: HostPatterns,
    pub(in crate::routing) methods: Vec<Method>,
    /// Names and values, sorted by name.
    pub(in crate::routing) headers: Vec<(HeaderName, String)>,
    /// Names and values.
    pub(in crate::routing) cookies: BTreeMap<String, String>,
}

impl Conditions {
    /// The number of conditions, without the host.
    pub(in crate::routing) fn count(&self) -> usize {
        usize::from(!self.methods.is_empty()) + self.headers.len() + self.cookies.len()
    }

    /// Whether a request meets the conditions. The host is not checked.
    pub(in crate::routing) fn are_met(&self, method: &Method, headers: &HeaderMap) -> bool {
        self.accepts(method) && self.accepts_headers(headers)
    }

    /// Orders the routes of one path as the table does. `None` if the route is for other hosts or headers.
    pub(in crate::routing) fn rank(&self, host: &str, headers: &HeaderMap) -> Option<usize> {
        let length = self.hosts.rank(host)?;
        self.accepts_headers(headers)
            .then_some((length << 16) + self.count())
    }

    pub(in crate::routing) fn accepts_headers(&self, headers: &HeaderMap) -> bool {
        let has_header = |(name, value): &(HeaderName, String)| {
            let mut values = headers.get_all(name).iter();
            values.any(|found| found.as_bytes() == value.as_bytes())
        };
        let has_cookie = |(name, value): (&String, &String)| {
            cookies(headers).any(|found| found == (name.as_str(), value.as_str()))
        };
        self.headers.iter().all(has_header) && self.cookies.iter().all(has_cookie)
    }

    /// As in other routers, `GET` includes `HEAD`.
    fn accepts(&self, method: &Method) -> bool {
        self.methods.is_empty()
            || self.methods.contains(method)
            || (*method == Method::HEAD && self.methods.contains(&Method::GET))
    }
}

/// The names and values of all cookies.
fn cookies(headers: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let values = headers.get_all(header::COOKIE).iter();
    let values = values.filter_map(|value| value.to_str().ok());
    let pairs = values.flat_map(|value| value.split(';'));
    pairs.filter_map(|pair| pair.trim().split_once('='))
}

/// A host in the settings: `shop.example.com`, or `*.example.com`.
pub(super) struct Host(pub(super) String);

impl FromText for Host {
    const EXPECTED: &'static str =
        "a host without a port, such as shop.example.com or *.example.com";

    fn from_text(text: &str) -> Option<Self> {
        let host = match text.is_ascii() {
            true => text.to_ascii_lowercase(),
            // Clients send such a name in Punycode.
            false => url::Host::parse(text).ok()?.to_string(),
        };
        let name = host.strip_prefix("*.").unwrap_or(&host);
        let authority = Authority::try_from(name).ok()?;
        let is_host = authority.host() == name && !name.contains('*');
        let wildcard = if host.starts_with('.') { "*" } else { "" };
        is_host.then(|| Self(format!("{wildcard}{host}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_conditions_must_be_met() {
        let conditions = Conditions {
            methods: vec![Method::GET],
            headers: vec![(HeaderName::from_static("x-canary"), "1".to_owned())],
            cookies: BTreeMap::from([("beta".to_owned(), "yes".to_owned())]),
            ..Conditions::default()
        };
        assert_eq!(conditions.count(), 3);

        let is_met = |method: &Method, header: &str, cookie: &str| {
            let mut headers = HeaderMap::new();
            headers.insert("x-canary", header.parse().unwrap());
            headers.append("cookie", "theme=dark".parse().unwrap());
            headers.append("cookie", cookie.parse().unwrap());
            conditions.are_met(method, &headers)
        };
        assert!(is_met(&Method::GET, "1", "a=b; beta=yes"));
        assert!(is_met(&Method::HEAD, "1", "beta=yes"));
        assert!(!is_met(&Method::POST, "1", "beta=yes"));
        assert!(!is_met(&Method::GET, "0", "beta=yes"));
        assert!(!is_met(&Method::GET, "1", "beta=no"));
    }

    #[test]
    fn hosts_have_no_port() {
        for (text, host) in [
            ("Shop.example.com", Some("shop.example.com")),
            ("*.example.com", Some("*.example.com")),
            ("shop.example.com:80", None),
            ("http://shop.example.com", None),
            ("*.Bücher.example", Some("*.xn--bcher-kva.example")),
            ("*", None),
            ("*.*.com", None),
            ("", None),
        ] {
            let parsed = Host::from_text(text).map(|Host(host)| host);
            assert_eq!(parsed.as_deref(), host, "{text}");
        }
    }
}
