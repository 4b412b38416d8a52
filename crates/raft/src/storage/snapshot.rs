//! Snapshots: a flush of the engine, copied only for a follower.

use std::{io, sync::Arc};

use catena_store::{
    RestoredState, Snapshot as StoreSnapshot, SnapshotLoader,
    backend::{Dump, StagedEngine},
};
use openraft::storage::{RaftSnapshotBuilder, Snapshot};

use super::{EntryApplier, log_id, stored_membership};
use crate::{
    runtime::blocking,
    types::{CommittedLeaderId, Peer, SnapshotMeta, TypeConfig},
};

/// The data of a snapshot.
pub(crate) enum SnapshotData {
    /// An immutable view of the local state, to be sent.
    Local(Arc<StoreSnapshot>),
    /// A received snapshot in an engine of its own, durable and verified.
    Received(Box<PreparedSnapshot>),
}

/// A received snapshot after all slow work. To install it, only the engine is swapped.
pub(crate) struct PreparedSnapshot {
    pub(super) staged: StagedEngine,
    pub(super) state: RestoredState,
}

type RaftSnapshot = Snapshot<CommittedLeaderId, u64, Peer, SnapshotData>;

impl EntryApplier {
    /// An immutable view of the applied state; `None` if nothing is applied.
    pub(super) fn current_snapshot(&self) -> io::Result<Option<RaftSnapshot>> {
        let view = self.reader.snapshot();
        let Some(last) = view.position() else {
            return Ok(None);
        };
        let meta = SnapshotMeta {
            last_log_id: Some(log_id(last)),
            last_membership: stored_membership(view.membership())?,
        };
        Ok(Some(Snapshot {
            meta,
            snapshot: SnapshotData::Local(Arc::new(view)),
        }))
    }

    /// Copies a view into a new engine.
    pub(super) async fn copy_local(
        &self,
        view: Arc<StoreSnapshot>,
    ) -> io::Result<Box<PreparedSnapshot>> {
        let staged = self.stage().await?;
        let backend = staged.backend().clone();
        let loader = blocking(&self.runtime, "copy snapshot", move || {
            let mut dump = Dump::new(view, bytes::Bytes::new());
            let mut loader = SnapshotLoader::new(backend);
            while let Some(frame) = dump.next_frame().map_err(io::Error::other)? {
                loader.push(&frame).map_err(io::Error::other)?;
            }
            io::Result::Ok(loader)
        })
        .await?;
        self.prepare(staged, loader).await
    }

    /// Completes the in-memory state of a staged engine that `loader` has filled.
    pub(crate) async fn prepare(
        &self,
        staged: StagedEngine,
        loader: SnapshotLoader,
    ) -> io::Result<Box<PreparedSnapshot>> {
        let restored = blocking(&self.runtime, "prepare snapshot", move || loader.finish());
        let state = restored.await.map_err(io::Error::other)?;
        Ok(Box::new(PreparedSnapshot { staged, state }))
    }

    /// Creates an empty engine beside the current one, for a snapshot that is received.
    pub(crate) async fn stage(&self) -> io::Result<StagedEngine> {
        let (engine, disk, dir) = (
            self.engine,
            self.runtime.disk.clone(),
            self.snap_dir.clone(),
        );
        blocking(&self.runtime, "stage snapshot", move || {
            StagedEngine::begin(engine, &disk, &dir).map_err(io::Error::other)
        })
        .await
    }
}

/// Takes snapshots for openraft.
pub(crate) struct SnapshotBuilder {
    applier: Arc<EntryApplier>,
}

impl SnapshotBuilder {
    pub(super) fn new(applier: Arc<EntryApplier>) -> Self {
        Self { applier }
    }
}

impl<C: TypeConfig> RaftSnapshotBuilder<C> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    /// Flushes the applied state to the engine and returns its position. openraft may purge the log
    /// up to that position at once.
    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let durable = self.applier.flush().await?;
        Ok(Snapshot {
            meta: SnapshotMeta {
                last_log_id: durable.last,
                last_membership: durable.membership,
            },
            snapshot: SnapshotData::Local(Arc::new(self.applier.reader.snapshot())),
        })
    }
}
