//! [`Directory`]: the registered instances, for the figures of services that send no reports.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use catena_exporter::Instance;
use parking_lot::Mutex;

/// How long an instance is remembered after it has left the registry. Its callers still fail at its
/// address, and its figures are still in the topology.
const KEPT_MS: i64 = 3_600_000;

/// With this many entries, instances that have left are forgotten at once.
const ENTRIES_MAX: usize = 20_000;

/// The service and the id of an instance.
pub(crate) type InstanceName = (String, String);

/// An instance as the registry lists it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Registered {
    /// It has started when the collector has first seen it.
    pub(crate) instance: Instance,
    /// Each is `HOST:PORT`.
    pub(crate) addresses: Vec<String>,
    /// Whether it is up or draining.
    pub(crate) is_running: bool,
}

/// The instances that are registered, or have recently been. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Directory(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Each with the time at which it was last listed.
    entries: BTreeMap<InstanceName, (Registered, i64)>,
    addresses: HashMap<String, InstanceName>,
    updated_ms: i64,
}

impl Directory {
    /// Takes the instances that the registry has now.
    pub(crate) fn update(&self, listed: impl Iterator<Item = Registered>, now_ms: i64) {
        let state = &mut *self.0.lock();
        let before_ms = std::mem::replace(&mut state.updated_ms, now_ms);
        for mut new in listed {
            let name = (new.instance.service.clone(), new.instance.id.clone());
            let old = state.entries.get(&name).filter(|it| it.1 == before_ms);
            new.instance.started_ms = old.map_or(now_ms, |it| it.0.instance.started_ms);
            for address in &new.addresses {
                state.addresses.insert(normal(address), name.clone());
            }
            state.entries.insert(name, (new, now_ms));
        }

        let oldest_ms = now_ms - KEPT_MS * i64::from(state.entries.len() < ENTRIES_MAX);
        state.entries.retain(|_, it| it.1 >= oldest_ms);
        state.addresses.retain(|address, name| {
            let entry = state.entries.get(name);
            entry.is_some_and(|it| it.0.addresses.iter().any(|it| normal(it) == *address))
        });
    }

    /// The instance that was last registered at `HOST:PORT`.
    pub(crate) fn at(&self, address: &str) -> Option<InstanceName> {
        self.0.lock().addresses.get(&normal(address)).cloned()
    }

    /// The instances that are up or draining.
    pub(crate) fn running(&self) -> Vec<Instance> {
        let state = self.0.lock();
        let entries = state.entries.values();
        let running = entries.filter(|it| it.0.is_running && it.1 == state.updated_ms);
        running.map(|it| it.0.instance.clone()).collect()
    }

    pub(crate) fn has_instance(&self, name: &InstanceName) -> bool {
        self.0.lock().entries.contains_key(name)
    }

    pub(crate) fn has_service(&self, service: &str) -> bool {
        let state = self.0.lock();
        let mut from = state.entries.range((service.to_owned(), String::new())..);
        from.next().is_some_and(|(name, _)| name.0 == service)
    }
}

fn normal(address: &str) -> String {
    match address.to_ascii_lowercase().strip_prefix("localhost:") {
        Some(port) => format!("127.0.0.1:{port}"),
        None => address.to_ascii_lowercase(),
    }
}

#[cfg(test)]
impl Registered {
    /// An instance that is up.
    pub(crate) fn at(service: &str, id: &str, address: &str) -> Self {
        Self {
            instance: Instance {
                service: service.to_owned(),
                id: id.to_owned(),
                ..Instance::default()
            },
            addresses: vec![address.to_owned()],
            is_running: true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instance_that_has_left_keeps_its_address_for_some_time() {
        let directory = Directory::default();
        let shop = || [Registered::at("shop", "1", "127.0.0.1:80")].into_iter();
        for (is_listed, now_ms, started) in [
            (true, 1, &[1][..]),
            (true, 2, &[1]),
            (false, 3, &[]),
            (true, 4, &[4]),
        ] {
            directory.update(shop().filter(|_| is_listed), now_ms);
            let running = directory.running().into_iter().map(|it| it.started_ms);
            assert_eq!(Vec::from_iter(running), started);
            assert_eq!(directory.at("LocalHost:80").unwrap().0, "shop");
        }
        directory.update(std::iter::empty(), 5 + KEPT_MS);
        assert!(directory.at("127.0.0.1:80").is_none() && !directory.has_service("shop"));
    }
}
