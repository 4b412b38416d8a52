//! Listing services and instances, however they were registered.

use std::{collections::HashMap, time::Duration};

use axum::{Json, extract::State};
use catena_middleware::error::{Error, reasons};
use catena_registry::{Discovery, Instance, Scheme, ServiceName, Snapshot, Status};
use catena_util::now_ms;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{
    names::{group_prefix, take_endpoint},
    properties::{cluster, host},
    router::Naming,
};
use crate::{
    error::{INSTANCE_NOT_FOUND, Result, TOO_MANY_SERVICES},
    params::{Params, refused},
};

/// How often clients poll, in milliseconds. They must notice a draining instance within the two
/// seconds for which it waits. The responses come from the gateway's memory.
const POLL_INTERVAL_MS: u32 = 1000;

/// The most services that clients can ask for within [`FOLLOW_TIME`]. The registry follows each of
/// them, and must have room left for the services of the gateway's routes.
const RECENT_SERVICES_MAX: usize = 1024;

/// The longest time for which the registry follows a service after its last use.
const FOLLOW_TIME: Duration = Duration::from_secs(600);

/// The services that clients have asked for, with the time of the last request.
#[derive(Default)]
pub(super) struct RecentServices(Mutex<HashMap<ServiceName, Instant>>);

impl RecentServices {
    /// Records a request. Returns `false` if there is no room for the service.
    fn admit(&self, service: &ServiceName) -> bool {
        let mut services = self.0.lock();
        if !services.contains_key(service) {
            services.retain(|_, requested| requested.elapsed() < FOLLOW_TIME);
            if services.len() >= RECENT_SERVICES_MAX {
                return false;
            }
        }
        services.insert(service.clone(), Instant::now());
        true
    }
}

pub(super) async fn instance(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<Json<Value>> {
    let service = naming.service(&mut params)?;
    let address = take_endpoint(&mut params)?.address();
    let snapshot = snapshot(&naming, &service.name).await?;
    let found = snapshot.instances.iter().find_map(|instance| {
        let mut endpoints = instance.endpoints.iter();
        let endpoint = endpoints.find(|endpoint| endpoint.address() == address)?;
        Some(host(&service, instance, endpoint))
    });
    Ok(Json(found.ok_or_else(|| Error::of(&INSTANCE_NOT_FOUND))?))
}

pub(super) async fn instances(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<Json<Value>> {
    let service = naming.service(&mut params)?;
    let clusters = params.take_optional("clusters").unwrap_or_default();
    let is_healthy_only = params.take_flag("healthyOnly")?;
    let is_listed = |instance: &Instance| {
        let mut wanted = catena_text::list(&clusters);
        instance.enabled
            && (!is_healthy_only || instance.status == Status::Up)
            && (clusters.is_empty() || wanted.any(|name| name == cluster(instance)))
    };
    let snapshot = snapshot(&naming, &service.name).await?;
    let listed = snapshot.instances.iter().filter(|found| is_listed(found));
    // In Nacos, an instance has one address, and most clients call it over HTTP.
    let hosts = listed.filter_map(|instance| {
        let endpoint = instance.endpoint(&[Scheme::Http, Scheme::Https]);
        let endpoint = endpoint.or(instance.endpoints.first())?;
        Some(host(&service, instance, endpoint))
    });
    Ok(Json(json!({
        "name": service.grouped_name,
        "groupName": service.group,
        "clusters": clusters,
        "hosts": hosts.collect::<Vec<_>>(),
        "cacheMillis": POLL_INTERVAL_MS,
        "lastRefTime": now_ms(),
        "checksum": "",
    })))
}

pub(super) async fn services(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<Json<Value>> {
    let prefix = group_prefix(&naming.group(&mut params)?);
    if let Some(selector) = params.take_optional("selector")
        && !serde_json::from_str(&selector).is_ok_and(|json: Value| json["type"] == "none")
    {
        return Err(refused("selector", "is not supported here"));
    }
    let page = take_count(&mut params, "pageNo")?.unwrap_or(1);
    let size = take_count(&mut params, "pageSize")?.unwrap_or(usize::MAX);
    let services = naming.registry.services().await?;
    let names = services.iter().filter(|service| service.keys > 0);
    let names = names.filter_map(|service| service.name.as_str().strip_prefix(&prefix));
    let earlier = page.saturating_sub(1).saturating_mul(size);
    let page: Vec<_> = names.clone().skip(earlier).take(size).collect();
    Ok(Json(json!({"count": names.count(), "doms": page})))
}

pub(super) async fn status(State(naming): State<Naming>) -> Json<Value> {
    let is_up = naming.registry.is_store_up();
    Json(json!({"status": if is_up { "UP" } else { "DOWN" }}))
}

/// The instances of a service. Fails if they are unknown: a client would replace the instances that
/// it knows with an empty list.
async fn snapshot(naming: &Naming, service: &ServiceName) -> Result<Snapshot> {
    if !naming.recent.admit(service) {
        return Err(Error::of(&TOO_MANY_SERVICES).into());
    }
    let snapshot = naming.registry.instances(service).await?;
    match snapshot.synced || !snapshot.instances.is_empty() {
        true => Ok(snapshot),
        false => Err(Error::of(&reasons::UNAVAILABLE).into()),
    }
}

fn take_count(params: &mut Params, name: &str) -> Result<Option<usize>> {
    let count = params.take_optional(name).map(|text| text.parse());
    let count = count.transpose();
    count.map_err(|_invalid| refused(name, "must be a whole number that is not negative"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn new_services_are_refused_until_unused_ones_are_released() {
        let recent = RecentServices::default();
        let admit = |number: usize| recent.admit(&ServiceName::new(&number.to_string()).unwrap());
        assert!((0..RECENT_SERVICES_MAX).all(admit));
        assert!(!admit(RECENT_SERVICES_MAX));
        assert!(admit(0));
        tokio::time::advance(FOLLOW_TIME).await;
        assert!(admit(RECENT_SERVICES_MAX));
    }
}
