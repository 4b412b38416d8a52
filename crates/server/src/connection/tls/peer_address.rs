//! Checks that a member connects from a host that its certificate names. Otherwise, every machine
//! that has obtained a member's certificate could pose as that member.

use std::net::{IpAddr, ToSocketAddrs};

use catena_text::MemberUrl;
use catena_tls::{PeerNames, Refusal};
use catena_util::task::spawn_blocking;

use crate::{Url, server::Server};

/// As in etcd, a certificate passes if it has no alternative names, has the address, has a name that
/// resolves to the address, or has the name that the address resolves to.
pub(super) async fn check(
    names: &PeerNames,
    address: IpAddr,
    server: &Server,
) -> Result<(), Refusal> {
    let address = address.to_canonical();
    let has_names = !names.dns_names.is_empty() || !names.ip_addresses.is_empty();
    if !has_names || names.ip_addresses.contains(&address) {
        return Ok(());
    }
    if !names.dns_names.is_empty() {
        let (names, members) = (names.clone(), member_hosts(server));
        let found = spawn_blocking(move || is_in_dns(&names, &members, address));
        if found.await.map_err(Refusal::new)? {
            return Ok(());
        }
    }

    Err(Refusal::new(format!(
        "the certificate of the peer is not for its address {address}, but for the addresses {:?} and the names {:?}: \
         add the address to the certificate, or set --peer-skip-client-san-verification",
        names.ip_addresses, names.dns_names
    )))
}

/// The hosts in the peer URLs of all members.
fn member_hosts(server: &Server) -> Vec<String> {
    let members = server.node.reader().members();
    let urls = members
        .present
        .values()
        .flat_map(|member| &member.peer_urls);
    let urls = urls.chain(server.config.initial_cluster.iter().map(|(_, url)| url));
    let host = |url: &String| match url.parse::<MemberUrl>().ok()?.socket {
        Url::Http { host, .. } => Some(host),
        Url::Unix { .. } => None,
    };
    urls.filter_map(host).collect()
}

/// Blocks while names are resolved. A wildcard cannot be resolved, so the hosts of members that
/// match it are: the system returns only one name for an address, which may be another one.
fn is_in_dns(names: &PeerNames, members: &[String], address: IpAddr) -> bool {
    let resolves_to_address = |host: &String| {
        let mut found = (host.as_str(), 0).to_socket_addrs().into_iter().flatten();
        found.any(|found| found.ip().to_canonical() == address)
    };
    let members = members.iter().filter(|host| names.is_valid_for(host));
    let listed = names.dns_names.iter().filter(|name| !name.starts_with('*'));
    members.chain(listed).any(resolves_to_address)
        || dns_lookup::lookup_addr(&address).is_ok_and(|host| names.is_valid_for(&host))
}
