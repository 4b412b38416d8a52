//! The routes that serve the documentation.

use std::sync::{Arc, LazyLock};

use arc_swap::ArcSwap;
use axum::Router;
use bytes::Bytes;
use catena_app::module::rest::page;
use catena_transcode::AnnotatedRoutes;
use http::header;

use super::document::document;
use crate::{
    LiveFeatures,
    endpoints::{DOCS, DOCS_SCRIPT, Endpoint, Group, OPENAPI, ServiceRoutes},
};

/// The routes `/openapi.json` and `/docs` of the public port. They describe the gateway's own routes, those
/// of `services`, and those of [`LiveFeatures::serve_annotated`].
#[inline]
pub fn router(
    services: &ServiceRoutes,
    features: &LiveFeatures,
    has_authentication: bool,
) -> Router {
    let mut endpoints = services.with_own_endpoints();
    endpoints.retain(|endpoint| has_authentication || endpoint.group != Group::Login);
    describe(
        endpoints,
        has_authentication,
        features.routing.annotated.clone(),
    )
}

/// Describes these routes of the admin port.
pub(crate) fn admin_router(endpoints: Vec<Endpoint>, has_authentication: bool) -> Router {
    describe(endpoints, has_authentication, Arc::default())
}

fn describe(
    endpoints: Vec<Endpoint>,
    has_authentication: bool,
    annotated: Arc<ArcSwap<AnnotatedRoutes>>,
) -> Router {
    // The first request creates the document, so it has the routes that were added in the meantime.
    let create = move || {
        let document = document(&endpoints, has_authentication, &annotated.load());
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
