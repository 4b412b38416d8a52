//! Listing services and instances, however they were registered.

use axum::{
    Json,
    extract::State,
    response::{IntoResponse, Response},
};
use catena_middleware::error::Error;
use http::header;
use serde_json::{Value, json};

use super::{
    hosts::Filter,
    names::{Api, take_endpoint},
    properties::host,
    router::Naming,
    services::{Page, check_selector},
};
use crate::{
    error::{INSTANCE_NOT_FOUND, Result},
    params::{Params, refused},
};

pub(super) async fn instance(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<Json<Value>> {
    let service = naming.service(&mut params)?;
    let address = take_endpoint(&mut params)?.address();
    let feed = naming.follow(&service)?;
    feed.known().await;
    let instances = feed.hosts(|hosts| hosts.instances.clone())?;
    let found = instances.iter().find_map(|instance| {
        let mut endpoints = instance.endpoints.iter();
        let endpoint = endpoints.find(|endpoint| endpoint.address() == address)?;
        Some(host(&service, instance, endpoint))
    });
    Ok(Json(found.ok_or_else(|| Error::of(&INSTANCE_NOT_FOUND))?))
}

pub(super) async fn instances(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<Response> {
    let service = naming.service(&mut params)?;
    let clusters = params.take_optional("clusters").unwrap_or_default();
    let filter = Filter {
        clusters: &clusters,
        is_healthy_only: params.take_flag("healthyOnly")?,
    };
    let feed = naming.follow(&service)?;
    feed.known().await;
    let mut json = String::new();
    feed.hosts(|hosts| hosts.write_service_info(filter, &mut json))?;
    Ok(([(header::CONTENT_TYPE, "application/json")], json).into_response())
}

pub(super) async fn services(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<Json<Value>> {
    let (namespace, group) = naming.group(&mut params)?;
    check_selector(params.take_optional("selector").as_deref())?;
    let page = Page {
        number: take_count(&mut params, "pageNo")?,
        size: take_count(&mut params, "pageSize")?,
    };
    let (count, names) = naming.services(&namespace, &group, Api::Http, page).await?;
    Ok(Json(json!({"count": count, "doms": names})))
}

pub(super) async fn status(State(naming): State<Naming>) -> Json<Value> {
    let is_up = naming.app.registry().is_store_up();
    Json(json!({"status": if is_up { "UP" } else { "DOWN" }}))
}

fn take_count(params: &mut Params, name: &str) -> Result<Option<usize>> {
    let count = params.take_optional(name).map(|text| text.parse());
    let count = count.transpose();
    count.map_err(|_invalid| refused(name, "must be a whole number that is not negative"))
}
