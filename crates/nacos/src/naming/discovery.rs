//! Listing services and instances, however they were registered.

use axum::{
    extract::State,
    response::{IntoResponse, Response},
};
use catena_middleware::error::Error;
use http::{StatusCode, header};
use serde_json::{Value, json};

use super::{
    hosts::Filter,
    names::{Api, take_endpoint},
    properties::host,
    router::Naming,
    services::check_selector,
};
use crate::{
    error::{INSTANCE_NOT_FOUND, Result},
    page::Page,
    params::Params,
    version::{NOT_FOUND, Version, with},
};

pub(super) async fn instance(State(naming): State<Naming>, mut params: Params) -> Result<Response> {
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

    match (found, params.version) {
        (Some(host), version) => {
            Ok(version.reply(with(host, json!({"service": service.grouped_name()}))))
        }
        (None, Version::V1) => Err(Error::of(&INSTANCE_NOT_FOUND).into()),
        (None, _) => Ok(NOT_FOUND.response(StatusCode::NOT_FOUND)),
    }
}

pub(super) async fn instances(
    State(naming): State<Naming>,
    mut params: Params,
) -> Result<Response> {
    let service = naming.service(&mut params)?;
    let clusters = params
        .take_optional(if params.version == Version::V1 {
            "clusters"
        } else {
            "clusterName"
        })
        .unwrap_or_default();
    let filter = Filter {
        clusters: &clusters,
        is_healthy_only: params.take_flag("healthyOnly")?,
    };

    let feed = naming.follow(&service)?;
    feed.known().await;
    let mut json = String::new();
    feed.hosts(|hosts| hosts.write_service_info(filter, &mut json))?;

    let parsed = || serde_json::from_str::<Value>(&json).map_err(Error::internal);
    Ok(match params.version {
        Version::V1 => ([(header::CONTENT_TYPE, "application/json")], json).into_response(),
        Version::V2 => params.version.reply(parsed()?),
        Version::V3 => params.version.reply(parsed()?["hosts"].take()),
    })
}

pub(super) async fn services(State(naming): State<Naming>, mut params: Params) -> Result<Response> {
    let (namespace, group) = naming.group(&mut params)?;
    check_selector(params.take_optional("selector").as_deref())?;
    let (count, names) = naming
        .services(&namespace, &group, Api::Http, Page::take(&mut params)?)
        .await?;
    let field = if params.version == Version::V1 {
        "doms"
    } else {
        "services"
    };
    Ok(params.version.reply(json!({"count": count, field: names})))
}
