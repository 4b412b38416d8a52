//! Routes of the HTTP endpoints. Any other path is answered with 404.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::{RawQuery, State},
    http::{HeaderValue, Method, StatusCode, header},
    middleware,
    response::{IntoResponse, Response},
    routing::any,
};
use catena_telemetry::metrics::CONTENT_TYPE;
use rustix::process::{Resource, getrlimit};
use serde::Serialize;

use super::{
    access, gateway, health,
    probes::{self, LIVEZ, READYZ},
};
use crate::{
    server::{CLUSTER_VERSION, ETCD_VERSION, Server},
    v3rpc::Services,
};

/// The endpoints of a client URL.
pub(crate) fn client_routes(server: &Arc<Server>, services: &Services) -> Router {
    metrics_routes(server)
        .merge(
            Router::new()
                .route("/version", any(version))
                .route("/debug/vars", any(variables))
                .with_state(server.clone()),
        )
        .merge(gateway::routes(server, services))
        .fallback(async || not_found())
        .layer(middleware::from_fn_with_state(
            Arc::new(server.options.http.clone()),
            access::control,
        ))
}

/// The endpoints of a metrics URL. A client URL has them too.
pub(crate) fn metrics_routes(server: &Arc<Server>) -> Router {
    Router::new()
        .route("/metrics", any(render_metrics))
        .route("/health", any(health::answer))
        .merge(probes::routes(&LIVEZ))
        .merge(probes::routes(&READYZ))
        .with_state(server.clone())
}

async fn render_metrics(State(server): State<Arc<Server>>) -> Response {
    match server.render_metrics() {
        Ok(text) => ([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response(),
        Err(error) => {
            tracing::warn!(%error, "failed to render metrics");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

#[derive(Serialize)]
struct Versions {
    etcdserver: &'static str,
    etcdcluster: String,
    storage: &'static str,
}

async fn version(method: Method, State(server): State<Arc<Server>>) -> Response {
    if method != Method::GET {
        return method_not_allowed();
    }
    let cluster = server.reader.cluster_version();
    Json(Versions {
        etcdserver: ETCD_VERSION,
        etcdcluster: cluster.unwrap_or_else(|| "not_decided".to_owned()),
        storage: CLUSTER_VERSION,
    })
    .into_response()
}

/// The variable of etcd's `/debug/vars` that does not describe Go's runtime. The command line is left
/// out, since it may contain passwords.
async fn variables() -> Response {
    let limit = getrlimit(Resource::Nofile).current;
    Json(serde_json::json!({ "file_descriptor_limit": limit })).into_response()
}

/// The response of Go's `http.Error` to a method other than GET.
pub(super) fn method_not_allowed() -> Response {
    let mut response = plain_text(
        StatusCode::METHOD_NOT_ALLOWED,
        "Method Not Allowed\n".to_owned(),
    );
    let headers = response.headers_mut();
    headers.insert(header::ALLOW, HeaderValue::from_static("GET"));
    response
}

/// The response of Go's `http.NotFound`.
pub(super) fn not_found() -> Response {
    plain_text(StatusCode::NOT_FOUND, "404 page not found\n".to_owned())
}

/// A plain text response with the headers that Go's `http.Error` sets.
pub(super) fn plain_text(status: StatusCode, text: String) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "text/plain; charset=utf-8"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, text).into_response()
}

/// All non-empty values of a query parameter, which may occur several times.
pub(super) fn query_values<'a>(query: &'a RawQuery, name: &str) -> Vec<&'a str> {
    let RawQuery(query) = query;
    query
        .iter()
        .flat_map(|query| query.split('&'))
        .filter_map(|pair| pair.split_once('='))
        .filter(|(key, value)| *key == name && !value.is_empty())
        .map(|(_, value)| value)
        .collect()
}

/// Whether a query parameter is present, with or without a value.
pub(super) fn has_query_key(query: &RawQuery, name: &str) -> bool {
    let RawQuery(query) = query;
    query
        .iter()
        .flat_map(|query| query.split('&'))
        .any(|pair| pair.split('=').next() == Some(name))
}
