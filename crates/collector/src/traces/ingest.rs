//! [`Ingest`]: takes the requests of agents, as far as there is room.

use std::{sync::Arc, time::Duration};

use axum::body::Body;
use catena_client::cadence;
use catena_data::now_ms;
use catena_exporter::{Instance, Report};
use catena_middleware::{Error, Reason, Result, admit::body::body_error, reasons};
use catena_util::task::spawn_blocking;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{
    batch::{Batch, Chunk},
    figures::{Calls, Observation},
    logs,
    receive::Export,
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

/// The pause that a sender is asked for if there is no room.
const BUSY_PAUSE: Duration = Duration::from_secs(1);

const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(2);

pub(super) type Decode = Box<dyn FnOnce(&[u8], &mut Export) -> Result<()> + Send>;

/// The bytes of a request that are not stored yet, with their room.
#[derive(Default)]
pub(super) struct Pending(Vec<u8>, Option<OwnedSemaphorePermit>);

impl Pending {
    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Takes the first bytes. Without any bytes left, a stream that waits takes no room.
    pub(super) fn split_to(&mut self, length: usize) -> Self {
        let rest = self.0.split_off(length);
        let room = match rest.is_empty() {
            true => self.1.take(),
            false => self.1.as_mut().and_then(|room| room.split(length)),
        };
        Self(std::mem::replace(&mut self.0, rest), room)
    }
}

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
            calls: Mutex::new(Calls::new(history.directory.clone())),
            history,
            room: Arc::new(Semaphore::new(PENDING_BYTES_MAX)),
        })
    }

    /// Reads a whole body, and accepts it.
    pub(super) async fn accept_body(
        self: Arc<Self>,
        mut body: Body,
        decode: Decode,
    ) -> Result<i64> {
        let mut pending = Pending::default();
        while let Some(frame) = body.frame().await {
            let data = frame.map_err(body_error)?.into_data().unwrap_or_default();
            self.append(&mut pending, &data)?;
        }
        self.accept(pending, decode).await
    }

    /// Stores the spans and log records of a request, and returns the number of rejected items.
    pub(super) async fn accept(
        self: Arc<Self>,
        Pending(bytes, room): Pending,
        decode: Decode,
    ) -> Result<i64> {
        let now = now_ms();
        // The room stays taken until the work has ended, even if the sender leaves.
        let read = move || {
            let mut export = Export::default();
            decode(&bytes, &mut export).map(|()| (export, room))
        };
        let (mut export, room) = spawn_blocking(read).await.map_err(Error::internal)??;
        let placed = self.store.place_parts(&mut export.spans).await;
        placed.map_err(|error| self.store.explain(error))?;

        let convert = move || {
            let batch = Batch::new(&export.spans, now);
            (batch, logs::rows(export.logs, now), export.rejected, room)
        };
        let (batch, logs, mut rejected, _room) =
            spawn_blocking(convert).await.map_err(Error::internal)?;
        for chunk in batch.chunks {
            self.add_versions(&chunk, now);
            let added = self.store.add(chunk, now).await;
            added.map_err(|error| self.store.explain(error))?;
        }

        let corrected = self.store.correct_times(batch.traces.clone()).await;
        corrected.map_err(|error| self.store.explain(error))?;
        let ended = self.store.end_streams(&batch.traces).await;
        ended.map_err(|error| self.store.explain(error))?;
        rejected += self
            .store
            .add_logs(logs)
            .await
            .map_err(|error| self.store.explain(error))?;

        // Only now, because the sender repeats a request that has failed.
        let counted = spawn_blocking(move || self.count(batch.observations)).await;
        counted.map_err(Error::internal)?;
        Ok(rejected + batch.rejected)
    }

    /// Adds bytes to a request, if there is room for them.
    pub(super) fn append(&self, Pending(bytes, room): &mut Pending, data: &[u8]) -> Result<()> {
        if bytes.len() + data.len() > REQUEST_BYTES_MAX {
            return Err(Error::of(&reasons::BODY_TOO_LARGE));
        }
        if data.is_empty() {
            return Ok(());
        }

        let weight = data.len()
            + if room.is_none() {
                REQUEST_WEIGHT_MIN
            } else {
                0
            };

        let taken = self.room.clone().try_acquire_many_owned(weight as u32);
        let taken =
            taken.map_err(|_full| Error::of(&COLLECTOR_BUSY).with_retry_after(BUSY_PAUSE))?;
        match room {
            Some(room) => room.merge(taken),
            None => *room = Some(taken),
        }
        bytes.extend_from_slice(data);
        Ok(())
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
            cadence::pause(MAINTENANCE_INTERVAL).await;
            self.count(Vec::new());
            result = self.store.expire(now_ms()).await;
        }
    }
}
