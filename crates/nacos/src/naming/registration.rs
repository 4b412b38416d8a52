//! Registering, changing and deregistering instances, and their beats.

use axum::{Json, extract::State};
use catena_middleware::error::Error;
use catena_registry::{Instance, Status, Ulid};
use catena_util::now_ms;
use serde_json::{Value, json};

use super::{
    names::{endpoint, take_endpoint},
    properties::{Heartbeat, Properties, scalar},
    router::Naming,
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
    let target = take_target(&naming, &mut params)?;
    let instance = Properties::take(&mut params)?.apply(target)?;
    let replace = |stored| Ok(Some(with_epoch(instance.clone(), stored)));
    naming.store.change(&instance, replace).await?;
    Ok(OK)
}

pub(super) async fn update(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<&'static str> {
    let target = take_target(&naming, &mut params)?;
    let properties = Properties::take(&mut params)?;
    let apply = |stored: Option<Instance>| stored.map(|old| properties.apply(old)).transpose();
    match naming.store.change(&target, apply).await? {
        Some(_changed) => Ok(OK),
        None => Err(Error::of(&INSTANCE_NOT_FOUND)
            .with_message("no client of Nacos has registered this instance")
            .into()),
    }
}

pub(super) async fn deregister(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<&'static str> {
    let target = take_target(&naming, &mut params)?;
    naming.store.delete(&target).await?;
    Ok(OK)
}

/// As in Nacos, a beat makes its instance healthy. A beat that describes an unknown instance
/// registers it: the clients for Go, Node and Python ignore the code of the response.
pub(super) async fn beat(State(naming): State<Naming>, mut params: Params) -> Result<Json<Value>> {
    let description = params.take_optional("beat");
    let target = match &description {
        Some(json) => described_instance(&naming, &mut params, json)?,
        None => take_target(&naming, &mut params)?,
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
    let (code, heartbeat) = match naming.store.change(&target, renew).await? {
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

/// The instance that a request is about, with default properties.
fn take_target(naming: &Naming, params: &mut Params) -> Result<Instance> {
    Ok(naming.service(params)?.instance_at(take_endpoint(params)?))
}

/// The instance in the JSON of a beat.
fn described_instance(naming: &Naming, params: &mut Params, json: &str) -> Result<Instance> {
    let beat = serde_json::from_str(json).ok().filter(Value::is_object);
    let beat = beat.ok_or_else(|| refused("beat", "must be a JSON object"))?;
    let [host, port] = ["ip", "port"].map(|name| scalar(&beat[name]).unwrap_or_default());
    let instance = naming.service(params)?.instance_at(endpoint(&host, &port)?);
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
