//! What operators set for instances and services. These keys have no lease, so they outlive the
//! instances.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Finishing, Instance, ServiceName, Status, WEIGHT_MAX};

/// Replaces fields that an instance reports about itself. `None` leaves the instance's own value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Override {
    /// Replaces [`Instance::enabled`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Replaces [`Instance::weight`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    /// Replaces [`Instance::status`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<Status>,
}

impl Override {
    /// Whether the override takes an instance out of service, by its status, availability or weight.
    pub fn stops_calls(&self) -> bool {
        self.enabled == Some(false)
            || self.weight == Some(0)
            || self.status.is_some_and(|status| status != Status::Up)
    }

    /// Applies the override to an instance.
    pub fn apply(&self, instance: &mut Instance) {
        instance.enabled = self.enabled.unwrap_or(instance.enabled);
        let weight = self.weight.map(|weight| weight.min(WEIGHT_MAX));
        instance.weight = weight.unwrap_or(instance.weight);
        // An instance that is stopping takes no calls, whatever an operator has set before.
        if Finishing::of(instance).is_none() {
            instance.status = self.status.unwrap_or(instance.status);
        }
    }
}

/// The value of an override's key.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredOverride {
    #[serde(flatten)]
    pub fields: Override,
    /// Added to [`Instance::metadata`]. `version` and `zone` also replace these fields.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Whether a gateway deletes the key when the instance has been gone for a while, as Nacos does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expires: bool,
}

impl StoredOverride {
    pub(crate) fn apply(&self, instance: &mut Instance) {
        self.fields.apply(instance);
        instance.metadata.extend(self.labels.clone());
        if let Some(version) = self.labels.get("version") {
            instance.version.clone_from(version);
        }
        if let Some(zone) = self.labels.get("zone") {
            instance.zone = Some(zone.clone());
        }
    }
}

/// Settings of a service, which apply to all of its callers. Settings that are absent are left to
/// each caller's own configuration.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ServiceSettings {
    /// The fraction of healthy instances, 0 to 1, below which ejections are ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub panic_threshold: Option<f64>,
    /// The name of the balancing algorithm ([`Algorithm`](crate::balance::Algorithm)).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lb: Option<String>,
    /// How many instances one caller uses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subset: Option<usize>,
    /// Metadata that an instance must have to be called.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

pub(super) fn override_prefix(namespace: &str, service: &ServiceName) -> String {
    format!("{}{service}/", super::overrides_prefix(namespace))
}

pub(super) fn service_key(namespace: &str, service: &ServiceName) -> String {
    format!("/registry-service/v1/{namespace}/{service}")
}

pub(super) fn slot_prefix(namespace: &str, service: &ServiceName) -> String {
    format!("/registry-client/v1/{namespace}/{service}/")
}
