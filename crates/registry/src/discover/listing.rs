//! Lists the services in the store, and the keys that discovery cannot read.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use catena_client::{
    Kv,
    pb::{KeyValueView, RangeRequest},
    request,
};
use catena_util::task::try_join_all;
use parking_lot::Mutex;

use super::{
    ServiceInfo, area_reader::visit_area, kept::notices, search::Search,
    service_table::ServiceTable,
};
use crate::{
    Endpoint, Instance, Layout, Result, ServiceName, Ulid,
    layout::{
        self, Area, Prefixes, Unreadable,
        foreign::{self, Place},
    },
};

/// The most services that are read at the same time. One by one, a slow store would take minutes.
const CONCURRENT_SERVICES_MAX: usize = 16;

/// The services of all layouts, and the keys that discovery cannot read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// The services, sorted by name.
    pub services: Vec<ServiceName>,
    /// The keys that discovery ignores.
    pub unreadable: Vec<UnreadableKey>,
    /// Whether the whole store was searched for the services of other frameworks. The search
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

/// An instance as it is stored now, and the keys under which other frameworks find it.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct StoredInstance {
    /// With its override.
    pub instance: Arc<Instance>,
    pub other_keys: Vec<OtherKey>,
    /// Whether any instance of its service takes calls.
    pub has_callable_instances: bool,
}

/// A key of an instance that clients of another framework read. These clients know no overrides.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct OtherKey {
    pub key: String,
    /// Whether Catena writes the key, and so applies overrides to it. If not, the program writes it.
    pub is_written_by_catena: bool,
    /// Whether Catena writes the weight into the value.
    pub carries_weight: bool,
}

/// A key below a shared prefix that belongs to a service.
struct ServiceKey {
    service: ServiceName,
    is_copy: bool,
}

/// Reads the services of a namespace from the store.
pub(crate) struct Lister<'a> {
    pub(crate) kv: &'a dyn Kv,
    pub(crate) namespace: &'a str,
}

