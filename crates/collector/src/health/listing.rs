//! [`Listing`]: the services that run or should run, made from the keys of the store.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catena_app::module::built_in;
use catena_client::pb::KeyValueView;
use catena_registry::{Endpoint, Override, Status, Ulid};
use serde::Deserialize;
use serde_json::Value;

use crate::directory::Registered;

/// The name of the gateways in the roster and in the configuration centre.
pub(super) const GATEWAY: &str = "gateway";

/// Added to the name of a built-in service once a service of the team has run beside it with the same name.
const BUILT_IN_SUFFIX: &str = ":built-in";

/// The most machines that a key names, so that it rarely changes in a large service.
const MACHINES_MAX: usize = 5;

const WORKER_LABEL: &str = catena_registry::Instance::WORKER_LABEL;
const RESTARTING_LABEL: &str = catena_registry::Instance::RESTARTING_LABEL;

/// The keys with a prefix, each after the rest of its name.
pub(super) type Keys = Vec<(String, KeyValueView)>;

/// What the store has about the services.
pub(super) struct Listing {
    pub(super) services: BTreeMap<String, Service>,
    /// Whether the client has the right to read the records of the gateways.
    pub(super) has_gateways: bool,
    pub(super) registered: Vec<Registered>,
}

/// A service that has instances, or is in the roster.
#[derive(Default)]
pub(super) struct Service {
    instances: Vec<Instance>,
    /// Its value in the roster.
    pub(super) machines: Option<String>,
}

/// A new value for a service's key in the roster.
pub(super) struct RosterUpdate {
    pub(super) machines: String,
    /// The key of an instance that is up, and its revision. The update is valid while that key is
    /// unchanged. `None` for a service of another framework.
    pub(super) witness: Option<(Bytes, i64)>,
}

struct Instance {
    status: Status,
    machine: String,
    /// Whether it belongs to a built-in service whose name a team can use too.
    is_built_in: bool,
    /// Its key and revision. `None` in the layouts of other frameworks.
    stored: Option<(Bytes, i64)>,
}

/// The value of an instance in the native layout.
#[derive(Deserialize)]
struct NativeValue {
    #[serde(default)]
    status: Status,
    #[serde(default)]
    version: String,
    enabled: Option<bool>,
    endpoints: Vec<Endpoint>,
    #[serde(default)]
    metadata: BTreeMap<String, Value>,
}

impl NativeValue {
    fn machine(&self) -> &str {
        let of_worker = || self.metadata.get(WORKER_LABEL)?.as_str();
        let host = self.endpoints.first().map(|it| it.host.as_str());
        host.or_else(of_worker).unwrap_or_default()
    }

    /// A restart under `catena dev` is no outage, because calls wait for it.
    fn status(&self) -> Status {
        if self.metadata.contains_key(RESTARTING_LABEL) {
            Status::Up
        } else {
            for_callers(self.status, self.enabled)
        }
    }

    fn into_registered(self, service: &str, id: &str) -> Registered {
        Registered {
            instance: catena_exporter::Instance {
                service: service.to_owned(),
                id: id.to_owned(),
                version: self.version,
                started_ms: 0,
            },
            addresses: self.endpoints.iter().map(Endpoint::address).collect(),
            is_running: matches!(self.status, Status::Up | Status::Draining),
        }
    }
}

/// An instance that gets no calls does not count as up. One with weight 0 gets them if there is no other.
fn for_callers(status: Status, enabled: Option<bool>) -> Status {
    if status == Status::Up && enabled == Some(false) {
        Status::Draining
    } else {
        status
    }
}

impl Service {
    /// The status of each instance.
    pub(super) fn statuses(&self) -> impl Iterator<Item = Status> {
        self.instances.iter().map(|instance| instance.status)
    }

    /// Returns `None` if no instance is up, or if the roster has their machines already.
    pub(super) fn roster_update(&self) -> Option<RosterUpdate> {
        let up: Vec<_> = self
            .instances
            .iter()
            .filter(|instance| instance.status == Status::Up)
            .collect();
        let witness = up.first()?;

        let distinct: BTreeSet<_> = up
            .iter()
            .map(|instance| instance.machine.as_str())
            .collect();
        let named: Vec<_> = distinct.into_iter().take(MACHINES_MAX).collect();
        let machines = named.join(", ");
        if self.machines.as_ref() == Some(&machines) {
            return None;
        }

        Some(RosterUpdate {
            machines,
            witness: witness.stored.clone(),
        })
    }

    fn add(&mut self, kv: &KeyValueView, status: Status, machine: &str, is_built_in: bool) {
        self.instances.push(Instance {
            status,
            machine: machine.to_owned(),
            is_built_in,
            stored: Some((kv.key.clone(), kv.mod_revision)),
        });
    }
}

