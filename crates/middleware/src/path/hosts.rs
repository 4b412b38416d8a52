//! [`HostPatterns`]: the hosts of a route, an access rule, a policy or a site.

use std::{
    fmt,
    hash::{Hash, Hasher},
    net::Ipv6Addr,
    sync::Arc,
};

use catena_util::de::{invalid, value};
use foldhash::HashSet;
use http::{Request, header, uri::Authority};
use serde::{Deserialize, Deserializer};

const EXPECTED: &str =
    "one or more hosts without a port, such as shop.example.com or *.example.com";

/// The longest name in the DNS. No longer part of a host is looked up.
const DOMAIN_BYTES_MAX: usize = 255;

/// The most hosts that a name lists. Metrics and log lines have the name of a route for each request.
const NAMED_HOSTS_MAX: usize = 32;

/// Patterns such as `shop.example.com` and `*.example.com`. Without any, all hosts match. Clones share
/// the list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostPatterns(Arc<Patterns>);

#[derive(Debug, Default, PartialEq, Eq)]
struct Patterns {
    list: Vec<String>,
    /// The [`key`] of each pattern.
    keys: HashSet<String>,
}

impl Hash for HostPatterns {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.list.hash(state);
    }
}

/// The text under which a pattern is looked up: `.example.com` for `*.example.com`.
pub(super) fn key(pattern: &str) -> &str {
    pattern.trim_start_matches('*')
}

/// The keys of all patterns that would match a host, the closest first.
pub(super) fn keys_for(host: &str) -> impl Iterator<Item = &str> {
    let first = host.len().saturating_sub(DOMAIN_BYTES_MAX);
    let dots = (first..host.len()).filter(|at| host.as_bytes()[*at] == b'.');
    std::iter::once(host).chain(dots.map(|dot| &host[dot..]))
}

impl HostPatterns {
    /// Whether all hosts match.
    pub fn is_empty(&self) -> bool {
        self.0.list.is_empty()
    }

    /// The patterns, in lower case and without a final dot.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0
            .list
            .iter()
            .map(|pattern| pattern.trim_end_matches('.'))
    }

    /// How closely the patterns name a host; `None` if they are for other hosts.
    pub fn rank(&self, host: &str) -> Option<usize> {
        if self.is_empty() {
            return Some(0);
        }
        let closest = keys_for(host).find(|key| self.0.keys.contains(*key));
        closest.map(str::len)
    }

    /// The patterns. If all hosts match, the only item is the empty host, which no pattern names. A lookup
    /// of a pattern such as `*.example.com` finds the rules for all of its hosts.
    pub fn or_any(&self) -> impl Iterator<Item = &str> {
        self.iter().chain(self.is_empty().then_some(""))
    }

    /// A host that matches a pattern.
    pub fn example_of(pattern: &str) -> String {
        pattern.replace('*', "x")
    }

    /// A name such as `/users on shop.example.com`, for messages and metrics.
    pub fn qualify(&self, name: &str) -> String {
        match self.0.list.len() {
            0 => name.to_owned(),
            1..=NAMED_HOSTS_MAX => format!("{name} on {self}"),
            count => format!("{name} on {} and {} more", self.0.list[0], count - 1),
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
        let list = Vec::from_iter(patterns.map(|pattern| pattern.to_ascii_lowercase()));
        let keys = list
            .iter()
            .map(|pattern| key(pattern.trim_end_matches('.')));
        let keys = keys.map(str::to_owned).collect();
        Self(Arc::new(Patterns { list, keys }))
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
