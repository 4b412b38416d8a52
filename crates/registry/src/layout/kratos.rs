//! The layout of kratos' etcd registry (`contrib/registry/etcd`): its `registry.ServiceInstance` as
//! JSON.
//!
//! If any value under a service's prefix is not such JSON, kratos fails to list the whole service.
//! kratos stores the weight in the metadata, as a decimal string. Zone and region, for which kratos
//! has no field, are stored there too.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Unreadable, go_json};
use crate::{Endpoint, Instance, Scheme, ServiceName, WEIGHT_DEFAULT, WEIGHT_MAX};

const WEIGHT: &str = "weight";
const REGION: &str = "region";
const ZONE: &str = "zone";

/// `registry.ServiceInstance`, with its fields in the same order.
#[derive(Serialize, Deserialize)]
struct Value {
    id: String,
    name: String,
    #[serde(default)]
    version: String,
    /// Empty metadata is written as `null`, like Go's nil map.
    #[serde(default)]
    metadata: Option<BTreeMap<String, String>>,
    #[serde(default)]
    endpoints: Option<Vec<String>>,
}

pub(super) fn encode(instance: &Instance) -> String {
    let mut metadata = instance.metadata.clone();
    let mut set = |name: &str, value: Option<String>| {
        metadata.extend(value.map(|value| (name.to_owned(), value)));
    };

    let weight = instance.weight;
    set(
        WEIGHT,
        (weight != WEIGHT_DEFAULT).then(|| weight.to_string()),
    );
    set(REGION, instance.region.clone());
    set(ZONE, instance.zone.clone());

    go_json::encode(&Value {
        id: instance.id.clone(),
        name: instance.service.to_string(),
        version: instance.version.clone(),
        metadata: (!metadata.is_empty()).then_some(metadata),
        endpoints: Some(instance.endpoints.iter().map(Endpoint::to_string).collect()),
    })
}

/// The name of the service in a value.
pub(super) fn service_name(value: &[u8]) -> Option<String> {
    let value: Value = serde_json::from_slice(value).ok()?;
    Some(value.name)
}

pub(super) fn decode(service: &ServiceName, text: &str) -> Result<Instance, Unreadable> {
    let value: Value = serde_json::from_str(text)?;
    let endpoints = value.endpoints.unwrap_or_default();
    let endpoints: Vec<_> = endpoints.iter().filter_map(|text| endpoint(text)).collect();

    if value.id.is_empty() {
        return Err(Unreadable::new("`id` is empty"));
    }
    if value.name != service.as_str() {
        return Err(Unreadable::new(
            "`name` differs from the service in the key",
        ));
    }
    if endpoints.is_empty() {
        return Err(Unreadable::new(
            "`endpoints` has no scheme://host:port with http, https, grpc or grpcs",
        ));
    }

    let mut metadata = value.metadata.unwrap_or_default();
    let weight = metadata.get(WEIGHT).and_then(|text| text.parse().ok());
    if weight.is_some() {
        metadata.remove(WEIGHT);
    }

    Ok(Instance {
        version: value.version,
        weight: weight.unwrap_or(WEIGHT_DEFAULT).min(WEIGHT_MAX),
        region: metadata.remove(REGION),
        zone: metadata.remove(ZONE),
        metadata,
        ..Instance::new(service.clone(), &value.id, endpoints)
    })
}

/// Parses an endpoint. Older releases of kratos mark TLS by `?isSecure=true` instead of the scheme.
pub(super) fn endpoint(text: &str) -> Option<Endpoint> {
    let (url, query) = text.split_once('?').unwrap_or((text, ""));
    let mut endpoint: Endpoint = url.trim_end_matches('/').parse().ok()?;
    if query.split('&').any(|pair| pair == "isSecure=true") {
        endpoint.scheme = match endpoint.scheme {
            Scheme::Http | Scheme::Https => Scheme::Https,
            Scheme::Grpc | Scheme::Grpcs => Scheme::Grpcs,
        };
    }
    Some(endpoint)
}
