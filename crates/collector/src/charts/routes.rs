//! The query for a chart.

use axum::{Json, Router, extract::State, routing::post};
use catena_data::now_ms;
use catena_middleware::{Error, Result};
use catena_util::task::spawn_blocking;

use super::{Chart, Selection, build::build};
use crate::{Client, history::History};

impl Client {
    /// The figures of a service over time. An unknown service, route or version has no operations.
    pub async fn chart(&self, selection: &Selection) -> Result<Chart> {
        let charts =
            self.ask_all(|client| async move { client.post("/v1/chart", selection).await });
        Ok(charts
            .await?
            .into_iter()
            .reduce(Chart::with)
            .unwrap_or_default())
    }
}

pub(crate) fn routes(history: &History) -> Router {
    let router = Router::new().route("/v1/chart", post(chart));
    router.with_state(history.clone())
}

async fn chart(
    State(history): State<History>,
    Json(selection): Json<Selection>,
) -> Result<Json<Chart>> {
    let built = spawn_blocking(move || build(&history, &selection, now_ms()));
    built.await.map(Json).map_err(Error::internal)
}
