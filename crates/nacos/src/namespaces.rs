//! Namespaces. One exists if it was created, or has documents or instances.

use std::collections::BTreeMap;

use axum::{Router, extract::State, middleware::from_fn, response::Response};
use catena_app::App;
use catena_client::{Kv, pb::RangeRequest, request};
use catena_config::{AppName, SHARED};
use catena_middleware::fixed_route::with_timeout;
use catena_registry::Ulid;
use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    config::Nacos,
    error::Result,
    naming::registry_namespace,
    params::{Params, namespace, refused, tenant_namespace},
    records::{self, NAMESPACES},
    routes::{
        CHECK_NAMESPACE, DELETE_NAMESPACE, LIST_NAMESPACES, READ_NAMESPACE, Serve, WRITE_NAMESPACE,
    },
    version::{NAMESPACE_EXISTS, NO_NAMESPACE, Version},
};

pub(crate) const PUBLIC: &str = "public";

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Record {
    name: Option<String>,
    description: Option<String>,
}

type Shared = State<(App, Nacos)>;

pub(crate) fn router(app: &App, documents: Nacos) -> Router {
    Router::new()
        .serve(LIST_NAMESPACES, list)
        .serve(READ_NAMESPACE, read)
        .serve(CHECK_NAMESPACE, check)
        .serve(WRITE_NAMESPACE, write)
        .serve(DELETE_NAMESPACE, delete)
        .route_layer(from_fn(with_timeout))
        .with_state((app.clone(), documents))
}

/// The namespaces by their ids, with `public` first.
pub(crate) async fn all(app: &App) -> Result<Vec<(String, Record)>> {
    let (kv, mut found) = (app.kv(), BTreeMap::<String, Record>::new());
    for pair in records::read(&*kv, request::get_prefix(NAMESPACES)).await? {
        found.insert(
            records::name(&pair, NAMESPACES).to_owned(),
            serde_json::from_slice(&pair.value).unwrap_or_default(),
        );
    }

    for id in folders(&*kv, "/config/v1/").await? {
        found.entry(id).or_default();
    }

    for id in folders(&*kv, "/registry/v1/").await? {
        // The registry has other names for ids with capitals.
        if !found
            .keys()
            .any(|known| registry_namespace(app.namespace(), known).is_ok_and(|name| name == id))
        {
            found.entry(id).or_default();
        }
    }
    found.retain(|id, _| id != PUBLIC && id != app.namespace() && AppName::new(id, SHARED).is_ok());

    let public = Record {
        name: None,
        description: Some("Default Namespace".to_owned()),
    };
    Ok([(PUBLIC.to_owned(), public)]
        .into_iter()
        .chain(found)
        .collect())
}

/// The ids of all namespaces, and their display names.
pub async fn namespace_ids(app: &App) -> Result<Vec<(String, Option<String>)>> {
    Ok(all(app)
        .await?
        .into_iter()
        .map(|(id, record)| (id, record.name))
        .collect())
}

/// The different names that follow a prefix in keys, up to the next slash. Reads one key for each.
async fn folders(kv: &dyn Kv, prefix: &'static str) -> Result<Vec<String>> {
    let mut range = RangeRequest {
        limit: 1,
        keys_only: true,
        ..request::get_prefix(prefix)
    };

    let mut names = Vec::new();
    while let Some(pair) = records::read(kv, range.clone()).await?.pop() {
        range.key = match records::name(&pair, prefix).split_once('/') {
            Some((name, _)) => {
                names.push(name.to_owned());
                request::prefix_end(format!("{prefix}{name}/").as_bytes())
            }
            None => [&pair.key[..], &[0]].concat().into(),
        };
    }
    Ok(names)
}

