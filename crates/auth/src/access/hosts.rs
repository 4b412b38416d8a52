//! [`RequestHosts`]: the hosts of a request.

use catena_middleware::chain::RouteRules;
use http::{HeaderMap, Request, Uri, header, uri::Authority};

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
