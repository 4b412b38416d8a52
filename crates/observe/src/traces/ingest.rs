//! [`Ingest`]: takes the requests of OTLP, as far as there is room.

use std::{sync::Arc, time::Duration};

use axum::body::Body;
use bytes::Bytes;
use catena_data::now_ms;
use catena_exporter::{Instance, Report};
use catena_middleware::{Error, Reason, Result, admit::body::body_error, reasons};
use catena_telemetry::trace::otlp::collector::trace::v1::ExportTraceServiceRequest;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::spawn_blocking,
    time::sleep,
};

use super::{
    batch::{Batch, Chunk},
    figures::{Calls, Observation},
    store::Store,
};
use crate::history::{History, Source};

static COLLECTOR_BUSY: Reason = Reason::new(
    503,
    "COLLECTOR_BUSY",
    "采集器繁忙，请稍后重试",
    "the collector gets more spans than it can write; try again later",
);

/// The largest request, before and after decompression.
pub(super) const REQUEST_BYTES_MAX: usize = 16 << 20;

/// The most bytes in the requests that are being handled. Each request counts with a minimum.
const PENDING_BYTES_MAX: usize = 24 << 20;
const REQUEST_WEIGHT_MIN: usize = 128 << 10;

const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(2);

pub(super) type Decode = fn(Bytes) -> Result<ExportTraceServiceRequest>;

pub(super) struct Ingest {
    store: Arc<Store>,
    history: History,
    calls: Mutex<Calls>,
    room: Arc<Semaphore>,
}

impl Ingest {
    pub(super) fn new(store: Arc<Store>, history: History) -> Arc<Self> {
        Arc::new(Self {
            store,
            history,
            calls: Mutex::default(),
            room: Arc::new(Semaphore::new(PENDING_BYTES_MAX)),
        })
    }

    /// Stores the spans of a request, and returns the number of invalid ones.
    pub(super) async fn accept(self: Arc<Self>, body: Body, decode: Decode) -> Result<i64> {
        let (body, room) = self.read(body).await?;
        let now = now_ms();
        // The room stays taken until the work has ended, even if the sender leaves.
        let convert = move || decode(body).map(|request| (Batch::new(&request, now), room));
        let (batch, _room) = spawn_blocking(convert).await.map_err(Error::internal)??;
        for chunk in batch.chunks {
            self.add_versions(&chunk, now);
            let added = self.store.add(chunk, now).await;
            added.map_err(|error| self.store.explain(error))?;
        }
        // Only now, because the sender repeats a request that has failed.
        let counted = spawn_blocking(move || self.count(batch.observations)).await;
        counted.map_err(Error::internal)?;
        Ok(batch.rejected)
    }

    async fn read(&self, mut body: Body) -> Result<(Bytes, OwnedSemaphorePermit)> {
        let take = |bytes: usize| {
            let room = self.room.clone().try_acquire_many_owned(bytes as u32);
            room.map_err(|_full| Error::of(&COLLECTOR_BUSY))
        };
        let (mut bytes, mut room) = (Vec::new(), take(REQUEST_WEIGHT_MIN)?);
        while let Some(frame) = body.frame().await {
            let data = frame.map_err(body_error)?.into_data().unwrap_or_default();
            if bytes.len() + data.len() > REQUEST_BYTES_MAX {
                return Err(Error::of(&reasons::BODY_TOO_LARGE));
            }
            room.merge(take(data.len())?);
            bytes.extend_from_slice(&data);
        }
        Ok((bytes.into(), room))
    }

    fn add_versions(&self, chunk: &Chunk, now_ms: i64) {
        let others = chunk.resources.iter().filter(|it| !it.is_own);
        let instances = Vec::from_iter(others.map(|it| Instance {
            service: it.service.clone(),
            id: it.instance.clone(),
            version: it.version.clone(),
            ..Instance::default()
        }));
        self.history.add_versions(&instances, Source::Spans, now_ms);
    }

    fn count(&self, observations: Vec<Observation>) {
        let now = now_ms();
        let series = self.calls.lock().count(observations, now);
        if !series.is_empty() {
            let report = Report {
                series,
                ..Report::default()
            };
            self.history.add(report, now);
        }
    }

    /// Deletes old traces, and counts the calls without a callee. Never returns.
    pub(super) async fn maintain(self: Arc<Self>) {
        let (mut result, mut is_failing) = (self.store.shrink().await, false);
        loop {
            let had_failed = std::mem::replace(&mut is_failing, result.is_err());
            if let (Err(error), false) = (result, had_failed) {
                let error = self.store.explain(error);
                tracing::warn!(cause = error.message(), "cannot delete old traces");
            }
            sleep(MAINTENANCE_INTERVAL).await;
            self.count(Vec::new());
            result = self.store.expire(now_ms()).await;
        }
    }
}
