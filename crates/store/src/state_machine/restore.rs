//! Rebuilds the state in memory from the records in the storage engine.

use std::sync::Arc;

use super::{
    meta_bucket::{self, MetaBucket},
    restore_index::RestoredIndex,
    state::Metadata,
};
use crate::{
    AuthState, Fatal, Members,
    alarm::Alarms,
    backend::{Bucket, View, Visit},
    lease::Leases,
    mvcc::Compaction,
};

/// The state in memory, as rebuilt from an engine.
pub(crate) struct InMemoryState {
    pub(crate) metadata: Metadata,
    /// The compaction that has not deleted all its records yet.
    pub(crate) unfinished_compaction: Option<Compaction>,
    /// Revision of the last finished compaction; -1 if there is none.
    pub(crate) finished_compaction: i64,
}

/// Rebuilds the state from the index of the keys and from the other buckets.
pub(crate) fn restore_from(view: &dyn View, index: RestoredIndex) -> Result<InMemoryState, Fatal> {
    let meta = MetaBucket::read(view)?;
    let RestoredIndex {
        index,
        last_revision,
        attachments,
    } = index;
    let mut leases = Leases::default();
    for_each_pair(view, Bucket::Lease, |_, value| leases.restore_record(value))?;

    // Revoking a lease deletes its keys, so every attached lease should exist. An imported file may
    // violate this. Then the keys are treated as not attached.
    for (key, id) in attachments {
        if leases.contains(id) {
            leases.attach(&key, id);
        }
    }

    let mut members = Members {
        cluster_id: meta.cluster_id,
        ..Members::default()
    };
    for_each_pair(view, Bucket::Members, |key, value| {
        members.restore(key, value)
    })?;
    for_each_pair(view, Bucket::MembersRemoved, |key, _| {
        members.restore_removed(key)
    })?;

    let mut alarms = Alarms::default();
    for_each_pair(view, Bucket::Alarm, |key, _| alarms.restore(key))?;

    let cluster_version = view.get(Bucket::Cluster, meta_bucket::CLUSTER_VERSION)?;
    let is_unfinished = meta.scheduled_compaction > meta.finished_compaction;
    Ok(InMemoryState {
        metadata: Metadata {
            index,
            revision: last_revision
                .max(meta.scheduled_compaction)
                .max(meta.finished_compaction)
                .max(1),
            compacted: meta.scheduled_compaction.max(meta.finished_compaction),
            applied: meta.applied,
            membership: meta.membership,
            leases,
            members: Arc::new(members),
            alarms: Arc::new(alarms),
            cluster_version: cluster_version
                .map(|version| String::from_utf8_lossy(&version).into()),
            auth: Arc::new(restore_auth(view)?),
        },
        unfinished_compaction: is_unfinished
            .then(|| Compaction::new(meta.scheduled_compaction, meta.finished_compaction, false)),
        finished_compaction: meta.finished_compaction,
    })
}

fn restore_auth(view: &dyn View) -> Result<AuthState, Fatal> {
    let mut auth = AuthState::default();
    for_each_pair(view, Bucket::Auth, |key, value| auth.restore(key, value))?;
    for_each_pair(view, Bucket::AuthRoles, |key, value| {
        auth.restore_role(key, value)
    })?;
    for_each_pair(view, Bucket::AuthUsers, |key, value| {
        auth.restore_user(key, value)
    })?;
    Ok(auth)
}

/// Calls `read` for all pairs of a bucket until it fails.
fn for_each_pair(
    view: &dyn View,
    bucket: Bucket,
    mut read: impl FnMut(&[u8], &[u8]) -> Result<(), Fatal>,
) -> Result<(), Fatal> {
    let mut failure = None;
    view.scan(
        bucket,
        b"",
        None,
        &mut |key, value| match read(key, value) {
            Ok(()) => Visit::Continue,
            Err(error) => {
                failure = Some(error);
                Visit::Stop
            }
        },
    )?;
    failure.map_or(Ok(()), Err)
}
