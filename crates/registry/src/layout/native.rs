//! The native layout: all fields of an instance as JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Unreadable;
use crate::{Endpoint, Instance, ServiceName, Status, Ulid, WEIGHT_DEFAULT, WEIGHT_MAX};

/// The format version of the value. There is only one so far.
const VERSION: u32 = 1;

/// The value, with its fields in the order in which they are written. `v`, `id`, `service` and
/// `endpoints` are required; all others have defaults, so a shell script can register an instance.
#[derive(Serialize, Deserialize)]
struct Value {
    v: u32,
    id: String,
    service: String,
    #[serde(default)]
    version: String,
    endpoints: Vec<Endpoint>,
    #[serde(default = "weight")]
    weight: u32,
    #[serde(default = "enabled")]
    enabled: bool,
    #[serde(default)]
    status: Status,
    #[serde(default)]
    region: Option<String>,
    #[serde(default)]
    zone: Option<String>,
    #[serde(default)]
    metadata: BTreeMap<String, String>,
    #[serde(default)]
    registered_at_ms: u64,
    #[serde(default)]
    epoch: Ulid,
}

fn weight() -> u32 {
    WEIGHT_DEFAULT
}

fn enabled() -> bool {
    true
}

impl From<&Instance> for Value {
    fn from(instance: &Instance) -> Self {
        Self {
            v: VERSION,
            id: instance.id.clone(),
            service: instance.service.to_string(),
            version: instance.version.clone(),
            endpoints: instance.endpoints.clone(),
            weight: instance.weight,
            enabled: instance.enabled,
            status: instance.status,
            region: instance.region.clone(),
            zone: instance.zone.clone(),
            metadata: instance.metadata.clone(),
            registered_at_ms: instance.registered_at_ms,
            epoch: instance.epoch,
        }
    }
}

impl Value {
    fn into_instance(self, service: &ServiceName) -> Result<Instance, Unreadable> {
        if self.v != VERSION {
            return Err(Unreadable(format!(
                "`v` is {}, but only format {VERSION} is known",
                self.v
            )));
        }
        if self.service != service.as_str() {
            return Err(Unreadable::new(
                "`service` differs from the service in the key",
            ));
        }
        if self.endpoints.is_empty() && !self.metadata.contains_key(Instance::WORKER_LABEL) {
            return Err(Unreadable::new("`endpoints` is empty"));
        }

        Ok(Instance {
            id: self.id,
            service: service.clone(),
            version: self.version,
            endpoints: self.endpoints,
            weight: self.weight.min(WEIGHT_MAX),
            enabled: self.enabled,
            status: self.status,
            region: self.region,
            zone: self.zone,
            metadata: self.metadata,
            registered_at_ms: self.registered_at_ms,
            epoch: self.epoch,
            revision: 0,
        })
    }
}

pub(super) fn encode(instance: &Instance) -> String {
    let value = serde_json::to_string(&Value::from(instance));
    value.expect("the value has only string keys")
}

pub(super) fn decode(
    service: &ServiceName,
    rest: &str,
    text: &str,
) -> Result<Instance, Unreadable> {
    let value: Value = serde_json::from_str(text)?;
    // Ignore a value whose id differs from its key: two instances could otherwise have the same id.
    let instance = value.into_instance(service)?;
    match instance.id == rest {
        true => Ok(instance),
        false => Err(Unreadable::new("`id` differs from the id in the key")),
    }
}

pub(super) fn to_json(instance: &Instance) -> serde_json::Value {
    let value = serde_json::to_value(Value::from(instance));
    value.expect("the value has only string keys")
}

pub(super) fn from_json(service: &ServiceName, json: serde_json::Value) -> Option<Instance> {
    let value: Value = serde_json::from_value(json).ok()?;
    value.into_instance(service).ok()
}
