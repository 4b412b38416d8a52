//! [`Plan`]: the table `region` of the region service's documents.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use axum::http::{Uri, uri::PathAndQuery};
use catena_app::module::{DocumentResult, Reader, global_store::region_name};
use catena_registry::{Endpoint, Scheme};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::KEY_ROOT;

/// With fewer observers, the loss of one lets a wrong one decide.
const REGIONS_MIN: usize = 3;

/// With [`ADDRESSES_MAX`], this lets one transaction of 128 operations replace all keys for CoreDNS.
const REGIONS_MAX: usize = 12;
const ADDRESSES_MAX: usize = 4;

/// The plan is read every second, and each DNS query searches all networks.
const NETWORKS_MAX: usize = 1000;

/// The most name servers, and the most further prefixes to mirror.
const LIST_MAX: usize = 16;

const RECOVER_AFTER: Duration = Duration::from_secs(30);

/// The TTL of addresses in DNS, in seconds.
pub(crate) const DNS_TTL: u32 = 5;

/// The regions and their settings. After [`check`](Self::check), all texts are valid.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Plan {
    pub(crate) regions: Vec<Region>,
    #[serde(default)]
    pub(crate) probe: Probe,
    pub(crate) dns: Option<Dns>,
    /// Prefixes to mirror, besides configuration and accounts.
    #[serde(default)]
    pub(crate) mirror: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Region {
    pub(crate) name: String,
    /// The URL of its gateways. Without it, the region is a witness, which only observes.
    pub(crate) gateway: Option<String>,
    /// Its addresses in DNS.
    #[serde(default)]
    addresses: Vec<String>,
    /// The clients for which it is the nearest region.
    #[serde(default)]
    networks: Vec<String>,
    /// The regions that take its clients, the nearest first.
    #[serde(default)]
    pub(crate) fallback: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Probe {
    path: Option<String>,
    recover_after: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Dns {
    /// The name of the zone, which also has the addresses.
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) name_servers: Vec<String>,
    /// The `path` of CoreDNS' etcd plugin.
    pub(crate) coredns: Option<String>,
}

impl Plan {
    /// Reads and checks the table. Returns `None` if it is empty.
    pub(crate) fn read(reader: &Reader<'_>) -> DocumentResult<Option<Self>> {
        let plan = Self {
            regions: reader
                .get::<Option<_>>("region.regions")?
                .unwrap_or_default(),
            probe: reader.get::<Option<_>>("region.probe")?.unwrap_or_default(),
            dns: reader.get("region.dns")?,
            mirror: reader
                .get::<Option<_>>("region.mirror")?
                .unwrap_or_default(),
        };
        let checked = (plan != Self::default()).then(|| plan.check()).transpose();
        checked.map_err(|error| reader.invalid("region", format!("{error:#}")))
    }

    /// Checks the values, and gives names their usual spelling.
    pub(crate) fn check(mut self) -> Result<Self> {
        ensure!(
            (REGIONS_MIN..=REGIONS_MAX).contains(&self.regions.len()),
            "regions: expected {REGIONS_MIN} to {REGIONS_MAX} entries; for two regions, add a witness, which has only a name"
        );

        for (index, region) in self.regions.iter_mut().enumerate() {
            let checked = region.check(self.dns.is_some());
            checked.with_context(|| format!("regions.{index}"))?;
        }

        let names = self.regions.iter().map(|it| &it.name);
        ensure_unique(names, "the name")?;
        ensure_unique(
            self.regions.iter().flat_map(|it| &it.gateway),
            "the gateway",
        )?;
        ensure_unique(
            self.regions.iter().flat_map(Region::networks),
            "the network",
        )?;
        ensure!(
            self.with_gateways().next().is_some(),
            "regions: expected a region with a gateway"
        );

        let networks = self.regions.iter().map(|it| it.networks.len());
        ensure!(
            networks.sum::<usize>() <= NETWORKS_MAX,
            "regions: expected at most {NETWORKS_MAX} networks"
        );

        for name in self.regions.iter().flat_map(|it| &it.fallback) {
            let is_known = self.with_gateways().any(|it| it.name == *name);
            ensure!(is_known, "fallback: {name} is not a region with a gateway");
        }

        self.probe.check().context("probe")?;
        self.dns
            .as_mut()
            .map(Dns::check)
            .transpose()
            .context("dns")?;
        ensure!(
            self.mirror.len() <= LIST_MAX,
            "mirror: expected at most {LIST_MAX} prefixes"
        );

        for prefix in &self.mirror {
            for own in [format!("/{KEY_ROOT}/"), "/databases/".to_owned()] {
                ensure!(
                    !own.starts_with(prefix) && !prefix.starts_with(&own),
                    "mirror: {prefix:?} includes keys below {own}, which differ between regions"
                );
            }
        }
        Ok(self)
    }

    pub(crate) fn region(&self, name: &str) -> Option<&Region> {
        self.regions.iter().find(|it| it.name == name)
    }

    /// The regions that can take requests.
    pub(crate) fn with_gateways(&self) -> impl Iterator<Item = &Region> + Clone {
        self.regions.iter().filter(|it| it.gateway.is_some())
    }

    /// The prefixes of all mirrored keys.
    pub(crate) fn mirrored(&self, namespace: &str) -> Vec<String> {
        let kinds = ["", "-meta", "-history", "-gray", "-schema"];
        let documents = kinds.map(|kind| format!("/config{kind}/v1/{namespace}/"));
        let accounts = format!("/auth/v1/{namespace}/accounts/");
        [&documents[..], &[accounts], &self.mirror].concat()
    }
}

impl Region {
    fn check(&mut self, has_dns: bool) -> Result<()> {
        for name in [&mut self.name].into_iter().chain(&mut self.fallback) {
            ensure!(!name.is_empty(), "expected a name");
            *name = region_name(name).map_err(|expected| anyhow!("{name:?}: {expected}"))?;
        }

        let Some(url) = &mut self.gateway else {
            let has_more = self.addresses.len() + self.networks.len() + self.fallback.len() > 0;
            ensure!(!has_more, "addresses, networks and fallback need a gateway");
            return Ok(());
        };

        let expected =
            "gateway: expected a URL without a user or a path, such as https://eu.example.com";
        let endpoint = endpoint(url).context(expected)?;
        *url = endpoint.to_string();
        if self.addresses.is_empty() && endpoint.host.parse::<IpAddr>().is_ok() {
            self.addresses.push(endpoint.host);
        }
        ensure!(
            (usize::from(has_dns)..=ADDRESSES_MAX).contains(&self.addresses.len()),
            "addresses: expected 1 to {ADDRESSES_MAX} IP addresses"
        );

        if let Some(text) = self
            .addresses
            .iter()
            .find(|it| it.parse::<IpAddr>().is_err())
        {
            bail!("addresses: {text:?} is not an IP address");
        }
        if let Some(text) = self.networks.iter().find(|it| it.parse::<IpNet>().is_err()) {
            bail!("networks: {text:?} is not a network such as 10.1.0.0/16");
        }
        ensure_unique(self.addresses(), "the address")
    }

    pub(crate) fn endpoint(&self) -> Option<Endpoint> {
        endpoint(self.gateway.as_deref()?)
    }

    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.addresses.iter().filter_map(|it| it.parse().ok())
    }

    pub(crate) fn networks(&self) -> impl Iterator<Item = IpNet> {
        self.networks
            .iter()
            .filter_map(|it| Some(it.parse::<IpNet>().ok()?.trunc()))
    }
}

