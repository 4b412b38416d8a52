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
            return self.deny.is_empty() && (self.allow.is_empty() || self.allows_everything());
        };
        let has_client = |list: &[Network]| list.iter().any(|network| network.contains(client));
        (self.allow.is_empty() || has_client(&self.allow)) && !has_client(&self.deny)
    }

    fn allows_everything(&self) -> bool {
        self.allow.iter().any(Network::is_everything)
    }

    /// Whether it has an `allow` that leaves some addresses out.
    pub(super) fn has_allowlist(&self) -> bool {
        !self.allow.is_empty() && !self.allows_everything()
    }

    /// Whether it admits no address of a network.
    fn refuses(&self, network: &Network) -> bool {
        let overlaps = |allowed: &Network| allowed.covers(network) || network.covers(allowed);
        self.deny.iter().any(|denied| denied.covers(network))
            || (!self.allow.is_empty() && !self.allow.iter().any(overlaps))
    }

    /// Whether it can refuse a client that `other` admits.
    pub(super) fn is_stricter_than(&self, other: &Self) -> bool {
        let is_allowed = |network| self.allow.iter().any(|allowed| allowed.covers(network));
        let allows_less =
            self.has_allowlist() && (other.allow.is_empty() || !other.allow.iter().all(is_allowed));
        allows_less || !self.deny.iter().all(|denied| other.refuses(denied))
    }

    /// Whether `other` admits a denied network, although its `allow` names neither that network nor all
    /// addresses.
    pub(super) fn loses_denial_in(&self, other: &Self) -> bool {
        let is_lost = |denied: &Network| {
            let is_wider = |allowed: &Network| allowed.covers(denied);
            let is_admitted = other.allow.is_empty() || other.allow.iter().any(is_wider);
            is_admitted && !other.refuses(denied) && !other.allow.contains(denied)
        };
        !other.allows_everything() && self.deny.iter().any(is_lost)
    }
}
