//! Lists the services in the store, and the keys that discovery cannot read.
//!
//! Most layouts have a prefix that all services share. go-zero and grpc naming have none: a key
//! such as `shop/order/7587862094724130561` can be anywhere in the store. To find their services,
//! all keys are read without their values. A key that ends in a lease id or an address is a
//! candidate, and its value decides.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catena_client::{
    Kv,
    pb::{KeyValueView, RangeRequest},
    request,
};
use tracing::debug;

use super::{
    ServiceInfo,
    read_area::read_area,
    service_table::{History, ServiceTable},
};
use crate::{
    Endpoint, Result, ServiceName,
    layout::{self, Area},
};

/// The number of keys in one response of the search.
const PAGE_KEYS: i64 = 2000;

/// The most pages of the search. A store that holds mostly other data is not read to its end.
const PAGES_MAX: usize = 250;

/// The most values that the search reads, with one request each.
const CANDIDATES_MAX: usize = 5000;

/// The most values that the search reads below one prefix. Other data also has numbered keys, such
/// as the messages of a chat room.
const CANDIDATES_PER_PREFIX_MAX: usize = 4;

/// The services of all layouts, and the keys that discovery cannot read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// The services, sorted by name.
    pub services: Vec<ServiceName>,
    /// The keys that discovery ignores.
    pub unreadable: Vec<UnreadableKey>,
    /// Whether the whole store was searched for the services of go-zero and grpc naming. The search
    /// ends early if the store has very many keys, or does not let the user read all of them.
    pub is_complete: bool,
}

/// A key that discovery ignores. Both fields contain stored text, which may have control characters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct UnreadableKey {
    /// The key.
    pub key: String,
    /// What is wrong with the key or its value.
    pub reason: String,
}

/// Reads the services of a namespace from the store.
pub(crate) struct Lister<'a> {
    pub(crate) kv: &'a dyn Kv,
    pub(crate) namespace: &'a str,
}

