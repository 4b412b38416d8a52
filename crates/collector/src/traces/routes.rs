//! The routes for the queries.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::{Path, State},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use catena_data::now_ms;
use catena_middleware::{Error, Result};
use catena_util::task::spawn_blocking;

use super::{Search, SpanDetails, TraceSummary, ids, store::Store};

type Shared = State<Arc<Store>>;

pub(super) fn routes(store: Arc<Store>) -> Router {
    Router::new()
        .route("/v1/trace-search", post(search))
        // Clients of 0.7.0 send some searches here.
        .route("/v1/trace-pages", post(search))
        .route("/v1/trace-services", get(services))
        .route("/v1/traces/{trace}", get(trace))
        .route("/v1/traces/{trace}/spans/{span}", get(span))
        .with_state(store)
}

async fn search(
    State(store): Shared,
    Json(search): Json<Search>,
) -> Result<Json<Vec<TraceSummary>>> {
    let found = store.search(&search, now_ms()).await;
    found.map(Json).map_err(|error| store.explain(error))
}

async fn services(State(store): Shared) -> Result<Json<Vec<String>>> {
    let found = store.services().await;
    found.map(Json).map_err(|error| store.explain(error))
}

async fn trace(State(store): Shared, Path(id): Path<String>) -> Result<Response> {
    let found = store.trace(ids::trace(&id)?).await;
    let trace = found.map_err(|error| store.explain(error))?;
    let response = spawn_blocking(|| Json(trace).into_response()).await;
    response.map_err(Error::internal)
}

async fn span(
    State(store): Shared,
    Path((trace, span)): Path<(String, String)>,
) -> Result<Json<SpanDetails>> {
    let found = store.span(ids::trace(&trace)?, ids::span(&span)?).await;
    found.map(Json).map_err(|error| store.explain(error))
}
