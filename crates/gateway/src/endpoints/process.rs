//! Health and metrics. The middleware serves those of the process.

use catena_app::module::rest::{
    Content, DocumentedResponse, DocumentedRoute,
    schema::{list_of, map_of, object, text},
};
use serde_json::{Value, json};

/// Paths that always belong to the gateway. Configured routes do not apply to them.
pub(crate) const RESERVED_PATHS: [&str; 2] = ["/healthz", "/readyz"];

pub(crate) static HEALTHZ: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::new(
        200,
        "the process is alive",
        Some(Content::Json(health)),
    )],
    ..DocumentedRoute::new("GET", "/healthz", "whether the process is alive")
};

pub(crate) static READYZ: DocumentedRoute = DocumentedRoute {
    responses: &[
        DocumentedResponse::new(200, "all checks pass", Some(Content::Json(health))),
        DocumentedResponse::new(503, "a check fails", Some(Content::Json(health))),
    ],
    ..DocumentedRoute::new(
        "GET",
        "/readyz",
        "whether the process is ready, with all checks",
    )
};

pub(crate) static METRICS: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::new(
        200,
        "the metrics in Prometheus' text format",
        Some(Content::Text("text/plain")),
    )],
    ..DocumentedRoute::new("GET", "/metrics", "metrics for Prometheus")
};

pub(crate) static PROMETHEUS_TARGETS: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::new(
        200,
        "one target group for each instance",
        Some(Content::Json(target_groups)),
    )],
    ..DocumentedRoute::new(
        "GET",
        "/v1/prometheus/targets",
        "the instances of all services, for Prometheus' HTTP service discovery",
    )
};

fn target_groups() -> Value {
    list_of(object(
        json!({"targets": list_of(text()), "labels": map_of(text())}),
    ))
}

fn health() -> Value {
    object(json!({"status": text(), "checks": map_of(text())}))
}

pub(crate) static PING: DocumentedRoute = DocumentedRoute {
    responses: &[DocumentedResponse::data("the gateway responds", pong)],
    ..DocumentedRoute::new(
        "GET",
        "/ping",
        "respond with `pong`, without calling a service",
    )
};

fn pong() -> Value {
    object(json!({"message": {"const": "pong"}}))
}
