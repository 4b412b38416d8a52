//! An operator's changes of instances. They are overrides of the registry, so they apply to all callers, and
//! outlast a new registration. [`checks`] deletes them when the instance is gone.

use axum::{extract::State, response::Response};
use catena_app::{audit::note_change, module::built_in};
use catena_middleware::error::Error;
use catena_registry::{
    Instance,
    layout::{StoredOverride, override_key},
};
use http::Method;
use serde_json::{Value, json};

use super::{
    checks,
    hosts::main_endpoint,
    names::{NAME_LABEL, Service, endpoint, take_endpoint},
    properties::{
        Properties, cluster, connected_id, is_own_label, is_persistent, listens, parse_metadata,
        scalar,
    },
    registration::take_service,
    router::Naming,
    store::Store,
};
use crate::{
    error::{ApiError, GATEWAY_LACKS_RIGHTS, INSTANCE_NOT_FOUND, Result},
    params::{Params, refused},
    records,
};

type Change<'a> = &'a (dyn Fn(&mut StoredOverride) + Sync);

fn is_at(instance: &Instance, address: &str) -> bool {
    instance
        .endpoints
        .iter()
        .any(|endpoint| endpoint.address() == address)
}

impl Naming {
    /// The instances that an operator can change. The store is read too, because a script may change an
    /// instance right after its registration.
    pub(super) async fn changeable(
        &self,
        store: &Store,
        service: &Service,
    ) -> Result<Vec<Instance>> {
        let mut all = store.instances(&service.name).await?;
        for listed in self.instances(service).await? {
            if !listed.metadata.contains_key(NAME_LABEL)
                && all.iter().all(|known| known.id != listed.id)
            {
                all.push(Instance::clone(&listed));
            }
        }
        all.retain(|it| listens(it) && !it.metadata.contains_key(built_in::LABEL));
        Ok(all)
    }

    /// Changes an override, or `creates` one. Returns whether there is one.
    async fn override_instance(
        &self,
        service: &Service,
        id: &str,
        creates: bool,
        change: Change<'_>,
    ) -> Result<bool> {
        let change = |old: Option<StoredOverride>| {
            let mut new = old.or_else(|| {
                creates.then(|| StoredOverride {
                    expires: true,
                    ..StoredOverride::default()
                })
            })?;
            change(&mut new);
            Some(new)
        };

        let (key, mark) = (
            override_key(&service.namespace, &service.name, id),
            checks::mark(&service.namespace, &service.name),
        );
        records::update(&*self.app.kv(), &key, Some(mark), &change).await
    }
}

pub(super) async fn update(State(naming): State<Naming>, mut params: Params) -> Result<Response> {
    let (store, service) = take_service(&naming, &mut params)?;
    let (endpoint, properties) = (take_endpoint(&mut params)?, Properties::take(&mut params)?);
    let (address, target) = (
        endpoint.address(),
        properties.apply(service.instance_at(endpoint))?,
    );
    note_change(
        "instance-update",
        &format!("{}/{}", service.name, target.id),
    );

    // An instance from HTTP also changes its own properties, such as its protocol and its timeout.
    let amend = |stored: Option<Instance>| stored.map(|old| properties.amend(old)).transpose();
    let is_from_http = store.change(&target, &amend).await?.is_some();
    let mut found = naming.changeable(&store, &service).await?;
    found.retain(|it| {
        is_at(it, &address) && (properties.cluster.is_none() || cluster(it) == cluster(&target))
    });

    // While an instance restarts, a script can still undo its earlier change.
    let ids = match found.is_empty() {
        true => vec![connected_id(&service, &target), target.id.clone()],
        false => found.iter().map(|it| it.id.clone()).collect(),
    };

    let mut is_changed = is_from_http;
    for id in ids {
        match naming
            .override_instance(&service, &id, !found.is_empty(), &|stored| {
                properties.override_in(stored)
            })
            .await
        {
            // The rights that release 0.4.0 gave to a gateway.
            Err(ApiError::Request(error)) if is_from_http && error.is(&GATEWAY_LACKS_RIGHTS) => {
                store
                    .change(&target, &|stored| {
                        stored.map(|old| properties.apply(old)).transpose()
                    })
                    .await?;
                tracing::warn!(
                    cause = error.message(),
                    "the change of an instance lasts only until its next registration"
                );
            }
            result => is_changed |= result?,
        }
    }

    match is_changed {
        true => Ok(params.version.ok()),
        false => Err(Error::of(&INSTANCE_NOT_FOUND).into()),
    }
}

/// Adds metadata to the listed instances or to all, or deletes what was added.
pub(super) async fn change_metadata(
    State(naming): State<Naming>,
    method: Method,
    mut params: Params,
) -> Result<Response> {
    let (store, service) = take_service(&naming, &mut params)?;
    note_change("instance-update", service.name.as_str());
    let mut metadata = parse_metadata(&params.take_required("metadata")?)?;
    metadata.retain(|key, _| !is_own_label(key));

    let addresses = addresses(params.take_optional("instances").as_deref().unwrap_or("[]"))?;
    let change = |stored: &mut StoredOverride| match method == Method::PUT {
        true => stored.labels.extend(metadata.clone()),
        false => stored.labels.retain(|key, _| !metadata.contains_key(key)),
    };

    let mut updated = Vec::new();
    for instance in naming.changeable(&store, &service).await? {
        if addresses.is_empty() || addresses.iter().any(|address| is_at(&instance, address)) {
            naming
                .override_instance(&service, &instance.id, true, &change)
                .await?;
            let kind = if is_persistent(&instance) {
                "persist"
            } else {
                "ephemeral"
            };
            updated.extend(
                main_endpoint(&instance)
                    .map(|it| format!("{}:unknown:{}:{kind}", it.address(), cluster(&instance))),
            );
        }
    }
    Ok(params.version.reply(json!({"updated": updated})))
}

fn addresses(json: &str) -> Result<Vec<String>> {
    let list: Vec<Value> = serde_json::from_str(json)
        .map_err(|_invalid| refused("instances", "must be a JSON list"))?;
    let addresses = list.iter().map(|instance| {
        let [host, port] = ["ip", "port"].map(|name| scalar(&instance[name]).unwrap_or_default());
        Ok(endpoint(&host, &port)?.address())
    });
    addresses.collect()
}
