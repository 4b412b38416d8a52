//! `--discovery-srv`: takes the first members of a cluster from SRV records in DNS.
//!
//! The records have no names of members. So the members have an empty name in the initial cluster,
//! and publish their names when they have started.

use std::{
    collections::BTreeSet,
    net::{SocketAddr, ToSocketAddrs},
    time::Duration,
};

use catena_etcdctl::srv;
use catena_raft::identity;
use catena_runtime::Runtime;
use tokio::{sync::oneshot, time::timeout};
use tracing::{info, warn};

use crate::config::ServerSettings;

/// How long a member that has data waits for DNS. It needs the records only if it stopped before
/// the cluster was initialised, and for the advice after a failure.
const RESTART_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings of discovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SrvDiscovery {
    /// `--discovery-srv`.
    pub(crate) domain: String,
    /// `--discovery-srv-name`.
    pub(crate) suffix: String,
    /// Whether peers are verified with the authorities of the system. Anyone can get a certificate
    /// from these for a host of their own, so a forged record would be enough to join the cluster.
    pub(crate) trusts_public_authorities: bool,
}

/// The peer URLs in the records.
#[derive(Debug)]
struct Peers {
    all: Vec<String>,
    own: String,
}

/// If discovery is configured, sets the initial cluster and this member's peer URL from DNS.
pub async fn discover_members(settings: &mut ServerSettings) -> Result<(), String> {
    if let Some(set) = settings.stateful_set().cloned() {
        return set
            .complete(settings)
            .await
            .map_err(|error| format!("{error:#}"));
    }

    let Some(discovery) = settings.discovery.clone() else {
        return Ok(());
    };

    let config = &mut settings.server;
    let identity = identity::read(Runtime::system().disk.as_ref(), &config.data_dir);
    // The start reports an identity that cannot be read.
    let is_new = matches!(identity, Ok(None));
    let advertised = config.advertise_peer.clone();
    let (sender, receiver) = oneshot::channel();
    // Not a blocking task, because the runtime would wait for it at its end.
    std::thread::spawn(move || sender.send(discovery.find_peers(&advertised)));

    let limit = if is_new {
        Duration::MAX
    } else {
        RESTART_TIMEOUT
    };

    let found = timeout(limit, receiver).await.ok().and_then(Result::ok);
    match found.unwrap_or_else(|| Err("DNS does not answer".to_owned())) {
        Ok(Peers { all, own }) => {
            info!(peer_urls = ?all, own, "got bootstrap from DNS for etcd-server");
            config.initial_cluster = all.into_iter().map(|url| (String::new(), url)).collect();
            config.advertise_peer = vec![own];
        }
        Err(error) if is_new => return Err(format!("error setting up initial cluster: {error}")),
        Err(error) => warn!(error, "failed to resolve during SRV discovery"),
    }
    Ok(())
}

impl SrvDiscovery {
    fn find_peers(&self, advertised: &[String]) -> Result<Peers, String> {
        let found = srv::discover("etcd-server", &self.suffix, &self.domain);
        let srv::Discovered { urls, warning } = found.map_err(|error| error.to_string())?;
        if let Some(error) = warning {
            warn!(error, "failed to resolve during SRV discovery");
        }
        if self.trusts_public_authorities && urls.iter().any(|url| url.starts_with("https:")) {
            return Err(
                "the SRV records name members with TLS: set --peer-trusted-ca-file to the authority of their certificates"
                    .to_owned(),
            );
        }
        select_peers(urls, advertised)
    }
}

/// Finds this member among the URLs: by its text, or else by the addresses of the hosts.
fn select_peers(all: Vec<String>, advertised: &[String]) -> Result<Peers, String> {
    let hosts: BTreeSet<_> = all.iter().map(|url| split(url).1).collect();
    if hosts.len() < all.len() {
        return Err(format!(
            "the SRV records have a member both with and without TLS: {}",
            all.join(",")
        ));
    }

    let mut own: Vec<&String> = all.iter().filter(|url| advertised.contains(url)).collect();
    if own.is_empty() {
        let addresses: BTreeSet<_> = advertised.iter().flat_map(|url| resolve(url)).collect();
        own.extend(
            all.iter()
                .filter(|url| !resolve(url).is_disjoint(&addresses)),
        );
    }

    let [own] = own[..] else {
        return Err(format!(
            "cannot find local etcd member in SRV records: exactly one of {} must have the scheme, the address and the port of --initial-advertise-peer-urls={}",
            all.join(","),
            advertised.join(",")
        ));
    };
    let own = own.clone();
    Ok(Peers { all, own })
}

/// The scheme of a URL with each of its addresses; empty if the host is unknown.
fn resolve(url: &str) -> BTreeSet<(&str, SocketAddr)> {
    let (scheme, host) = split(url);
    let addresses = host.to_socket_addrs().into_iter().flatten();
    addresses.map(|address| (scheme, address)).collect()
}

fn split(url: &str) -> (&str, &str) {
    url.split_once("://").unwrap_or(("", url))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(all: &str, advertised: &str) -> Result<String, String> {
        let list = |text: &str| text.split(',').map(str::to_owned).collect::<Vec<_>>();
        select_peers(list(all), &list(advertised)).map(|peers| peers.own)
    }

    #[test]
    fn member_finds_itself_by_text_or_by_address() {
        let all = "http://127.0.0.1:1,http://localhost:2";
        assert_eq!(
            own(all, "http://127.0.0.1:1").unwrap(),
            "http://127.0.0.1:1"
        );
        assert_eq!(
            own(all, "http://127.0.0.1:2").unwrap(),
            "http://localhost:2"
        );
    }

    #[test]
    fn exactly_one_record_must_be_the_member() {
        let two = "http://127.0.0.1:1,http://127.0.0.1:2";
        for (all, advertised) in [
            (two, "http://127.0.0.1:3"),
            (two, "https://127.0.0.1:1"),
            (two, two),
            (
                "https://127.0.0.1:1,http://127.0.0.1:1",
                "http://127.0.0.1:1",
            ),
        ] {
            assert!(own(all, advertised).is_err(), "{all} {advertised}");
        }
    }
}
