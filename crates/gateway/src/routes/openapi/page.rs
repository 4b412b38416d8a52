//! The routes that serve the documentation.

use std::sync::{Arc, LazyLock};

use arc_swap::ArcSwap;
use axum::Router;
use bytes::Bytes;
use catena_transcode::AnnotatedRoutes;
use http::header;

use super::document::document;
use crate::{
    LiveFeatures,
    endpoints::{DOCS, DOCS_SCRIPT, Group, OPENAPI},
    page,
};

/// The groups of [`definition`](crate::definition).
const ALWAYS: [Group; 3] = [Group::Users, Group::Process, Group::Documentation];

/// The routes `/openapi.json` and `/docs`. They describe the routes that every gateway has, and the
/// routes of `groups`.
#[inline]
pub fn router(groups: &[Group]) -> Router {
    build(groups, Arc::default())
}

/// Like [`router`], and also describes the routes of [`LiveFeatures::serve_annotated`].
#[inline]
pub fn router_with(groups: &[Group], features: &LiveFeatures) -> Router {
    build(groups, features.routing.annotated.clone())
}

fn build(groups: &[Group], annotated: Arc<ArcSwap<AnnotatedRoutes>>) -> Router {
    router_of([&ALWAYS[..], groups].concat(), annotated)
}

/// Describes exactly these groups of the public port.
pub(crate) fn router_of(groups: Vec<Group>, annotated: Arc<ArcSwap<AnnotatedRoutes>>) -> Router {
    // The routes for logins exist only with authentication.
    let has_authentication = groups.contains(&Group::Login);
    describe(groups, has_authentication, annotated)
}

/// Describes exactly these groups of the admin port.
pub(crate) fn admin_router(groups: Vec<Group>, has_authentication: bool) -> Router {
    describe(groups, has_authentication, Arc::default())
}

fn describe(
    groups: Vec<Group>,
    has_authentication: bool,
    annotated: Arc<ArcSwap<AnnotatedRoutes>>,
) -> Router {
    // The first request creates the document, so it has the routes that were added in the meantime.
    let create = move || {
        let document = document(&groups, has_authentication, &annotated.load());
        Bytes::from(document.to_string())
    };
    let document = Arc::new(LazyLock::new(create));
    let openapi = async move || {
        let json = [(header::CONTENT_TYPE, "application/json")];
        (json, Bytes::clone(&document))
    };

    Router::new()
        .route(OPENAPI.path, OPENAPI.to(openapi))
        .route(
            DOCS.path,
            DOCS.to(async || page::html(include_str!("page.html"))),
        )
        .route(
            DOCS_SCRIPT.path,
            DOCS_SCRIPT.to(async || page::script(include_str!("page.js"))),
        )
}
