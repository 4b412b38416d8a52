//! `GET /v1/prometheus/targets`: the registry, as Prometheus' HTTP service discovery reads it.

use std::collections::BTreeMap;

use axum::{Json, Router, extract::State};
use catena_app::{Discovery, Registry, Scheme};
use catena_middleware::{Error, Result, reasons};
use catena_registry::Instance;
use serde::Serialize;

use crate::endpoints::PROMETHEUS_TARGETS;

/// The path. Searching a large store for services can take longer than other requests may.
pub(crate) const PATH: &str = PROMETHEUS_TARGETS.path;

/// The route.
#[inline]
pub(crate) fn router(registry: Registry) -> Router {
    let router = Router::new().route(PATH, PROMETHEUS_TARGETS.to(targets));
    router.with_state(registry)
}

/// One instance.
#[derive(Serialize)]
struct TargetGroup {
    targets: [String; 1],
    labels: BTreeMap<String, String>,
}

/// After an error, Prometheus keeps its targets. After a shorter list, it would drop them.
async fn targets(State(registry): State<Registry>) -> Result<Json<Vec<TargetGroup>>> {
    let unavailable = || Error::of(&reasons::UNAVAILABLE);
    let listing = registry.listing().await;
    let listing = listing.map_err(|error| unavailable().with_source(error))?;
    let mut groups = Vec::new();
    for service in &listing.services {
        let found = registry.instances(service).await;
        let found = found.map_err(|error| unavailable().with_source(error))?;
        if !found.synced {
            return Err(unavailable());
        }
        groups.extend(found.instances.iter().filter_map(|it| target_group(it)));
    }
    Ok(Json(groups))
}

fn target_group(instance: &Instance) -> Option<TargetGroup> {
    // Services on `catena-app` also serve `/metrics` on their port for gRPC.
    let http = instance.endpoint(&[Scheme::Http, Scheme::Https]);
    let endpoint = http.or(instance.endpoints.first())?;
    let scheme = match endpoint.scheme {
        Scheme::Https | Scheme::Grpcs => "https",
        _ => "http",
    };

    let zone = instance.zone.as_deref().unwrap_or_default();
    let fields = [
        ("job", instance.service.as_str()),
        ("__scheme__", scheme),
        ("__meta_catena_id", &instance.id),
        ("__meta_catena_protocol", endpoint.scheme.as_str()),
        ("__meta_catena_version", &instance.version),
        ("__meta_catena_zone", zone),
    ];
    let fields = fields.map(|(name, value)| (name.to_owned(), value.to_owned()));

    // Prometheus refuses the whole list if one name has another character.
    let labels = instance.metadata.iter().map(|(name, value)| {
        let name = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        (format!("__meta_catena_label_{name}"), value.clone())
    });
    Some(TargetGroup {
        targets: [endpoint.address()],
        labels: fields.into_iter().chain(labels).collect(),
    })
}