impl Probe {
    fn check(&self) -> Result<()> {
        let is_path = self.path().starts_with('/') && self.path().parse::<PathAndQuery>().is_ok();
        ensure!(is_path, "path: expected a path such as /readyz");
        let time = self.recover_after.as_deref().map(catena_text::duration);
        time.transpose().context("recover-after")?;
        Ok(())
    }

    pub(crate) fn path(&self) -> &str {
        self.path.as_deref().unwrap_or("/readyz")
    }

    pub(crate) fn recover_after(&self) -> Duration {
        let time = self.recover_after.as_deref().map(catena_text::duration);
        time.and_then(Result::ok).unwrap_or(RECOVER_AFTER)
    }
}

impl Dns {
    fn check(&mut self) -> Result<()> {
        for name in [&mut self.name].into_iter().chain(&mut self.name_servers) {
            *name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
            let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
            let is_label = |it: &str| {
                (1..=63).contains(&it.len()) && it.bytes().all(is_plain) && !it.starts_with('-')
            };

            // The keys for CoreDNS and the mailbox of the zone add a label.
            let is_name = name.len() <= 180
                && name.split('.').all(is_label)
                && name.parse::<IpAddr>().is_err();
            ensure!(
                is_name,
                "{name:?} is not a domain name such as shop.example.com"
            );
        }

        ensure!(
            (usize::from(self.coredns.is_none())..=LIST_MAX).contains(&self.name_servers.len()),
            "name-servers: expected 1 to {LIST_MAX} names, as in the NS records of the parent zone"
        );

        let zone = format!(".{}", self.name);
        if let Some(name) = self
            .name_servers
            .iter()
            .find(|it| format!(".{it}").ends_with(&zone))
        {
            bail!("name-servers: {name} is inside the zone, which has no address for it");
        }

        if let Some(path) = &mut self.coredns {
            *path = format!("/{}", path.trim_matches('/'));
            ensure!(path.len() > 1, "coredns: expected a path such as /skydns");
        }
        Ok(())
    }
}

fn endpoint(url: &str) -> Option<Endpoint> {
    let url: Uri = url.to_ascii_lowercase().parse().ok()?;
    let (scheme, default_port) = match url.scheme_str()? {
        "http" => (Scheme::Http, 80),
        "https" => (Scheme::Https, 443),
        _ => return None,
    };

    let has_path = url.path_and_query().is_some_and(|it| it != "/");
    let authority = url
        .authority()
        .filter(|it| !has_path && !it.as_str().contains('@'))?;
    let address = match authority.as_str() == authority.host() {
        true => format!("{authority}:{default_port}"),
        false => authority.to_string(),
    };
    Endpoint::at(scheme, &address).ok()
}

fn ensure_unique<T: Ord + ToString>(items: impl Iterator<Item = T>, what: &str) -> Result<()> {
    let mut seen = BTreeSet::new();
    for item in items {
        if let Some(item) = seen.replace(item) {
            bail!("{what} {} is listed twice", item.to_string());
        }
    }
    Ok(())
}
