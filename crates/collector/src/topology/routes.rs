//! The queries for the topology and for the metrics of processes.

use std::{sync::Arc, time::Duration};

use axum::{
    Json, Router,
    extract::{Query, State},
    routing::get,
};
use catena_data::{millis, now_ms};
use catena_middleware::{Error, Result};
use catena_util::task::spawn_blocking;
use serde::Deserialize;

use super::{Topology, graph::Graph};
use crate::{
    Client, ProcessReport,
    history::{Bucket, History},
};

/// How long an edge without operations stays in the graph, in fine buckets.
const IDLE_KEPT: i64 = 360;

impl Client {
    /// The call graph, with the figures of the last `period`.
    pub async fn topology(&self, period: Duration) -> Result<Topology> {
        self.get(&format!("/v1/topology?period_ms={}", millis(period)))
            .await
    }

    /// The processes that send reports, with their instances and gauges.
    pub async fn processes(&self) -> Result<Vec<ProcessReport>> {
        self.get("/v1/processes").await
    }
}

pub(crate) fn routes(history: &History) -> Router {
    Router::new()
        .route("/v1/topology", get(topology))
        .route("/v1/processes", get(processes))
        .with_state(history.clone())
}

#[derive(Deserialize)]
struct Period {
    period_ms: u64,
}

async fn topology(
    State(history): State<History>,
    Query(period): Query<Period>,
) -> Result<Json<Topology>> {
    let period_ms = period.period_ms.min(history.retention_ms().cast_unsigned());
    let build = move || build(&history, period_ms.cast_signed(), now_ms());
    spawn_blocking(build)
        .await
        .map(Json)
        .map_err(Error::internal)
}

fn build(history: &History, period_ms: i64, now_ms: i64) -> Topology {
    let (sum, processes) = (
        history.sum(now_ms - period_ms, now_ms),
        history.processes(now_ms),
    );
    let earlier = history.since(now_ms - IDLE_KEPT * millis(history.resolution()));
    let mut graph = Graph::default();
    graph.add_bucket(&sum);
    let earlier = earlier.iter().flat_map(|bucket| bucket.series.keys());
    earlier.for_each(|key| graph.add_idle(key));
    let instances = processes.iter().flat_map(|process| &process.instances);
    instances.for_each(|instance| graph.add_instance(instance));

    // While processes report, a time without buckets is not an idle one: its figures are lost.
    let mut seconds = sum.seconds();
    if !processes.is_empty() {
        seconds = covered_seconds(history.since(now_ms - period_ms), now_ms);
    }
    let seconds = seconds.max(history.report_interval().as_secs_f64());
    graph.finish(seconds, &history.directory)
}

fn covered_seconds(mut buckets: Vec<Arc<Bucket>>, now_ms: i64) -> f64 {
    buckets.sort_by_key(|bucket| bucket.start_ms);
    let end_ms = buckets.iter().map(|bucket| bucket.end_ms).max();
    let future_ms = end_ms.map_or(0, |end_ms| (end_ms - now_ms).max(0));
    Bucket::covered_seconds(&buckets) - future_ms as f64 / 1000.0
}

async fn processes(State(history): State<History>) -> Json<Vec<Arc<ProcessReport>>> {
    Json(history.processes(now_ms()))
}
