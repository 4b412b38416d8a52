//! Registering and deregistering instances, and their beats.

use axum::{Json, extract::State, response::Response};
use catena_app::audit::note_change;
use catena_registry::{Instance, Status, Ulid};
use catena_util::now_ms;
use http::StatusCode;
use serde_json::{Value, json};

use super::{
    names::{Service, endpoint, take_endpoint},
    properties::{self, Heartbeat, Properties, is_persistent, make_persistent, scalar},
    router::Naming,
    store::Store,
};
use crate::{
    error::Result,
    params::{Params, refused},
    version::{NO_INSTANCE, Version},
};

/// Nacos' codes in the response to a beat. After `BEAT_UNKNOWN`, a client registers again.
const BEAT_ACCEPTED: u32 = 10200;
const BEAT_UNKNOWN: u32 = 20404;

pub(super) async fn register(State(naming): State<Naming>, mut params: Params) -> Result<Response> {
    let (store, service) = take_service(&naming, &mut params)?;
    let target = service.instance_at(take_endpoint(&mut params)?);
    if params.version == Version::V3 && params.take_flag("heartBeat")? {
        return Ok(
            match store
                .change(&target, &|stored| Ok(stored.map(after_beat)))
                .await?
            {
                Some(_renewed) => params.version.ok(),
                None => NO_INSTANCE.response(StatusCode::OK),
            },
        );
    }

    let mut instance = Properties::take(&mut params)?.apply(target)?;
    if params.take_boolean("ephemeral")? == Some(false) {
        make_persistent(&mut instance);
    }
    replace(&store, &instance).await?;
    Ok(params.version.ok())
}

async fn replace(store: &Store, instance: &Instance) -> Result<()> {
    store
        .change(instance, &|stored| {
            Ok(Some(with_epoch(instance.clone(), stored)))
        })
        .await
        .map(drop)
}

impl Naming {
    /// Registers or deregisters a persistent instance for a request over gRPC.
    pub(crate) async fn change_persistent(
        &self,
        service: &Service,
        json: &Value,
        registers: bool,
    ) -> Result<()> {
        let store = Store::new(self.app.kv(), service.namespace.clone());
        let mut instance = properties::described_instance(service, json)?;
        make_persistent(&mut instance);
        match registers {
            true => replace(&store, &instance).await,
            false => store.delete(&instance).await,
        }
    }
}

/// The health of a persistent instance is that of its check.
fn after_beat(mut instance: Instance) -> Instance {
    if !is_persistent(&instance) {
        instance.status = Status::Up;
    }
    instance
}

pub(super) async fn deregister(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<Response> {
    let (store, service) = take_service(&naming, &mut params)?;
    let target = service.instance_at(take_endpoint(&mut params)?);
    note_change(
        "instance-delete",
        &format!("{}/{}", service.name, target.id),
    );
    store.delete(&target).await?;
    Ok(params.version.ok())
}

/// As in Nacos, a beat makes its instance healthy. A beat that describes an unknown instance
/// registers it: the clients for Go, Node and Python ignore the code of the response.
pub(super) async fn beat(State(naming): State<Naming>, mut params: Params) -> Result<Json<Value>> {
    let (store, service) = take_service(&naming, &mut params)?;
    let description = params.take_optional("beat");
    let target = match &description {
        Some(json) => described_instance(&service, json)?,
        None => service.instance_at(take_endpoint(&mut params)?),
    };
    let renew = |stored: Option<Instance>| {
        Ok(match stored {
            Some(stored) => Some(after_beat(stored)),
            None => description
                .is_some()
                .then(|| with_epoch(target.clone(), None)),
        })
    };

    let (code, heartbeat) = match store.change(&target, &renew).await? {
        Some(instance) => (BEAT_ACCEPTED, Heartbeat::of(&instance)),
        None => (BEAT_UNKNOWN, Heartbeat::DEFAULT),
    };
    Ok(Json(json!({
        "code": code,
        "clientBeatInterval": heartbeat.interval.as_millis(),
        // Further beats need no description.
        "lightBeatEnabled": true,
    })))
}

/// The service that a request changes, and the instances of its namespace.
pub(super) fn take_service(naming: &Naming, params: &mut Params) -> Result<(Store, Service)> {
    let service = naming.service(params)?;
    params.rights.check_registration(service.name.as_str())?;
    Ok((
        Store::new(naming.app.kv(), service.namespace.clone()),
        service,
    ))
}

/// The instance in the JSON of a beat.
fn described_instance(service: &Service, json: &str) -> Result<Instance> {
    let beat = serde_json::from_str(json).ok().filter(Value::is_object);
    let beat = beat.ok_or_else(|| refused("beat", "must be a JSON object"))?;
    let [host, port] = ["ip", "port"].map(|name| scalar(&beat[name]).unwrap_or_default());
    let instance = service.instance_at(endpoint(&host, &port)?);
    Properties::of_beat(&beat)?.apply(instance)
}

/// Sets the epoch and the time of a registration. Some clients register again in place of beats, so
/// an instance keeps those of the stored one, and callers see no change.
fn with_epoch(mut instance: Instance, stored: Option<Instance>) -> Instance {
    (instance.epoch, instance.registered_at_ms) = match stored {
        Some(stored) => (stored.epoch, stored.registered_at_ms),
        None => (Ulid::generate(), now_ms().unsigned_abs()),
    };
    instance
}
