//! openraft's handle on the state machine: implements [`RaftStateMachine`].

use std::{io, sync::Arc};

use futures_util::{Stream, StreamExt};
use openraft::{
    OptionalSend,
    storage::{EntryResponder, RaftStateMachine, Snapshot},
};

use super::{
    EntryApplier, log_id,
    snapshot::{SnapshotBuilder, SnapshotData},
};
use crate::{
    Remedy,
    types::{CommittedLeaderId, LogId, Peer, SnapshotMeta, StoredMembership, TypeConfig},
};

/// Commands that are applied before other tasks get a turn: some milliseconds of work, so that a
/// member that catches up still receives heartbeats.
const COMMANDS_PER_TURN: usize = 1024;

/// Implements openraft's state machine on a shared [`EntryApplier`].
pub(crate) struct StateMachineHandle {
    applier: Arc<EntryApplier>,
}

impl StateMachineHandle {
    pub(crate) fn new(applier: Arc<EntryApplier>) -> Self {
        Self { applier }
    }
}

impl<C: TypeConfig> RaftStateMachine<C> for StateMachineHandle {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.applier.applied_state()
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + OptionalSend,
    {
        let mut applied = 0;
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            self.applier.wait_for_engine().await?;
            applied += 1 + self.applier.apply(&entry)?;
            if let Some(responder) = responder {
                responder.send(());
            }
            if applied >= COMMANDS_PER_TURN {
                applied = 0;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder::new(self.applier.clone())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> io::Result<()> {
        match snapshot {
            SnapshotData::Received(ready) => self.applier.install(ready).await?,
            // Only openraft's conformance tests install a local snapshot.
            SnapshotData::Local(snapshot) => {
                let ready = self.applier.copy_local(snapshot).await?;
                self.applier.install(ready).await?;
            }
        }
        self.applier.pending.skip_entries();

        let reader = &self.applier.reader;
        if let Some(applied) = reader.applied() {
            self.applier
                .single_member
                .other_members_until(applied.index);
            self.applier.observer.installed(applied, reader.revision());
        }

        let applied = reader.applied().map(log_id);
        if applied != meta.last_log_id {
            let what = format!(
                "snapshot up to {:?} contains the state of {applied:?}",
                meta.last_log_id
            );
            return Err(self.applier.fail(what, Remedy::Replace));
        }
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<Snapshot<CommittedLeaderId, u64, Peer, SnapshotData>>> {
        self.applier.current_snapshot()
    }
}
