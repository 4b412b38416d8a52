//! Flushes applied changes to the storage engine.

use std::sync::{Arc, atomic::Ordering};

use bytes::Bytes;

use super::SharedState;
use crate::{
    Fatal,
    backend::{Backend, Bucket, Change},
    mvcc::Layer,
};

/// The changes that one [`freeze`](crate::Store::freeze) has closed. They are written as one atomic
/// batch, together with the applied position.
pub struct FrozenBatch {
    pub(crate) layer: Arc<Layer>,
    /// Changes outside the layer. They are written after the records of the layer.
    pub(crate) changes: Vec<Change>,
    pub(crate) bytes: usize,
    /// Revision of the compaction whose last deletions are in this batch.
    pub(crate) finished_compaction: Option<i64>,
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) install_epoch: u64,
}

/// Writes frozen batches to the storage engine, in the order in which they were frozen.
#[derive(Clone)]
pub struct Flusher {
    pub(crate) shared: Arc<SharedState>,
}

impl Flusher {
    /// Writes a batch and removes it from memory. Blocks until the batch is durable. The caller
    /// must have made the log durable before. A batch that was frozen before an
    /// [`install`](crate::Store::install) is ignored.
    pub fn flush(&self, frozen: FrozenBatch) -> Result<(), Fatal> {
        let _flushing = self.shared.flush_lock.lock();
        let (records, install_epoch) = self.shared.records();
        if install_epoch != frozen.install_epoch {
            return Ok(());
        }
        if !Arc::ptr_eq(&records.layers[0], &frozen.layer) {
            let error = "batches must be flushed in the order in which they were frozen";
            return Err(Fatal::Engine(error.into()));
        }

        drop(records);
        frozen.backend.write(&frozen.to_changes())?;
        let engine = self.shared.records().0.engine.reopened()?;
        self.shared
            .replace_engine_view(engine, install_epoch, Some(&frozen.layer));
        self.shared.hub().drop_flushed_events();

        if self.shared.is_current(install_epoch) {
            let sizes = &self.shared.frozen_bytes;
            sizes.fetch_sub(frozen.bytes, Ordering::Relaxed);
            if let Some(finished_compaction) = frozen.finished_compaction {
                self.shared.compacted.send_replace(finished_compaction);
            }
        }
        Ok(())
    }
}

impl FrozenBatch {
    /// Size of the batch in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    fn to_changes(&self) -> Vec<Change> {
        let records = self.layer.iter().map(|record| {
            let key: Bytes = record.revision.key(record.tombstone).to_bytes();
            Change::Put(Bucket::Key, key, record.kv.as_encoded().clone())
        });
        records.chain(self.changes.iter().cloned()).collect()
    }
}

impl std::fmt::Debug for FrozenBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FrozenBatch")
            .field("bytes", &self.bytes)
            .finish_non_exhaustive()
    }
}
