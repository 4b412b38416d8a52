//! [`Footprint`]: the addresses at which some upstreams listen.
//!
//! One instance can have many names: a service, a second service, a `url` with its address, and a `url`
//! with a host name. So upstreams are compared by their addresses. In doubt, they count as the same.

use std::{
    collections::HashSet,
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};

use catena_registry::{Discovery, Endpoint, Registry};
use tokio::{
    net::lookup_host,
    sync::Mutex,
    time::{Instant, timeout},
};

use crate::routing::settings::{Address, BaseUrl};

/// How long a footprint is used, so that clients cannot cause a lookup with each request.
const LIFETIME: Duration = Duration::from_secs(1);

/// The time for the registry and the DNS to answer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Footprint {
    /// All addresses of the gateway's machine are written as 127.0.0.1.
    addresses: HashSet<SocketAddr>,
    ports_of_urls: HashSet<u16>,
    ports_of_instances: HashSet<u16>,
    has_service_without_instances: bool,
}

impl Footprint {
    /// `None` if the registry or the DNS does not answer.
    async fn look_up(registry: &Registry, upstreams: &HashSet<Address>) -> Option<Self> {
        let mut footprint = Self::default();
        for upstream in upstreams {
            match upstream {
                Address::Url(servers) => {
                    for endpoint in servers.urls.iter().map(BaseUrl::endpoint) {
                        footprint.ports_of_urls.insert(endpoint.port);
                        footprint.add(endpoint).await?;
                    }
                }
                Address::Service(name, _) => {
                    let instances = registry.instances(name).await.ok()?.instances;
                    footprint.has_service_without_instances |= instances.is_empty();
                    for endpoint in instances.iter().flat_map(|instance| &instance.endpoints) {
                        footprint.ports_of_instances.insert(endpoint.port);
                        footprint.add(endpoint).await?;
                    }
                }
            }
        }
        Some(footprint)
    }

    async fn add(&mut self, endpoint: &Endpoint) -> Option<()> {
        for address in lookup_host(endpoint.address()).await.ok()? {
            let host = match address.ip().to_canonical() {
                host if is_local(host) => Ipv4Addr::LOCALHOST.into(),
                host => host,
            };
            self.addresses.insert(SocketAddr::new(host, address.port()));
        }
        Some(())
    }

    /// Whether both have an address in common.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        !self.addresses.is_disjoint(&other.addresses)
            || self.has_url_on_port_of(other)
            || other.has_url_on_port_of(self)
    }

    /// Such a `url` can be a load balancer of the instances, or an instance that has not registered yet.
    fn has_url_on_port_of(&self, other: &Self) -> bool {
        !self.ports_of_urls.is_disjoint(&other.ports_of_instances)
    }

    /// Whether both could overlap once all services have instances.
    pub(super) fn may_overlap_later(&self, other: &Self) -> bool {
        let has_url_beside_absent_service = |own: &Self, other: &Self| {
            !own.ports_of_urls.is_empty() && other.has_service_without_instances
        };
        has_url_beside_absent_service(self, other) || has_url_beside_absent_service(other, self)
    }
}

/// A server that listens on all interfaces is reached at each address of its machine. Only these
/// addresses can be bound. The socket sends nothing.
fn is_local(address: IpAddr) -> bool {
    address.is_loopback() || UdpSocket::bind((address, 0)).is_ok()
}

/// Some upstreams, and their last footprint.
#[derive(Default)]
pub(super) struct Upstreams {
    pub(super) addresses: HashSet<Address>,
    /// Locked during a lookup, so that concurrent requests share it.
    last: Mutex<Option<(Instant, Option<Arc<Footprint>>)>>,
}

impl Upstreams {
    pub(super) fn new(addresses: HashSet<Address>) -> Self {
        Self {
            addresses,
            last: Mutex::default(),
        }
    }

    /// `None` if the registry or the DNS does not answer.
    pub(super) async fn footprint(&self, registry: &Registry) -> Option<Arc<Footprint>> {
        let mut last = self.last.lock().await;
        if let Some((time, footprint)) = &*last
            && time.elapsed() < LIFETIME
        {
            return footprint.clone();
        }

        let found = timeout(
            LOOKUP_TIMEOUT,
            Footprint::look_up(registry, &self.addresses),
        )
        .await;
        let footprint = found.ok().flatten().map(Arc::new);
        *last = Some((Instant::now(), footprint.clone()));
        footprint
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn footprint(urls: &[&str], instances: &[&str]) -> Footprint {
        let parse = |texts: &[&str]| {
            Vec::from_iter(texts.iter().map(|text| text.parse::<SocketAddr>().unwrap()))
        };
        let (urls, instances) = (parse(urls), parse(instances));
        Footprint {
            addresses: urls.iter().chain(&instances).copied().collect(),
            ports_of_urls: urls.iter().map(SocketAddr::port).collect(),
            ports_of_instances: instances.iter().map(SocketAddr::port).collect(),
            has_service_without_instances: false,
        }
    }

    #[test]
    fn port_alone_decides_only_between_a_url_and_a_service() {
        let (first, second) = (["192.0.2.1:80"], ["192.0.2.2:80"]);
        assert!(footprint(&first, &[]).overlaps(&footprint(&[], &second)));
        assert!(footprint(&[], &first).overlaps(&footprint(&second, &[])));
        assert!(!footprint(&first, &[]).overlaps(&footprint(&second, &[])));
        assert!(!footprint(&[], &first).overlaps(&footprint(&[], &second)));
        assert!(footprint(&[], &first).overlaps(&footprint(&[], &first)));
    }
}
