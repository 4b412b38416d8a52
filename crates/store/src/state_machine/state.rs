//! One immutable state of the store.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    AuthError, AuthState, Identity, Members, Operation, Position,
    alarm::Alarms,
    auth,
    lease::Leases,
    mvcc::{KeyIndex, ReadMeter, ReadView, RecordStore},
};

/// The state except the records of keys. A clone is cheap and does not see later changes.
#[derive(Clone)]
pub(crate) struct Metadata {
    pub(crate) index: KeyIndex,
    pub(crate) revision: i64,
    /// The compacted revision; -1 if there was no compaction.
    pub(crate) compacted: i64,
    pub(crate) applied: Option<Position>,
    /// Raft's encoding of the membership, and the position of the entry that set it.
    pub(crate) membership: Option<(Option<Position>, Bytes)>,
    pub(crate) leases: Leases,
    pub(crate) members: Arc<Members>,
    pub(crate) alarms: Arc<Alarms>,
    pub(crate) cluster_version: Option<Arc<str>>,
    pub(crate) auth: Arc<AuthState>,
}

impl Metadata {
    /// Checks whether `identity` may do `operation` in this state.
    pub(crate) fn authorize(
        &self,
        identity: &Identity,
        operation: Operation<'_>,
    ) -> Result<(), AuthError> {
        auth::authorize(&self.auth, &self.leases, identity, operation)
    }
}

/// The state of the store at one point in time.
pub(crate) struct State {
    pub(crate) metadata: Metadata,
    pub(crate) records: RecordStore,
}

impl State {
    pub(crate) fn view(&self) -> ReadView<'_> {
        ReadView {
            index: &self.metadata.index,
            records: &self.records,
            leases: &self.metadata.leases,
            leases_revision: self.metadata.revision,
            revision: self.metadata.revision,
            compacted: self.metadata.compacted,
            cache: Some(&self.records.engine.intervals),
            meter: None,
        }
    }

    pub(crate) fn metered_view<'a>(&'a self, meter: &'a ReadMeter) -> ReadView<'a> {
        ReadView {
            meter: Some(meter),
            ..self.view()
        }
    }
}
