//! [`Networks`]: the settings `allow` and `deny`.

use std::net::IpAddr;

use catena_middleware::client_address::Network;

use super::parsed::FromText;

/// The clients that may use a route. `deny` takes precedence.
#[derive(Clone, Debug)]
pub(in crate::routing) struct Networks {
    /// Empty for all clients.
    pub(super) allow: Vec<Network>,
    pub(super) deny: Vec<Network>,
}

impl Networks {
    pub(in crate::routing) fn restricts(&self) -> bool {
        !self.allow.is_empty() || !self.deny.is_empty()
    }

    pub(in crate::routing) fn admits(&self, client: Option<IpAddr>) -> bool {
        let Some(client) = client else {
            return !self.restricts();
        };
        let has_client = |list: &[Network]| list.iter().any(|network| network.contains(client));
        (self.allow.is_empty() || has_client(&self.allow)) && !has_client(&self.deny)
    }
}

impl FromText for Network {
    const EXPECTED: &'static str = "one or more IP addresses or networks, such as 10.0.0.0/8 (`allow` alone refuses all other clients)";

    fn from_text(text: &str) -> Option<Self> {
        Self::parse(text)
    }
}
