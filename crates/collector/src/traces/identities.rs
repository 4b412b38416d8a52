//! [`Identities`]: which registered instance has recorded a span, and which service is at an address.
//!
//! OpenTelemetry's default resource has a random instance id or none, and may have no name of a
//! service. The callers of a process know better, because they have called a registered instance.

use std::{collections::HashMap, hash::Hash};

use super::batch::Resource;
use crate::directory::{Directory, InstanceName};

/// The most entries of a table. A full table starts afresh, and the next calls fill it again.
const ENTRIES_MAX: usize = 20_000;

/// The start of the names that SDKs give to a service without one.
const UNNAMED: &str = "unknown_service";

#[derive(Default)]
pub(super) struct Identities {
    pub(super) directory: Directory,
    /// By the id of a resource. `None` if several instances have the same resource.
    resources: HashMap<i64, Option<InstanceName>>,
    /// The services behind addresses that are not registered, by the calling service and the address.
    addresses: HashMap<(String, String), String>,
}

impl Identities {
    pub(super) fn new(directory: Directory) -> Self {
        Self {
            directory,
            ..Self::default()
        }
    }

    /// The instance that has recorded the spans of a resource.
    pub(super) fn of(&self, resource: &Resource) -> InstanceName {
        let learned = self.resources.get(&resource.id).cloned().flatten();
        learned.unwrap_or_else(|| (resource.service.clone(), resource.instance.clone()))
    }

    /// Notes that a process has answered a call to an instance.
    pub(super) fn learn_instance(&mut self, resource: &Resource, called: InstanceName) {
        // A process with another name can be behind a proxy that records no spans.
        let is_same_service = resource.service == called.0 || resource.service.starts_with(UNNAMED);
        let given = (resource.service.clone(), resource.instance.clone());
        if resource.is_own || !is_same_service || self.directory.has_instance(&given) {
            return;
        }

        let is_unique = match self.resources.get(&resource.id) {
            Some(known) => known.as_ref() == Some(&called),
            None => true,
        };
        insert(
            &mut self.resources,
            resource.id,
            is_unique.then_some(called),
        );
    }

    /// Notes that a service has answered a call to an address, such as that of a load balancer.
    pub(super) fn learn_address(&mut self, caller: &Resource, address: &str, service: String) {
        if !address.is_empty() {
            let key = (caller.service.clone(), address.to_owned());
            insert(&mut self.addresses, key, service);
        }
    }

    /// The service that has last answered this caller at an address.
    pub(super) fn behind(&self, caller: &Resource, address: &str) -> Option<&str> {
        let key = (caller.service.clone(), address.to_owned());
        self.addresses.get(&key).map(String::as_str)
    }
}

fn insert<K: Eq + Hash, V>(table: &mut HashMap<K, V>, key: K, value: V) {
    if table.len() >= ENTRIES_MAX {
        table.clear();
    }
    table.insert(key, value);
}
