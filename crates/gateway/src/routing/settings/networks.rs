//! [`Networks`]: the settings `allow` and `deny`.

use std::net::IpAddr;

use catena_middleware::client_address::Network;

/// The clients that may use a route. `deny` takes precedence.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::routing) struct Networks {
    /// Empty for all clients.
    pub(super) allow: Vec<Network>,
    pub(super) deny: Vec<Network>,
}

impl Networks {
    pub(in crate::routing) fn restricts(&self) -> bool {
        !self.allow.is_empty() || !self.deny.is_empty()
    }

    /// A text such as `from 10.0.0.0/8, not from 10.0.9.0/24`; `None` if all clients are admitted.
    pub(in crate::routing) fn describe(&self) -> Option<String> {
        let part = |(word, networks): (&str, &Vec<Network>)| {
            let texts = Vec::from_iter(networks.iter().map(Network::to_string));
            (!texts.is_empty()).then(|| format!("{word} {}", texts.join(" or ")))
        };
        let parts = [("from", &self.allow), ("not from", &self.deny)].into_iter();
        (!self.admits(None)).then(|| Vec::from_iter(parts.filter_map(part)).join(", "))
    }

    /// An unknown client could be any, so only a route that allows all addresses admits it.
    pub(in crate::routing) fn admits(&self, client: Option<IpAddr>) -> bool {
        let Some(client) = client else {
            let has_all = |network: &Network| Network::parse("::/0") == Some(*network);
            return self.deny.is_empty()
                && (self.allow.is_empty() || self.allow.iter().any(has_all));
        };
        let has_client = |list: &[Network]| list.iter().any(|network| network.contains(client));
        (self.allow.is_empty() || has_client(&self.allow)) && !has_client(&self.deny)
    }
}
