//! The lists for operators and for Prometheus. They include disabled instances.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use axum::{
    Json,
    extract::{Path, State},
    response::Response,
};
use catena_app::module::built_in;
use catena_middleware::error::{Error, reasons};
use catena_registry::{Discovery, Instance, Snapshot, Status};
use serde_json::{Map, Value, json};

use super::{
    hosts::main_endpoint,
    names::{Api, Service},
    properties::{cluster, host, listens},
    router::Naming,
};
use crate::{error::Result, namespaces, page::Page, params::Params, version::Version};

impl Naming {
    /// The state of a service in the registry. Fails if it is unknown.
    pub(super) async fn snapshot(&self, service: &Service) -> Result<Snapshot> {
        let snapshot = self
            .registry(&service.namespace)?
            .instances(&service.name)
            .await?;
        match snapshot.synced {
            true => Ok(snapshot),
            false => Err(Error::of(&reasons::UNAVAILABLE).into()),
        }
    }

    /// The instances of a service, without those of a built-in service with the same name.
    pub(super) async fn instances(&self, service: &Service) -> Result<Vec<Arc<Instance>>> {
        let feed = self.follow(service)?;
        feed.known().await;
        let is_own = |instance: &&Arc<Instance>| !instance.metadata.contains_key(built_in::LABEL);
        feed.hosts(|hosts| hosts.instances.iter().filter(is_own).cloned().collect())
    }

    /// Each service of a namespace once, however it is spelt.
    async fn catalog(&self, namespace: &str) -> Result<Vec<Service>> {
        let mut services = BTreeMap::new();
        for name in self.service_names(namespace).await? {
            if let Ok(service) = Service::parse(namespace.to_owned(), "", &name, Api::Http) {
                services.entry(service.name.clone()).or_insert(service);
            }
        }
        Ok(services.into_values().collect())
    }
}

pub(super) async fn instances(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<Response> {
    let (service, page) = (naming.service(&mut params)?, Page::take(&mut params)?);
    let (wanted, is_healthy_only) = (
        params.take_optional("clusterName"),
        params.take_flag("healthyOnly")?,
    );
    let mut instances = naming.instances(&service).await?;
    instances.retain(|it| {
        wanted.as_ref().is_none_or(|name| name == cluster(it))
            && (!is_healthy_only || it.status == Status::Up)
    });

    let hosts = Vec::from_iter(
        instances
            .iter()
            .filter_map(|it| Some(host(&service, it, main_endpoint(it)?))),
    );
    Ok(params.version.reply(match params.version {
        Version::V1 | Version::V2 => json!({"count": hosts.len(), "list": page.of(&hosts)}),
        Version::V3 => hosts.into(),
    }))
}

pub(super) async fn services(State(naming): State<Naming>, mut params: Params) -> Result<Response> {
    let ((namespace, _), page) = (naming.group(&mut params)?, Page::take(&mut params)?);
    let has_instances = params.take_flag("withInstances")?;
    let [name, group] = ["serviceNameParam", "groupNameParam"]
        .map(|it| params.take_optional(it).unwrap_or_default());

    let hides_empty = params.take_flag(params.version.name("hasIpCount", "ignoreEmptyService"))?;
    let mut items = Vec::new();
    for service in naming.catalog(&namespace).await? {
        if !service.written_name.contains(&name) || !service.group.contains(&group) {
            continue;
        }

        let instances = naming.instances(&service).await?;
        let healthy = instances
            .iter()
            .filter(|it| it.status == Status::Up)
            .count();
        if has_instances {
            items.push(with_instances(&service, &instances));
        } else if !hides_empty || !instances.is_empty() {
            items.push(json!({
                "name": service.written_name, "groupName": service.group, "ipCount": instances.len(),
                "clusterCount": BTreeSet::from_iter(instances.iter().map(|it| cluster(it))).len(),
                "healthyInstanceCount": healthy, "triggerFlag": (healthy == 0 && !instances.is_empty()).to_string(),
            }));
        }
    }

    Ok(params.version.reply(match params.version {
        Version::V1 if has_instances => page.of(&items).into(),
        Version::V1 | Version::V2 => json!({"count": items.len(), "serviceList": page.of(&items)}),
        Version::V3 => page.describe(items.len(), page.of(&items).to_vec()),
    }))
}

fn with_instances(service: &Service, instances: &[Arc<Instance>]) -> Value {
    let mut clusters = BTreeMap::<_, Vec<_>>::new();
    for instance in instances {
        clusters
            .entry(cluster(instance))
            .or_default()
            .extend(main_endpoint(instance).map(|it| host(service, instance, it)));
    }
    let clusters = Value::from_iter(
        clusters
            .into_iter()
            .map(|(name, hosts)| (name, json!({"clusterName": name, "hosts": hosts}))),
    );
    json!({"serviceName": service.written_name, "groupName": service.group, "clusterMap": clusters})
}

/// Without a namespace, the list has all that the request may read.
pub(super) async fn targets(
    State(naming): State<Naming>,
    Path(path): Path<HashMap<String, String>>,
    params: Params,
) -> Result<Json<Value>> {
    let namespaces = match path.get("namespace") {
        Some(id) => BTreeSet::from([naming.namespace(id, &params.rights)?]),
        None => {
            let all = namespaces::all(&naming.app).await?;
            all.iter()
                .filter_map(|(id, _)| naming.namespace(id, &params.rights).ok())
                .collect()
        }
    };

    let mut targets = Vec::new();
    for namespace in namespaces {
        for service in naming.catalog(&namespace).await? {
            if path
                .get("service")
                .is_none_or(|name| name.eq_ignore_ascii_case(&service.written_name))
            {
                targets.extend(
                    naming
                        .instances(&service)
                        .await?
                        .iter()
                        .filter_map(|it| target(&service, it)),
                );
            }
        }
    }
    Ok(Json(targets.into()))
}

fn target(service: &Service, instance: &Instance) -> Option<Value> {
    let endpoint = main_endpoint(instance).filter(|_| listens(instance))?;
    let mut labels = Map::from_iter([("__meta_clusterName".to_owned(), cluster(instance).into())]);
    for (key, value) in host(service, instance, endpoint)["metadata"].as_object()? {
        // For one invalid name, Prometheus would refuse the whole list.
        let name = key.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let prefix = if name.starts_with(|c: char| !c.is_ascii_digit()) {
            ""
        } else {
            "_"
        };
        labels.insert(format!("{prefix}{name}"), value.clone());
    }
    Some(json!({"targets": [endpoint.address()], "labels": labels}))
}
