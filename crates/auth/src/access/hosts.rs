//! The hosts of a rule, and those of a request.

use std::net::Ipv6Addr;

use catena_middleware::chain::RouteRules;
use catena_util::de::{invalid, value};
use http::{HeaderMap, Request, Uri, header, uri::Authority};
use serde::{Deserialize, Deserializer};

const EXPECTED: &str =
    "one or more hosts without a port, such as shop.example.com or *.example.com";

/// The setting `hosts`, in lower case. It is empty for all hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct RuleHosts(pub(super) Vec<String>);

impl RuleHosts {
    /// How closely the rule names a host; `None` if it is for other hosts.
    pub(super) fn rank(&self, host: &str) -> Option<usize> {
        let rank = |pattern: &String| match pattern.strip_prefix('*') {
            Some(domain) => host.ends_with(domain).then_some(domain.len()),
            None => (pattern == host).then_some(usize::MAX),
        };
        match self.0.is_empty() {
            true => Some(0),
            false => self.0.iter().filter_map(rank).max(),
        }
    }
}

impl<'de> Deserialize<'de> for RuleHosts {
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

        Ok(Self(
            hosts.iter().map(|host| host.to_ascii_lowercase()).collect(),
        ))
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

/// The hosts that a request may be meant for: those of its target and of its `Host` header, each also
/// without a final dot. The rules for all of them apply.
#[derive(Clone, Debug, Default)]
pub struct RequestHosts(Vec<String>);

impl RequestHosts {
    /// Reads the hosts of a request.
    pub fn new(target: &Uri, headers: &HeaderMap) -> Self {
        let header = headers.get(header::HOST);
        let header = header.and_then(|value| Authority::try_from(value.as_bytes()).ok());
        let written = target
            .authority()
            .into_iter()
            .chain(&header)
            .map(Authority::host);
        let spellings = written.flat_map(|host| [host, host.trim_end_matches('.')]);
        let mut hosts: Vec<_> = spellings.map(str::to_ascii_lowercase).collect();
        hosts.dedup();
        Self(hosts)
    }

    /// Like [`new`](Self::new). If a route has chosen the site by the host, a final dot makes no difference.
    pub(crate) fn of<B>(request: &Request<B>) -> Self {
        let mut hosts = Self::new(request.uri(), request.headers());
        let rules = request.extensions().get::<RouteRules>();
        if rules.is_some_and(|rules| rules.is_for_host) {
            hosts.0.retain(|host| !host.ends_with('.'));
        }
        hosts
    }

    /// The hosts. A request without any has the empty host, which no rule names.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &str> {
        let missing = self.0.is_empty().then_some("");
        self.0.iter().map(String::as_str).chain(missing)
    }
}