impl Lister<'_> {
    /// The services of the layouts with a shared prefix, and the keys there without a valid name.
    pub(crate) async fn prefixed_services(&self) -> Result<(Vec<ServiceInfo>, Vec<UnreadableKey>)> {
        let mut found: BTreeMap<ServiceName, usize> = BTreeMap::new();
        let mut unreadable = Vec::new();
        for area in Area::ALL {
            let Some(prefix) = area.services_prefix(self.namespace) else {
                continue;
            };

            for kv in self.read(request::get_prefix(prefix.clone())).await? {
                let key = String::from_utf8_lossy(&kv.key);
                let rest = key.strip_prefix(&prefix).unwrap_or_default();
                match layout::service_of(area, rest, &kv.value) {
                    // The native layout is read first, so the original is in another namespace.
                    Ok(name) if !found.contains_key(&name) && layout::is_copy(&kv.value) => {}
                    Ok(name) => {
                        *found.entry(name).or_default() += usize::from(area != Area::Settings)
                    }
                    Err(layout::Unreadable(reason)) => {
                        let key = key.into_owned();
                        unreadable.push(UnreadableKey { key, reason });
                    }
                }
            }
        }

        let info = |(name, keys)| ServiceInfo { name, keys };
        Ok((found.into_iter().map(info).collect(), unreadable))
    }

    pub(crate) async fn listing(&self) -> Result<Listing> {
        let (prefixed, mut unreadable) = self.prefixed_services().await?;
        let mut services: BTreeSet<_> = prefixed.into_iter().map(|info| info.name).collect();
        let mut search = Search::default();
        let is_complete = self.search(&mut search).await.unwrap_or_else(|error| {
            debug!(%error, "cannot search the store for services");
            false
        });

        for service in search.services {
            if !self.has_only_copies(&service).await? {
                services.insert(service);
            }
        }
        unreadable.extend(search.unreadable);

        for service in &services {
            unreadable.extend(self.unreadable(service).await?);
        }

        unreadable.sort();
        unreadable.dedup_by(|a, b| a.key == b.key);
        Ok(Listing {
            services: services.into_iter().collect(),
            unreadable,
            is_complete,
        })
    }

    /// The keys of a service that discovery ignores.
    pub(crate) async fn unreadable(&self, service: &ServiceName) -> Result<Vec<UnreadableKey>> {
        let table = self.table(service).await?;
        let keys = table.unreadable();
        Ok(keys
            .map(|(key, reason)| UnreadableKey { key, reason })
            .collect())
    }

    /// Reads all keys of a service.
    async fn table(&self, service: &ServiceName) -> Result<ServiceTable> {
        let mut table = ServiceTable::new(self.namespace, service.clone(), Default::default());
        let mut reading = Vec::new();
        for area in Area::ALL {
            let response = read_area(self.kv, area, table.range(area)).await?;
            let kvs = response.unwrap_or_default().kvs;
            reading.push((area, kvs.iter().map(|kv| kv.view()).collect()));
        }
        table.load(reading, History::Same, tokio::time::Instant::now());
        Ok(table)
    }

    /// Whether all instances of `{name}.rpc` are the copies for go-zero of instances of `{name}`.
    async fn has_only_copies(&self, service: &ServiceName) -> Result<bool> {
        let Some(Ok(original)) = service.as_str().strip_suffix(".rpc").map(ServiceName::new) else {
            return Ok(false);
        };
        let originals = self.table(&original).await?.instances();
        let endpoints = originals.iter().flat_map(|instance| &instance.endpoints);
        let addresses: BTreeSet<String> = endpoints.map(Endpoint::address).collect();
        let instances = self.table(service).await?.instances();
        let mut endpoints = instances.iter().flat_map(|instance| &instance.endpoints);
        Ok(endpoints.all(|endpoint| addresses.contains(&endpoint.address())))
    }

    /// Searches for the services of go-zero and grpc naming. Returns whether it has read all keys.
    async fn search(&self, search: &mut Search) -> Result<bool> {
        let mut pages = 0..PAGES_MAX;
        // Names usually start with a letter, and most other keys with `/`, which comes before `0`.
        // As the end of a range, a zero byte is the end of the store.
        for (start, end) in [("0", "\0"), ("\0", "0")] {
            let mut start = Bytes::from(start);
            loop {
                if pages.next().is_none() {
                    return Ok(false);
                }

                let page = RangeRequest {
                    range_end: Bytes::from(end),
                    keys_only: true,
                    limit: PAGE_KEYS,
                    ..request::get(start)
                };
                let page = self.read(page).await?;
                let Some(last) = page.last() else { break };

                start = [&last.key[..], b"\0"].concat().into();
                for kv in page {
                    if search.candidates == CANDIDATES_MAX {
                        return Ok(false);
                    }
                    self.examine(kv.key, search).await?;
                }
            }
        }
        Ok(true)
    }

    /// Adds the service of a key, if the key holds an instance of go-zero or grpc naming.
    async fn examine(&self, key: Bytes, search: &mut Search) -> Result<()> {
        let text = String::from_utf8_lossy(&key).into_owned();
        let Some((name, id)) = layout::split_root_key(&text) else {
            return Ok(());
        };

        let tries = search.tries.entry(name.to_owned()).or_default();
        if *tries == CANDIDATES_PER_PREFIX_MAX {
            return Ok(());
        }

        *tries += 1;
        search.candidates += 1;

        let found = self.read(request::get(key)).await?;
        if !found
            .iter()
            .any(|kv| layout::is_root_instance(id, &kv.value))
        {
            return Ok(());
        }

        *tries = CANDIDATES_PER_PREFIX_MAX;
        match ServiceName::lenient(name) {
            Ok(name) => search.services.push(name),
            Err(error) => search.unreadable.push(UnreadableKey {
                reason: error.to_string(),
                key: text,
            }),
        }
        Ok(())
    }

    async fn read(&self, range: RangeRequest) -> Result<Vec<KeyValueView>> {
        let response = self.kv.range(range).await?;
        Ok(response.kvs.iter().map(|kv| kv.view()).collect())
    }
}

/// The state of the search for the services of go-zero and grpc naming.
#[derive(Default)]
struct Search {
    services: Vec<ServiceName>,
    unreadable: Vec<UnreadableKey>,
    /// The number of values that were read, by prefix and in all.
    tries: BTreeMap<String, usize>,
    candidates: usize,
}
