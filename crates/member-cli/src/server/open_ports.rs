//! [`OpenPorts`]: the ports of a member that other machines can use without a certificate.

use std::net::IpAddr;

use catena_server::{Member, Url};
use catena_terminal::PROGRAM;

use crate::config::ServerSettings;

/// How to protect a client port.
pub fn client_remedy() -> String {
    format!(
        "enable authentication (`{PROGRAM} etcdctl auth enable`), \
         require certificates with https and --trusted-ca-file, or listen on 127.0.0.1"
    )
}

/// How to protect a peer port.
pub const PEER_REMEDY: &str =
    "require certificates with https and --peer-trusted-ca-file, or listen on 127.0.0.1";

/// The addresses, separated by commas; `None` if there are none.
pub struct OpenPorts {
    /// Passwords can protect these.
    pub clients: Option<String>,
    /// The addresses of the open peer ports.
    pub peers: Option<String>,
}

impl OpenPorts {
    /// Finds the open ports in the settings of a member.
    pub fn of(ServerSettings { server, tls, .. }: &ServerSettings) -> Self {
        let mut clients = [&server.listen_client[..], &server.listen_client_http].concat();
        if !tls.verifies_clients() {
            clients.extend_from_slice(&tls.urls.listen_client);
            clients.extend_from_slice(&tls.urls.listen_client_http);
        }
        let mut peers = server.listen_peer.clone();
        if !tls.verifies_peers() {
            peers.extend_from_slice(&tls.urls.listen_peer);
        }
        Self {
            clients: reachable(&clients),
            peers: reachable(&peers),
        }
    }

    /// Logs a warning for each kind of port. That for clients waits until the member is ready, and
    /// so knows whether the cluster requires passwords.
    pub(super) fn warn(self, member: &mut Member) {
        if let Some(addresses) = self.peers {
            tracing::warn!(
                addresses,
                next = PEER_REMEDY,
                "the peer port has no authentication: whoever reaches it can read and change all data"
            );
        }

        if let Some(addresses) = self.clients {
            member.if_unauthenticated(Box::new(move || {
                tracing::warn!(
                    addresses,
                    next = client_remedy(),
                    "the client port has no authentication: whoever reaches it can read and change all data"
                );
            }));
        }
    }
}

/// Whether the address is one for other machines.
pub fn is_reachable(url: &Url) -> bool {
    match url {
        Url::Http { host, .. } => match host.parse::<IpAddr>() {
            Ok(address) => !address.to_canonical().is_loopback(),
            Err(_) => !host.eq_ignore_ascii_case("localhost"),
        },
        Url::Unix { .. } => false,
    }
}

fn reachable(urls: &[Url]) -> Option<String> {
    let urls = urls.iter().filter(|url| is_reachable(url));
    let addresses: Vec<String> = urls.map(Url::address).collect();
    (!addresses.is_empty()).then(|| addresses.join(","))
}