async fn describe(
    nacos: &Nacos,
    version: Version,
    (id, record): (String, Record),
) -> Result<Value> {
    let count = nacos.names(namespace(&nacos.public, &id)).await?.len();
    let (shown_id, kind) = match (id.as_str(), version) {
        (PUBLIC, Version::V3) => (PUBLIC, 0),
        (PUBLIC, _) => ("", 0),
        (id, Version::V3) => (id, 1),
        (id, _) => (id, 2),
    };
    Ok(json!({
        "namespace": shown_id, "namespaceShowName": record.name.as_ref().unwrap_or(&id), "namespaceDesc": record.description,
        "quota": 200, "configCount": count, "type": kind,
    }))
}

/// The id in a request, if the request may use that namespace.
fn take_id(app: &App, params: &mut Params, default: &str) -> Result<String> {
    let id = params.take_any(&["customNamespaceId", "namespaceId", "namespace"]);
    let id = id.as_deref().unwrap_or(default).trim();
    AppName::new(id, SHARED)?;
    params
        .rights
        .check_documents(tenant_namespace(app.namespace(), id)?)?;
    Ok(id.to_owned())
}

async fn find(app: &App, id: &str) -> Result<Option<(String, Record)>> {
    Ok(all(app).await?.into_iter().find(|(other, _)| other == id))
}

async fn list(state: Shared, mut params: Params) -> Result<Response> {
    if params.take_optional("show").is_some() {
        return read(state, params).await;
    }
    if params.take_flag("checkNamespaceIdExist")? {
        return check(state, params).await;
    }

    let (State((app, nacos)), mut list) = (state, Vec::new());
    for found in all(&app).await? {
        if params
            .rights
            .check_documents(namespace(app.namespace(), &found.0))
            .is_ok()
        {
            list.push(describe(&nacos, params.version, found).await?);
        }
    }
    Ok(params.version.report("success", list.into()))
}

async fn read(State((app, nacos)): Shared, mut params: Params) -> Result<Response> {
    Ok(
        match find(&app, &take_id(&app, &mut params, PUBLIC)?).await? {
            Some(found) => params
                .version
                .reply(describe(&nacos, params.version, found).await?),
            None => NO_NAMESPACE.response(StatusCode::NOT_FOUND),
        },
    )
}

async fn check(State((app, _)): Shared, mut params: Params) -> Result<Response> {
    let exists = find(&app, &take_id(&app, &mut params, PUBLIC)?)
        .await?
        .is_some();
    Ok(params.version.reply(match params.version {
        Version::V1 | Version::V2 => exists.into(),
        Version::V3 => u8::from(exists).into(),
    }))
}

async fn write(State((app, _)): Shared, method: Method, mut params: Params) -> Result<Response> {
    let id = take_id(
        &app,
        &mut params,
        &Ulid::generate().to_string().to_ascii_lowercase(),
    )?;

    let name = params.take_any(&["namespaceName", "namespaceShowName"]);
    let name = name.ok_or_else(|| refused("namespaceName", "is required"))?;
    let record = Record {
        name: Some(name),
        description: params.take_optional("namespaceDesc"),
    };

    if method == Method::PUT && find(&app, &id).await?.is_none() {
        return Ok(NO_NAMESPACE.response(StatusCode::NOT_FOUND));
    }

    let change = |old: Option<Record>| {
        (id != PUBLIC && (old.is_none() || method == Method::PUT)).then(|| record.clone())
    };
    let is_written =
        records::update(&*app.kv(), &format!("{NAMESPACES}{id}"), None, &change).await?;
    Ok(match is_written || params.version == Version::V1 {
        true => params.version.reply(is_written.into()),
        false => NAMESPACE_EXISTS.response(StatusCode::BAD_REQUEST),
    })
}

/// As in Nacos, the documents and the instances stay.
async fn delete(State((app, _)): Shared, mut params: Params) -> Result<Response> {
    let id = take_id(&app, &mut params, "")?;
    app.kv()
        .delete_range(request::delete(format!("{NAMESPACES}{id}")))
        .await?;
    Ok(params.version.reply(true.into()))
}