impl Listing {
    /// `gateways` is `None` if the client may not read their records.
    pub(super) fn new(roster: Keys, registry: Keys, gateways: Option<Keys>) -> Self {
        let mut services = BTreeMap::<String, Service>::new();
        for (name, kv) in roster {
            let machines = String::from_utf8_lossy(&kv.value).into_owned();
            services.entry(name).or_default().machines = Some(machines);
        }

        let mut registered = Vec::new();
        for (rest, kv) in registry {
            let Some((name, id)) = rest.rsplit_once('/') else {
                continue;
            };
            let Ok(value) = serde_json::from_slice::<NativeValue>(&kv.value) else {
                continue;
            };

            let service = services.entry(name.to_owned()).or_default();
            let is_built_in = value.metadata.contains_key(built_in::LABEL);
            service.add(&kv, value.status(), value.machine(), is_built_in);
            registered.push(value.into_registered(name, id));
        }

        for (id, kv) in gateways.iter().flatten() {
            let machine = id
                .rsplit_once('-')
                .map_or(id.as_str(), |(host, _port)| host);
            let service = services.entry(GATEWAY.to_owned()).or_default();
            service.add(kv, Status::Up, machine, false);
        }

        Self {
            services,
            has_gateways: gateways.is_some(),
            registered,
        }
    }

    /// Applies the overrides, whose names are `SERVICE/ID`, to the instances of the native layout.
    pub(super) fn apply_overrides(&mut self, overrides: &Keys) {
        for (name, kv) in overrides {
            let Ok(over) = serde_json::from_slice::<Override>(&kv.value) else {
                continue;
            };
            let service = name
                .rsplit_once('/')
                .and_then(|(service, _)| self.services.get_mut(service));
            let end = format!("/{name}");
            for instance in service
                .into_iter()
                .flat_map(|service| &mut service.instances)
            {
                if instance
                    .stored
                    .as_ref()
                    .is_some_and(|(key, _)| key.ends_with(end.as_bytes()))
                {
                    let status = over.status.unwrap_or(instance.status);
                    instance.status = for_callers(status, over.enabled);
                }
            }
        }
    }

    /// Lists these services, also if they have never run.
    pub(super) fn expect<'a>(&mut self, names: impl Iterator<Item = &'a str>) {
        for name in names {
            self.services.entry(name.to_owned()).or_default();
        }
    }

    /// The instances of a built-in service do not count, because they say nothing about a team's service.
    pub(super) fn has_instances(&self, service: &str) -> bool {
        let service = self.services.get(service);
        service.is_some_and(|service| {
            service
                .instances
                .iter()
                .any(|instance| !instance.is_built_in)
        })
    }

    /// Adds an instance that discovery has found, unless Catena has registered it.
    pub(super) fn add_foreign(&mut self, instance: &catena_registry::Instance) {
        let Some(endpoint) = instance.endpoints.first() else {
            return;
        };
        // It has registered after the native keys of this listing were read.
        if instance.epoch != Ulid::NIL {
            return;
        }

        let service = self
            .services
            .entry(instance.service.to_string())
            .or_default();
        service.instances.push(Instance {
            status: for_callers(instance.status, Some(instance.enabled)),
            machine: endpoint.host.clone(),
            is_built_in: false,
            stored: None,
        });
    }

    /// Lists a built-in service under a name of its own if a service of the team shares its name, so that
    /// neither hides an outage of the other. The roster then keeps that name. Call it after all instances
    /// have been added.
    pub(super) fn separate_namesakes(&mut self) {
        let has_built_in = |service: &Service| {
            service
                .instances
                .iter()
                .any(|instance| instance.is_built_in)
        };
        let names = self
            .services
            .iter()
            .filter(|(_, service)| has_built_in(service));
        let names: Vec<_> = names.map(|(name, _)| name.clone()).collect();

        for name in names {
            let own_name = format!("{name}{BUILT_IN_SUFFIX}");
            let is_separate = self.services.contains_key(&own_name);
            let shared = &mut self.services.entry(name).or_default().instances;
            if is_separate || shared.iter().any(|instance| !instance.is_built_in) {
                let built_in = shared
                    .extract_if(.., |instance| instance.is_built_in)
                    .collect();
                self.services.entry(own_name).or_default().instances = built_in;
            }
        }
    }
}

/// Removes the services that the gateways have left out since their entries were written. `omitted`
/// has their names.
pub(super) fn drop_omitted(roster: &mut Keys, omitted: &KeyValueView) {
    let names = String::from_utf8_lossy(&omitted.value);
    roster.retain(|(name, entry)| {
        let name = name.strip_suffix(BUILT_IN_SUFFIX).unwrap_or(name);
        entry.mod_revision > omitted.mod_revision || !names.split(',').any(|other| other == name)
    });
}
