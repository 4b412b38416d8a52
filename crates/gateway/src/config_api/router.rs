//! The routes.

use axum::{
    Router,
    middleware::{from_fn, from_fn_with_state},
};
use catena_config::ConfigCenter;
use catena_middleware::fixed_route::with_timeout;
use tokio_util::sync::CancellationToken;

use super::{document, events, gray, history, other_name};
use crate::endpoints::{
    COMPARE_VERSIONS, DELETE_DOCUMENT, DELETE_GRAY_RULE, DELETE_SCHEMA, FOLLOW_DOCUMENTS,
    LIST_DOCUMENTS, LIST_GRAY_RULES, LIST_LISTENERS, LIST_VERSIONS, PROMOTE_GRAY_RULE,
    PUBLISH_DOCUMENT, READ_DOCUMENT, READ_VERSION, ROLL_BACK, SET_GRAY_RULE, SET_SCHEMA,
};

/// The common prefix of the routes. The middleware must not apply a timeout to them,
/// because some wait or stream. The other routes have a timeout of their own.
pub const PREFIX: &str = "/v1/config/";

/// The state of the handlers.
#[derive(Clone)]
pub(super) struct Api {
    pub(super) center: ConfigCenter,
    pub(super) closing: CancellationToken,
}

/// The routes. Requests that wait or stream end when `closing` is cancelled.
#[inline]
pub fn router(center: ConfigCenter, closing: CancellationToken) -> Router {
    let api = Api { center, closing };
    let waiting = Router::new().route(READ_DOCUMENT.path, READ_DOCUMENT.to(document::get));

    // Their timeout ends when the response begins, so it does not limit the event stream.
    let immediate = Router::new()
        .route(PUBLISH_DOCUMENT.path, PUBLISH_DOCUMENT.to(document::put))
        .route(DELETE_DOCUMENT.path, DELETE_DOCUMENT.to(document::delete))
        .route(LIST_DOCUMENTS.path, LIST_DOCUMENTS.to(document::list))
        .route(FOLLOW_DOCUMENTS.path, FOLLOW_DOCUMENTS.to(events::follow))
        .route(LIST_LISTENERS.path, LIST_LISTENERS.to(document::listeners))
        .route(LIST_VERSIONS.path, LIST_VERSIONS.to(history::history))
        .route(READ_VERSION.path, READ_VERSION.to(history::get))
        .route(COMPARE_VERSIONS.path, COMPARE_VERSIONS.to(history::diff))
        .route(ROLL_BACK.path, ROLL_BACK.to(history::rollback))
        .route(SET_SCHEMA.path, SET_SCHEMA.to(history::set_schema))
        .route(DELETE_SCHEMA.path, DELETE_SCHEMA.to(history::delete_schema))
        .route(LIST_GRAY_RULES.path, LIST_GRAY_RULES.to(gray::list))
        .route(SET_GRAY_RULE.path, SET_GRAY_RULE.to(gray::set))
        .route(DELETE_GRAY_RULE.path, DELETE_GRAY_RULE.to(gray::remove))
        .route(PROMOTE_GRAY_RULE.path, PROMOTE_GRAY_RULE.to(gray::promote))
        .route_layer(from_fn(with_timeout));

    let redirect = from_fn_with_state(api.clone(), other_name::redirect);
    waiting
        .merge(immediate)
        .route_layer(redirect)
        .with_state(api)
}
