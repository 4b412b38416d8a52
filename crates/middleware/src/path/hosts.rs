//! [`HostPatterns`]: the hosts of a route, an access rule, a policy or a site.

use std::{fmt, net::Ipv6Addr};

use catena_util::de::{invalid, value};
use http::{Request, header, uri::Authority};
use serde::{Deserialize, Deserializer};

const EXPECTED: &str =
    "one or more hosts without a port, such as shop.example.com or *.example.com";

/// Patterns such as `shop.example.com` and `*.example.com`. Without any, all hosts match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct HostPatterns(Vec<String>);

impl HostPatterns {
    /// Whether all hosts match.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The patterns, in lower case and without a final dot.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|pattern| pattern.trim_end_matches('.'))
    }

    /// How closely the patterns name a host; `None` if they are for other hosts.
    pub fn rank(&self, host: &str) -> Option<usize> {
        let rank = |pattern: &str| match pattern.strip_prefix('*') {
            Some(domain) => host.ends_with(domain).then_some(domain.len()),
            None => (pattern == host).then_some(pattern.len()),
        };
        match self.is_empty() {
            true => Some(0),
            false => self.iter().filter_map(rank).max(),
        }
    }

    /// Whether a pattern is in both lists.
    pub fn repeats(&self, other: &Self) -> bool {
        self.iter()
            .any(|own| other.iter().any(|pattern| pattern == own))
    }

    /// Examples of the hosts that match both lists. The empty host stands for any.
    pub fn shared_with(&self, other: &Self) -> Vec<String> {
        let patterns = self.iter().chain(other.iter()).chain([""]);
        patterns
            .map(|pattern| pattern.replace('*', "x"))
            .filter(|host| self.rank(host).is_some() && other.rank(host).is_some())
            .collect()
    }

    /// A name such as `/users on shop.example.com`, for messages and metrics.
    pub fn qualify(&self, name: &str) -> String {
        match self.is_empty() {
            true => name.to_owned(),
            false => format!("{name} on {self}"),
        }
    }

    /// Undoes [`qualify`](Self::qualify).
    pub fn unqualified(name: &str) -> &str {
        name.split_once(" on ").map_or(name, |(name, _hosts)| name)
    }
}

impl FromIterator<String> for HostPatterns {
    fn from_iter<I: IntoIterator<Item = String>>(patterns: I) -> Self {
        let patterns = patterns.into_iter();
        Self(
            patterns
                .map(|pattern| pattern.to_ascii_lowercase())
                .collect(),
        )
    }
}

impl fmt::Display for HostPatterns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.iter()).join(", "))
    }
}

impl<'de> Deserialize<'de> for HostPatterns {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written {
            One(String),
            List(Vec<String>),
        }

        let hosts = match value(from, EXPECTED)? {
            Written::One(host) => catena_text::list(&host).map(str::to_owned).collect(),
            Written::List(hosts) => hosts,
        };

        // An empty list must not make a public rule apply to all hosts.
        if hosts.is_empty() || !hosts.iter().all(|host| is_pattern(host)) {
            return Err(invalid(EXPECTED));
        }
        Ok(hosts.into_iter().collect())
    }
}

fn is_pattern(text: &str) -> bool {
    if let Some(address) = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        return address.parse::<Ipv6Addr>().is_ok();
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let mut labels = text.strip_prefix("*.").unwrap_or(text).split('.');
    labels.all(|label| !label.is_empty() && label.chars().all(is_allowed))
}

/// The host of a request with its port.
pub fn authority<B>(request: &Request<B>) -> Option<Authority> {
    match request.uri().authority() {
        Some(authority) => Some(authority.clone()),
        None => Authority::try_from(request.headers().get(header::HOST)?.as_bytes()).ok(),
    }
}

/// The host of a request, in lower case, and without the port and a final dot.
pub fn host<B>(request: &Request<B>) -> Option<String> {
    let authority = authority(request)?;
    Some(authority.host().trim_end_matches('.').to_ascii_lowercase())
}

/// The value whose patterns name the host of a request most closely.
pub fn for_host<'a, T, B>(values: &'a [(HostPatterns, T)], request: &Request<B>) -> Option<&'a T> {
    let has_hosts = values.iter().any(|(hosts, _)| !hosts.is_empty());
    let host = has_hosts
        .then(|| host(request))
        .flatten()
        .unwrap_or_default();

    let ranked = values
        .iter()
        .filter_map(|(hosts, value)| Some((hosts.rank(&host)?, value)));
    ranked.max_by_key(|(rank, _)| *rank).map(|(_, value)| value)
}
