//! The documentation of the routes.

use catena_app::module::rest::{Content, DocumentedResponse, DocumentedRoute, schema::any};

pub(crate) static OPENAPI: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::new(
        200,
        "an OpenAPI 3.1 document",
        Some(Content::Json(any)),
    )],
    ..DocumentedRoute::new(
        "GET",
        "/openapi.json",
        "the description of the API, for programs",
    )
};

pub(crate) static DOCS: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::new(
        200,
        "the page",
        Some(Content::Text("text/html")),
    )],
    ..DocumentedRoute::new("GET", "/docs", "the description of the API, for people")
};

pub(crate) static DOCS_SCRIPT: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::new(
        200,
        "the script",
        Some(Content::Text("text/javascript")),
    )],
    ..DocumentedRoute::new("GET", "/docs/page.js", "the script of the page `/docs`")
};
