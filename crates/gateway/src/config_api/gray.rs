//! Gray rules: documents for some instances.

use axum::{
    extract::State,
    response::{IntoResponse, Response},
};
use catena_config::{Format, GrayMatch, GrayRule};
use catena_middleware::Success;
use catena_nacos::error::Result;
use http::HeaderMap;
use serde::Deserialize;

use super::{
    condition::Conditions,
    document::{Published, published, warnings},
    extract::{DocumentPath, JsonBody, Publisher},
    router::Api,
};

/// A [`GrayRule`] with its name. Unlike that type, it refuses unknown fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NamedRule {
    rule: String,
    #[serde(default)]
    priority: i32,
    #[serde(rename = "match")]
    matches: GrayMatch,
    #[serde(default)]
    format: Option<Format>,
    content: String,
}

pub(super) async fn list(
    State(api): State<Api>,
    DocumentPath { name, .. }: DocumentPath,
) -> Result<Response> {
    let rules = api.center.gray_rules(&name).await?;
    Ok(Success::new(rules).into_response())
}

pub(super) async fn set(
    State(api): State<Api>,
    DocumentPath { name, .. }: DocumentPath,
    JsonBody(body): JsonBody<NamedRule>,
) -> Result<Response> {
    let gray = GrayRule {
        priority: body.priority,
        matches: body.matches,
        format: body.format,
        content: body.content,
    };
    let written = api.center.set_gray_rule(&name, &body.rule, &gray).await;
    let change = gray.into();
    written.map_err(|error| super::document::with_line(error.into(), &name, &change))?;
    let warnings = warnings(&api, &name, Some(&change)).await;
    Ok(Success::new(Published {
        meta: None,
        warnings,
    })
    .into_response())
}

pub(super) async fn remove(
    State(api): State<Api>,
    DocumentPath { name, segment }: DocumentPath,
) -> Result<Response> {
    api.center.remove_gray_rule(&name, &segment).await?;
    Ok(Success::empty().into_response())
}

/// The body of a promotion.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Promotion {
    #[serde(default)]
    author: String,
}

pub(super) async fn promote(
    State(api): State<Api>,
    Publisher(publisher): Publisher,
    DocumentPath { name, segment }: DocumentPath,
    headers: HeaderMap,
    JsonBody(Promotion { author }): JsonBody<Promotion>,
) -> Result<Response> {
    let conditions = Conditions::parse(&headers)?;
    let promote = |expected| publisher.promote(&name, &segment, &author, expected);
    let meta = conditions.write(&api.center, &name, promote).await?;
    Ok(published(&api, &name, meta).await)
}
