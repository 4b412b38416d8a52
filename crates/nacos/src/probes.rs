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
    routes::{READ_HEALTH, READ_LIVENESS, READ_NAMING_STATUS, READ_READINESS, Serve},
    version::Version,
};

pub(crate) fn router(app: &App) -> Router {
    Router::new()
        .serve(READ_NAMING_STATUS, naming_status)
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

async fn liveness(uri: Uri) -> Response {
    match Version::of(uri.path()) {
        Version::V1 => "OK".into_response(),
        version => version.ok(),
    }
}
