//! [`Definition`]: what operators set for a service and its clusters. Nacos' `protectThreshold` is the
//! registry's `panic_threshold`.

use std::collections::BTreeMap;

use axum::{extract::State, response::Response};
use catena_app::audit::note_change;
use catena_client::request;
use catena_middleware::error::Error;
use catena_registry::{ServiceSettings, layout::settings_key};
use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Map, json};

use super::{
    checks::{Check, set_status},
    names::{Service, take_endpoint},
    properties::{DEFAULT_CLUSTER, cluster, is_persistent, parse_metadata},
    registration::take_service,
    router::Naming,
    services::check_selector,
};
use crate::{
    error::{INSTANCE_NOT_FOUND, Result},
    namespaces::PUBLIC,
    params::{Params, refused},
    records::{self, service_key},
    version::{NO_SERVICE, SERVICE_EXISTS, SERVICE_IN_USE, Version},
};

type Metadata = BTreeMap<String, String>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Definition {
    /// `GROUP@@NAME`.
    name: String,
    metadata: Metadata,
    pub(super) clusters: BTreeMap<String, Cluster>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Cluster {
    pub(super) check: Check,
    /// The port for the check, unless it is that of each instance.
    pub(super) port: Option<u16>,
    metadata: Metadata,
}

fn key(service: &Service) -> String {
    service_key(&service.namespace, service.name.as_str())
}

fn take_metadata(params: &mut Params) -> Result<Option<Metadata>> {
    params
        .take_optional("metadata")
        .map(|text| parse_metadata(&text))
        .transpose()
}

impl Naming {
    pub(super) async fn definition(&self, service: &Service) -> Result<Option<Definition>> {
        let found = records::read(&*self.app.kv(), request::get(key(service))).await?;
        Ok(found
            .first()
            .and_then(|pair| serde_json::from_slice(&pair.value).ok()))
    }

    pub(super) async fn defined_names(&self, namespace: &str) -> Result<Vec<String>> {
        let found = records::read(
            &*self.app.kv(),
            request::get_prefix(service_key(namespace, "")),
        )
        .await?;
        let definitions = found
            .iter()
            .filter_map(|pair| serde_json::from_slice(&pair.value).ok());
        Ok(definitions.map(|it: Definition| it.name).collect())
    }

    async fn define(
        &self,
        service: &Service,
        change: &(dyn Fn(&mut Definition) + Sync),
    ) -> Result<()> {
        note_change("service-update", service.name.as_str());
        let change = |old: Option<Definition>| {
            let mut new = old.unwrap_or_else(|| Definition {
                name: service.grouped_name(),
                ..Definition::default()
            });
            change(&mut new);
            Some(new)
        };
        records::update(&*self.app.kv(), &key(service), None, &change)
            .await
            .map(drop)
    }

    async fn set_threshold(&self, service: &Service, share: f64) -> Result<()> {
        let panic_threshold = Some(share).filter(|share| *share > 0.0);
        let change = |old: Option<ServiceSettings>| {
            let old = old.unwrap_or_default();
            (old.panic_threshold != panic_threshold).then_some(ServiceSettings {
                panic_threshold,
                ..old
            })
        };

        records::update(
            &*self.app.kv(),
            &settings_key(&service.namespace, &service.name),
            None,
            &change,
        )
        .await
        .map(drop)
    }
}

pub(super) async fn read(State(naming): State<Naming>, mut params: Params) -> Result<Response> {
    let service = naming.service(&mut params)?;
    let (instances, definition) = (
        naming.instances(&service).await?,
        naming.definition(&service).await?,
    );
    if instances.is_empty() && definition.is_none() {
        // Hyperf registers a new service only if the error has the words "not found".
        let message = format!("service {} is not found", service.grouped_name());
        return match params.version {
            Version::V1 => Err(Error::new(404, "SERVICE_NOT_FOUND", message).into()),
            Version::V2 | Version::V3 => {
                Ok(NO_SERVICE.explained(StatusCode::BAD_REQUEST, Some(message)))
            }
        };
    }

    let Definition {
        metadata,
        mut clusters,
        ..
    } = definition.unwrap_or_default();
    for instance in &instances {
        clusters.entry(cluster(instance).to_owned()).or_default();
    }

    let clusters = Map::from_iter(clusters.into_iter().map(|(name, Cluster { check, port, metadata })| {
        let json = json!({
            "name": name, "clusterName": name, "healthChecker": check, "metadata": metadata, "hosts": null,
            "healthyCheckPort": port.unwrap_or(80), "useInstancePortForCheck": port.is_none(),
        });
        (name, json)
    }));

    let threshold = naming
        .snapshot(&service)
        .await?
        .settings
        .panic_threshold
        .unwrap_or(0.0);

    let namespace = if service.namespace == naming.app.namespace() {
        PUBLIC
    } else {
        &service.namespace
    };
    Ok(params.version.reply(json!({
        "namespace": namespace, "namespaceId": namespace, "groupName": service.group,
        "name": service.written_name, "serviceName": service.written_name,
        "clusters": Vec::from_iter(clusters.values()), "clusterMap": clusters, "metadata": metadata,
        "protectThreshold": threshold, "selector": {"type": "none", "contextType": "NONE"},
        "ephemeral": instances.iter().any(|it| !is_persistent(it)),
    })))
}

pub(super) async fn write(
    State(naming): State<Naming>,
    method: Method,
    mut params: Params,
) -> Result<Response> {
    let (store, service) = take_service(&naming, &mut params)?;
    check_selector(params.take_optional("selector").as_deref())?;

    let (metadata, threshold) = (
        take_metadata(&mut params)?,
        params.take_number("protectThreshold")?,
    );
    if threshold.is_some_and(|share| !(0.0..=1.0).contains(&share)) {
        return Err(refused("protectThreshold", "must be a number from 0 to 1"));
    }

    let exists = naming.definition(&service).await?.is_some()
        || !naming.changeable(&store, &service).await?.is_empty();
    if exists != (method == Method::PUT) {
        return Ok(
            if exists { SERVICE_EXISTS } else { NO_SERVICE }.response(StatusCode::BAD_REQUEST)
        );
    }

    let change = |definition: &mut Definition| {
        if let Some(metadata) = &metadata {
            definition.metadata.clone_from(metadata);
        }
    };
    naming.define(&service, &change).await?;
    if let Some(share) = threshold {
        naming.set_threshold(&service, share).await?;
    }
    Ok(params.version.ok())
}

pub(super) async fn delete(State(naming): State<Naming>, mut params: Params) -> Result<Response> {
    let (store, service) = take_service(&naming, &mut params)?;
    if !naming.changeable(&store, &service).await?.is_empty() {
        return Ok(SERVICE_IN_USE.response(StatusCode::BAD_REQUEST));
    }

    note_change("service-delete", service.name.as_str());
    if naming
        .app
        .kv()
        .delete_range(request::delete(key(&service)))
        .await?
        .deleted
        > 0
    {
        naming.set_threshold(&service, 0.0).await?;
    }
    Ok(params.version.ok())
}

pub(super) async fn update_cluster(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<Response> {
    let (_, service) = take_service(&naming, &mut params)?;
    let name = params
        .take_optional("clusterName")
        .unwrap_or(DEFAULT_CLUSTER.to_owned());

    let uses_own_port = params
        .take_boolean("useInstancePort4Check")?
        .unwrap_or(true);
    let cluster = Cluster {
        check: Check::parse(&params.take_required("healthChecker")?)?,
        port: params.take_number("checkPort")?.filter(|_| !uses_own_port),
        metadata: take_metadata(&mut params)?.unwrap_or_default(),
    };

    naming
        .define(&service, &|definition| {
            drop(definition.clusters.insert(name.clone(), cluster.clone()))
        })
        .await?;
    Ok(params.version.ok())
}

/// Sets the health of a persistent instance whose cluster has no check.
pub(super) async fn set_health(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<Response> {
    let (store, service) = take_service(&naming, &mut params)?;
    let id = service.instance_at(take_endpoint(&mut params)?).id;
    let is_healthy = params
        .take_boolean("healthy")?
        .ok_or_else(|| refused("healthy", "is required"))?;

    let found = store
        .instances(&service.name)
        .await?
        .into_iter()
        .find(|it| it.id == id && is_persistent(it));
    let instance = found.ok_or_else(|| {
        Error::of(&INSTANCE_NOT_FOUND).with_message("the service has no such persistent instance")
    })?;

    let clusters = naming
        .definition(&service)
        .await?
        .unwrap_or_default()
        .clusters;

    if clusters
        .get(cluster(&instance))
        .is_none_or(|it| it.check != Check::None)
    {
        return Err(refused(
            "healthy",
            "is the result of a health check: set the cluster's healthChecker to NONE first",
        ));
    }

    note_change("instance-update", &format!("{}/{id}", service.name));
    set_status(&store, &instance, is_healthy).await?;
    Ok(params.version.ok())
}