impl Lister<'_> {
    /// The services of the layouts with a shared prefix, and the keys there without a valid name.
    pub(crate) async fn prefixed_services(&self) -> Result<(Vec<ServiceInfo>, Vec<UnreadableKey>)> {
        let areas = try_join_all(Area::LISTED.map(|area| self.service_keys(area))).await?;

        let mut found: BTreeMap<ServiceName, usize> = BTreeMap::new();
        let mut unreadable = Vec::new();
        for (area, keys) in Area::LISTED.into_iter().zip(areas) {
            for key in keys {
                match key {
                    // The native layout comes first, so the original is in another namespace.
                    Ok(key) if key.is_copy && !found.contains_key(&key.service) => {}
                    Ok(key) => {
                        *found.entry(key.service).or_default() +=
                            usize::from(area != Area::Settings)
                    }
                    Err(key) => unreadable.push(key),
                }
            }
        }

        let info = |(name, keys)| ServiceInfo { name, keys };
        Ok((found.into_iter().map(info).collect(), unreadable))
    }

    /// The keys of all services in an area.
    async fn service_keys(&self, area: Area) -> Result<Vec<Result<ServiceKey, UnreadableKey>>> {
        let Some(prefix) = area.services_prefix(self.namespace) else {
            return Ok(Vec::new());
        };

        let mut keys = Vec::new();
        let mut add = |kv: &KeyValueView| {
            let key = String::from_utf8_lossy(&kv.key).into_owned();
            let rest = key.strip_prefix(&prefix).unwrap_or_default();
            let is_of_service = match area {
                Area::Settings => Ok(key != Prefixes::key(self.namespace)),
                // Applications keep other data below `/services/` too.
                Area::Plain => foreign::is_registration(Place::Plain, kv),
                _ => Ok(true),
            };
            if is_of_service == Ok(false) {
                return;
            }

            let service = is_of_service.and_then(|_| layout::service_of(area, rest, &kv.value));
            let is_copy = layout::is_copy(kv);
            keys.push(match service {
                Ok(service) => Ok(ServiceKey { service, is_copy }),
                Err(Unreadable(reason)) => Err(UnreadableKey { key, reason }),
            });
        };

        visit_area(self.kv, area, request::get_prefix(prefix.clone()), &mut add).await?;
        Ok(keys)
    }

    pub(crate) async fn listing(&self) -> Result<Listing> {
        let (prefixed, mut unreadable) = self.prefixed_services().await?;
        let mut services: BTreeSet<_> = prefixed.into_iter().map(|info| info.name).collect();
        let searched = self.search().await?;
        services.extend(searched.services);
        unreadable.extend(searched.unreadable);
        let kept = notices::read(self.kv, self.namespace, None).await?;
        services.extend(kept.into_iter().map(|instance| instance.service));

        let services = Vec::from_iter(services);
        for group in services.chunks(CONCURRENT_SERVICES_MAX) {
            let reads = Vec::from_iter(group.iter().map(|service| self.unreadable(service)));
            unreadable.extend(try_join_all(reads).await?.into_iter().flatten());
        }

        unreadable.sort();
        unreadable.dedup_by(|a, b| a.key == b.key);
        Ok(Listing {
            services,
            unreadable,
            is_complete: searched.is_complete,
        })
    }

    /// The services outside the shared prefixes.
    pub(crate) async fn search(&self) -> Result<Listing> {
        let prefixes = Prefixes::read(self.kv, self.namespace).await?;
        let search = Search::run(self.kv, &prefixes).await;

        let mut services = Vec::new();
        for service in search.services {
            if !self.has_only_copies(&service).await? {
                services.push(service);
            }
        }
        Ok(Listing {
            services,
            unreadable: search.unreadable,
            is_complete: search.is_complete,
        })
    }

    pub(crate) async fn stored_instance(
        &self,
        service: &ServiceName,
        id: &str,
    ) -> Result<Option<StoredInstance>> {
        let mut table = self.table_with_kept(service).await?;
        let instances = table.instances();
        let with_id = instances.iter().find(|instance| instance.id == id);
        let at_address = instances.iter().find(|instance| {
            instance
                .endpoints
                .first()
                .is_some_and(|first| first.address() == id)
        });
        let Some(instance) = with_id.or(at_address) else {
            return Ok(None);
        };

        let native_key = Layout::Native.key(self.namespace, instance, 0);
        let native = self.read(request::get(native_key)).await?;
        if with_id.is_none() && !native.is_empty() {
            // Only instances that have registered themselves can be named by their address.
            return Ok(None);
        }
        let own_lease = native
            .first()
            .map(|kv| kv.lease)
            .filter(|lease| *lease != 0);

        let mut ranges = table.ranges();
        ranges.retain(|(area, _)| !matches!(area, Area::Native | Area::Overrides | Area::Settings));
        ranges.push((
            Area::Root,
            request::get_prefix(layout::go_zero_prefix(service)),
        ));

        let mut other_keys = Vec::new();
        for (area, range) in ranges {
            let prefix_bytes = range.key.len();
            let mut add = |kv: &KeyValueView| {
                let key = String::from_utf8_lossy(&kv.key).into_owned();
                let rest = key.get(prefix_bytes..).unwrap_or_default();
                let entry = layout::decode(area, service, rest, kv).ok().flatten();

                let is_written_by_catena = own_lease == Some(kv.lease);
                if is_written_by_catena
                    || entry.is_some_and(|entry| entry.instance.shares_address(instance))
                {
                    other_keys.push(OtherKey {
                        key,
                        is_written_by_catena,
                        carries_weight: is_written_by_catena && area == Area::Kratos,
                    });
                }
            };
            visit_area(self.kv, area, range, &mut add).await?;
        }

        Ok(Some(StoredInstance {
            instance: instance.clone(),
            has_callable_instances: instances.iter().any(|instance| instance.is_callable()),
            other_keys,
        }))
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
    pub(super) async fn table(&self, service: &ServiceName) -> Result<ServiceTable> {
        let prefixes = Prefixes::read(self.kv, self.namespace).await?;
        let table = ServiceTable::new(self.namespace, service.clone(), &prefixes, Duration::ZERO);
        let ranges = table.ranges();
        let table = Mutex::new(table);

        let mut reads = Vec::new();
        for (area, range) in ranges {
            let table = &table;
            let mut add = move |kv: &KeyValueView| table.lock().add(area, kv);
            reads.push(async move { visit_area(self.kv, area, range, &mut add).await });
        }
        try_join_all(reads).await?;
        Ok(table.into_inner())
    }

    /// The instances of many services, with their overrides. The areas that services share are read once.
    pub(crate) async fn instances_of(
        &self,
        services: &[ServiceName],
    ) -> Result<Vec<Arc<Instance>>> {
        let prefixes = Prefixes::read(self.kv, self.namespace).await?;
        let kept = notices::read(self.kv, self.namespace, None).await?;
        let mut shared = Vec::new();
        for prefix in layout::shared_prefixes(self.namespace) {
            let mut add = |kv: &KeyValueView| shared.push(kv.clone());
            visit_area(self.kv, Area::Native, request::get_prefix(prefix), &mut add).await?;
        }
        shared.sort_by(|a, b| a.key.cmp(&b.key));

        let mut instances = Vec::new();
        for group in services.chunks(CONCURRENT_SERVICES_MAX) {
            let reads = group.iter().map(|service| {
                let mut table =
                    ServiceTable::new(self.namespace, service.clone(), &prefixes, Duration::ZERO);
                for instance in kept.iter().filter(|instance| instance.service == *service) {
                    table.add_kept(instance.clone());
                }
                self.complete(table, &shared)
            });
            for found in try_join_all(reads.collect::<Vec<_>>()).await? {
                instances.extend_from_slice(&found);
            }
        }
        Ok(instances)
    }

    /// Fills a table from the sorted keys of the shared areas. The other areas cost a request each, so they are
    /// read only if no instance of another framework takes calls yet.
    async fn complete(
        &self,
        mut table: ServiceTable,
        shared: &[KeyValueView],
    ) -> Result<Arc<[Arc<Instance>]>> {
        let (own, others): (Vec<_>, Vec<_>) = table
            .ranges()
            .into_iter()
            .partition(|(area, _)| matches!(area, Area::Root | Area::Added(_)));
        for (area, range) in others {
            let from = &shared[shared.partition_point(|kv| kv.key < range.key)..];
            for kv in from.iter().take_while(|kv| kv.key.starts_with(&range.key)) {
                table.add(area, kv);
            }
        }

        let is_foreign =
            |instance: &Arc<Instance>| instance.epoch == Ulid::NIL && instance.is_callable();
        if !table.instances().iter().any(is_foreign) {
            for (area, range) in own {
                visit_area(self.kv, area, range, &mut |kv| table.add(area, kv)).await?;
            }
        }
        Ok(table.instances())
    }

    /// Whether all instances of `{name}.rpc` are the copies for go-zero of instances of `{name}`.
    async fn has_only_copies(&self, service: &ServiceName) -> Result<bool> {
        let Some(Ok(original)) = service.as_str().strip_suffix(".rpc").map(ServiceName::new) else {
            return Ok(false);
        };

        // An instance can come or leave between two reads, so the originals are read before and after.
        let mut originals = self.table(&original).await?.instances().to_vec();
        let instances = self.table(service).await?.instances();
        originals.extend_from_slice(&self.table(&original).await?.instances());

        let endpoints = originals.iter().flat_map(|instance| &instance.endpoints);
        let addresses: BTreeSet<String> = endpoints.map(Endpoint::address).collect();
        let mut endpoints = instances.iter().flat_map(|instance| &instance.endpoints);
        Ok(endpoints.all(|endpoint| addresses.contains(&endpoint.address())))
    }

    pub(super) async fn read(&self, range: RangeRequest) -> Result<Vec<KeyValueView>> {
        let response = self.kv.range(range).await?;
        Ok(response.kvs.iter().map(|kv| kv.view()).collect())
    }
}
