//! The history of a document, rollback, and its schema.

use axum::{
    extract::State,
    response::{IntoResponse, Response},
};
use catena_middleware::{Success, extract::Query};
use catena_nacos::error::Result;
use http::HeaderMap;
use serde::Deserialize;

use super::{
    condition::Conditions,
    document::{DocumentBody, parse_version, published},
    extract::{DocumentPath, JsonBody, Publisher},
    router::Api,
};

pub(super) async fn history(
    State(api): State<Api>,
    DocumentPath { name, .. }: DocumentPath,
) -> Result<Response> {
    let entries = api.center.history_entries(&name).await?;
    Ok(Success::new(entries).into_response())
}

pub(super) async fn get(
    State(api): State<Api>,
    DocumentPath { name, segment }: DocumentPath,
) -> Result<Response> {
    let number = parse_version("version", &segment)?;
    let version = api.center.version(&name, number).await?;
    Ok(Success::new(DocumentBody::from(version)).into_response())
}

pub(super) async fn diff(
    State(api): State<Api>,
    DocumentPath { name, .. }: DocumentPath,
    mut query: Query,
) -> Result<Response> {
    let from = parse_version("from", &query.text("from").unwrap_or_default());
    let to = parse_version("to", &query.text("to").unwrap_or_default());
    query.finish()?;
    let differences = api.center.diff(&name, from?, to?).await?;
    Ok(Success::new(differences).into_response())
}

/// The body of a rollback.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Rollback {
    to: u64,
    #[serde(default)]
    author: String,
}

pub(super) async fn rollback(
    State(api): State<Api>,
    Publisher(publisher): Publisher,
    DocumentPath { name, .. }: DocumentPath,
    headers: HeaderMap,
    JsonBody(Rollback { to, author }): JsonBody<Rollback>,
) -> Result<Response> {
    let conditions = Conditions::parse(&headers)?;
    let roll_back = |expected| publisher.rollback(&name, to, &author, expected);
    let meta = conditions.write(&api.center, &name, roll_back).await?;
    Ok(published(&api, &name, meta).await)
}

pub(super) async fn set_schema(
    State(api): State<Api>,
    DocumentPath { name, .. }: DocumentPath,
    JsonBody(schema): JsonBody<serde_json::Value>,
) -> Result<Response> {
    let schema = schema.to_string();
    api.center
        .set_schema(&name, Some(schema.as_bytes()))
        .await?;
    Ok(Success::empty().into_response())
}

pub(super) async fn delete_schema(
    State(api): State<Api>,
    DocumentPath { name, .. }: DocumentPath,
) -> Result<Response> {
    api.center.set_schema(&name, None).await?;
    Ok(Success::empty().into_response())
}
