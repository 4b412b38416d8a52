//! The paths that probes and start scripts ask. As in Nacos, they need no token.

use axum::{
    Json, Router,
    extract::State,
    response::{IntoResponse, Response},
};
use catena_app::App;
use catena_middleware::error::{Error, Result, reasons};
use http::{StatusCode, Uri};
use serde_json::{Value, json};

use crate::{
    routes::{READ_HEALTH, READ_LIVENESS, READ_NAMING_STATUS, READ_READINESS, READ_STATE, Serve},
    version::Version,
};

pub(crate) fn router(app: &App) -> Router {
    Router::new()
        .serve(READ_NAMING_STATUS, naming_status)
        .serve(READ_STATE, state)
        .serve(READ_HEALTH, health)
        .serve(READ_READINESS, readiness)
        .serve(READ_LIVENESS, liveness)
        .with_state(app.clone())
}

fn status(app: &App) -> (StatusCode, Json<Value>) {
    match app.registry().is_store_up() {
        true => (StatusCode::OK, Json(json!({"status": "UP"}))),
        false => (
            StatusCode::SERVICE_UNAVAILABLE,
            Json(json!({"status": "DOWN"})),
        ),
    }
}

async fn naming_status(State(app): State<App>, uri: Uri) -> Response {
    let (_, Json(status)) = status(&app);
    Version::of(uri.path()).reply(status)
}

async fn health(State(app): State<App>) -> Response {
    status(&app).into_response()
}

async fn readiness(State(app): State<App>, uri: Uri) -> Result<Response> {
    match app.registry().is_store_up() {
        true => Ok(liveness(uri).await),
        false => Err(Error::of(&reasons::UNAVAILABLE)),
    }
}

pub(crate) async fn liveness(uri: Uri) -> Response {
    match Version::of(uri.path()) {
        Version::V1 => "OK".into_response(),
        version => version.ok(),
    }
}

/// Tools choose their requests by the version, so it is that of the Nacos with which the tests compare.
async fn state(State(app): State<App>, uri: Uri) -> Response {
    Version::of(uri.path()).reply(json!({
        "version": "3.1.0", "standalone_mode": "cluster", "startup_mode": "cluster", "function_mode": null,
        "auth_enabled": app.authenticator().is_some().to_string(),
    }))
}
