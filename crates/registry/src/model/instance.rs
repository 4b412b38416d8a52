//! [`Instance`]: one running process of a service.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Endpoint, Scheme, ServiceName, Ulid, service_name};
use crate::{Error, Result};

/// The weight of an instance that sets none.
pub const WEIGHT_DEFAULT: u32 = 100;

/// The largest weight. Balancers compute sums of weights.
pub const WEIGHT_MAX: u32 = 10_000;

/// The most endpoints of one instance. Each is a listener, and a process has only a few.
const ENDPOINTS_MAX: usize = 16;

/// The most metadata of one instance, keys and values together. Every caller of the service keeps a
/// copy.
const METADATA_BYTES_MAX: usize = 16 << 10;

/// The status that an instance reports about itself.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Does not accept calls yet.
    Starting,
    /// Accepts calls.
    #[default]
    Up,
    /// Completes its running calls and accepts no new ones.
    Draining,
    /// Accepts no calls.
    Down,
}

/// An instance of a service.
///
/// `==` compares all fields. [`Instance::same_for_callers`] ignores those that do not matter to
/// callers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    /// Unique within the service. Ids of instances found in other projects' layouts need not follow
    /// our rules for names.
    pub id: String,
    /// The service.
    pub service: ServiceName,
    /// The version, in any format.
    pub version: String,
    /// Where the instance listens.
    pub endpoints: Vec<Endpoint>,
    /// Its share of calls, relative to the other instances' weights. An instance with weight 0 is
    /// called only if all have weight 0.
    pub weight: u32,
    /// Whether operators allow calls to it.
    pub enabled: bool,
    /// The status that it reports.
    pub status: Status,
    /// The region in which it runs.
    pub region: Option<String>,
    /// The availability zone in which it runs.
    pub zone: Option<String>,
    /// Labels for selecting instances, and other data for callers.
    pub metadata: BTreeMap<String, String>,
    /// When it was registered, in milliseconds since 1970. If 0, the registrar sets it.
    pub registered_at_ms: u64,
    /// Identifies the run of the process that registered it. If [`Ulid::NIL`], the registrar sets
    /// it.
    pub epoch: Ulid,
    /// The revision of the store at which it was written. 0 for an instance that does not come from
    /// the store.
    pub revision: i64,
}

impl Instance {
    /// An instance with the default weight, enabled and up.
    pub fn new(service: ServiceName, id: &str, endpoints: Vec<Endpoint>) -> Self {
        Self {
            id: id.to_owned(),
            service,
            version: String::new(),
            endpoints,
            weight: WEIGHT_DEFAULT,
            enabled: true,
            status: Status::Up,
            region: None,
            zone: None,
            metadata: BTreeMap::new(),
            registered_at_ms: 0,
            epoch: Ulid::NIL,
            revision: 0,
        }
    }

    /// Whether the instance may be called: it is enabled and up.
    pub fn is_callable(&self) -> bool {
        self.enabled && self.status == Status::Up
    }

    /// The first endpoint with one of the schemes.
    pub fn endpoint(&self, schemes: &[Scheme]) -> Option<&Endpoint> {
        let wanted = |endpoint: &&Endpoint| schemes.contains(&endpoint.scheme);
        self.endpoints.iter().find(wanted)
    }

    /// Whether both have an endpoint with the same host and port.
    pub(crate) fn shares_address(&self, other: &Self) -> bool {
        self.endpoints.iter().any(|own| {
            let mut others = other.endpoints.iter();
            others.any(|other| own.host == other.host && own.port == other.port)
        })
    }

    /// Whether all fields but the revision are equal.
    pub fn same_for_callers(&self, other: &Self) -> bool {
        let Self {
            id,
            service,
            version,
            endpoints,
            weight,
            enabled,
            status,
            region,
            zone,
            metadata,
            registered_at_ms,
            epoch,
            revision: _,
        } = self;

        *id == other.id
            && *service == other.service
            && *version == other.version
            && *endpoints == other.endpoints
            && *weight == other.weight
            && *enabled == other.enabled
            && *status == other.status
            && *region == other.region
            && *zone == other.zone
            && *metadata == other.metadata
            && *registered_at_ms == other.registered_at_ms
            && *epoch == other.epoch
    }

    /// Checks whether the instance can be registered.
    pub(crate) fn check(&self) -> Result<()> {
        service_name::check("service", self.service.as_str())?;
        service_name::check("instance", &self.id)?;

        let metadata = self.metadata.iter();
        let metadata_bytes: usize = metadata.map(|(key, value)| key.len() + value.len()).sum();
        let uncallable = self
            .endpoints
            .iter()
            .find(|endpoint| !endpoint.is_callable());
        let reason = if self.endpoints.is_empty() && !self.is_worker() {
            "it has no endpoint".to_owned()
        } else if let Some(endpoint) = uncallable {
            format!(
                "callers cannot connect to {endpoint}: register an address of this machine, and \
                 the port that it listens on"
            )
        } else if self.endpoints.len() > ENDPOINTS_MAX {
            let count = self.endpoints.len();
            format!("it has {count} endpoints, the limit is {ENDPOINTS_MAX}")
        } else if self.weight > WEIGHT_MAX {
            format!("its weight is {}, the limit is {WEIGHT_MAX}", self.weight)
        } else if metadata_bytes > METADATA_BYTES_MAX {
            format!("it has {metadata_bytes} bytes of metadata, the limit is {METADATA_BYTES_MAX}")
        } else {
            return Ok(());
        };

        Err(Error::BadInstance {
            service: self.service.to_string(),
            id: self.id.clone(),
            reason,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_instances_are_rejected() {
        let service = ServiceName::new("user").unwrap();
        let endpoint: Endpoint = "grpc://a:1".parse().unwrap();
        let good = Instance::new(service, "1", vec![endpoint.clone()]);
        assert_eq!(good.check(), Ok(()));

        let reason = |change: fn(&mut Instance)| {
            let mut instance = good.clone();
            change(&mut instance);
            instance.check().unwrap_err().reason()
        };
        assert_eq!(reason(|i| i.id = "A".to_owned()), "BAD_NAME");
        assert_eq!(reason(|i| i.endpoints.clear()), "BAD_INSTANCE");
        assert_eq!(reason(|i| i.weight = 10_001), "BAD_INSTANCE");
        assert_eq!(
            reason(|i| i.endpoints = vec![i.endpoints[0].clone(); 17]),
            "BAD_INSTANCE"
        );

        let long = |i: &mut Instance| {
            i.metadata.insert("k".to_owned(), "v".repeat(16 << 10));
        };
        assert_eq!(reason(long), "BAD_INSTANCE");
    }
}
