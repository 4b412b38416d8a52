//! Registering, changing and deregistering instances, and their beats.

use axum::{Json, extract::State};
use catena_app::audit::note_change;
use catena_middleware::error::Error;
use catena_registry::{Instance, Status, Ulid};
use catena_util::now_ms;
use serde_json::{Value, json};

use super::{
    names::{Service, endpoint, take_endpoint},
    properties::{Heartbeat, Properties, scalar},
    router::Naming,
    store::Store,
};
use crate::{
    error::{INSTANCE_NOT_FOUND, Result},
    params::{Params, refused},
};

/// Nacos' response to a change.
const OK: &str = "ok";

/// Nacos' codes in the response to a beat. After `BEAT_UNKNOWN`, a client registers again.
const BEAT_ACCEPTED: u32 = 10200;
const BEAT_UNKNOWN: u32 = 20404;

pub(super) async fn register(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<&'static str> {
    let (store, service) = take_service(&naming, &mut params)?;
    let target = service.instance_at(take_endpoint(&mut params)?);
    let instance = Properties::take(&mut params)?.apply(target)?;
    let replace = |stored| Ok(Some(with_epoch(instance.clone(), stored)));
    store.change(&instance, replace).await?;
    Ok(OK)
}

pub(super) async fn update(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<&'static str> {
    let (store, service) = take_service(&naming, &mut params)?;
    let target = service.instance_at(take_endpoint(&mut params)?);
    note_change(
        "instance-update",
        &format!("{}/{}", service.name, target.id),
    );
    let properties = Properties::take(&mut params)?;
    let apply = |stored: Option<Instance>| stored.map(|old| properties.apply(old)).transpose();
    match store.change(&target, apply).await? {
        Some(_changed) => Ok(OK),
        None => Err(Error::of(&INSTANCE_NOT_FOUND)
            .with_message("no client has registered this instance over HTTP; `catena ctl svc` changes any instance")
            .into()),
    }
}

pub(super) async fn deregister(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<&'static str> {
    let (store, service) = take_service(&naming, &mut params)?;
    let target = service.instance_at(take_endpoint(&mut params)?);
    note_change(
        "instance-delete",
        &format!("{}/{}", service.name, target.id),
    );
    store.delete(&target).await?;
    Ok(OK)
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
            Some(stored) => Some(Instance {
                status: Status::Up,
                ..stored
            }),
            None => description
                .is_some()
                .then(|| with_epoch(target.clone(), None)),
        })
    };
    let (code, heartbeat) = match store.change(&target, renew).await? {
        Some(instance) => (BEAT_ACCEPTED, Heartbeat::of(&instance)?),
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
fn take_service(naming: &Naming, params: &mut Params) -> Result<(Store, Service)> {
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
