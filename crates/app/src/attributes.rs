//! [`Attributes`]: the properties by which callers select an instance.

use std::collections::BTreeMap;

use catena_registry::Instance;

/// The version, labels, weight and zone of an instance. Callers select instances by them, for
/// example in a canary release.
#[derive(Clone, Debug, Default)]
pub(crate) struct Attributes {
    pub(crate) version: Option<String>,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) weight: Option<u32>,
    pub(crate) zone: Option<String>,
}

impl Attributes {
    /// Sets those attributes of the instance that have a value here.
    pub(crate) fn apply_to(&self, instance: &mut Instance) {
        if let Some(version) = &self.version {
            instance.version.clone_from(version);
        }
        instance.metadata.extend(self.labels.clone());
        instance.weight = self.weight.unwrap_or(instance.weight);
        instance.zone = self.zone.clone().or(instance.zone.take());
    }
}
