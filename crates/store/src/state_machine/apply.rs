//! Execution of commands: one method for each kind.

use std::sync::Arc;

use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;

use super::{Store, meta_bucket};
use crate::{
    AuthChange, Command, Error, LeaseChange, LeaseCheckpoint, MemberChange, Operation, ReadError,
    Request, Response,
    alarm::{self, AlarmChange},
    backend::{Bucket, Change},
    lease, member,
    mvcc::{Compaction, KeyChange, RecordStore, WriteTxn},
    watch::EventBatch,
};

/// Maximum number of compactions whose deletions are still to be done. Compactions are normally
/// minutes apart. If they arrive faster than the deletions are made, the last two are merged.
const PENDING_COMPACTIONS_MAX: usize = 16;

/// Notifications that an entry causes, sent once its changes are visible.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) event_batches: Vec<Arc<EventBatch>>,
    pub(super) lease_changes: Vec<LeaseChange>,
    /// Whether clients of this member wait for the responses.
    pub(super) is_answered: bool,
}

impl Store {
    pub(super) fn execute(
        &mut self,
        Command { identity, request }: &Command,
        records: &RecordStore,
        effects: &mut Effects,
    ) -> Result<Response, ReadError> {
        self.metadata.alarms.check(request)?;
        let operation = Operation::Command(request);
        self.metadata
            .authorize(identity, operation)
            .map_err(Error::Auth)?;

        match request {
            Request::Put(put) => self.write(records, effects, |write_txn| {
                write_txn.check_put(put)?;
                Ok(Response::Put(write_txn.put(put)?))
            }),
            Request::DeleteRange(delete) => self.write(records, effects, |write_txn| {
                Ok(Response::DeleteRange(write_txn.delete_range(delete)?))
            }),
            Request::Txn(txn) => self.write(records, effects, |write_txn| {
                Ok(Response::Txn(write_txn.txn(txn)?))
            }),
            Request::Compact(compact) => Ok(self.compact(compact)?),
            Request::LeaseGrant(grant) => Ok(self.grant(grant, effects)?),
            Request::LeaseRevoke(revoke) => self.revoke(revoke, records, effects),
            Request::LeaseCheckpoint(checkpoints) => {
                Ok(self.checkpoint_leases(checkpoints, effects))
            }
            Request::Alarm(alarm) => Ok(self.alarm(alarm)),
            Request::Member(change) => Ok(self.change_member(change)?),
            Request::ClusterVersion(version) => Ok(self.set_cluster_version(version)),
            Request::Auth(change) => Ok(self.change_auth(change)?),
        }
    }

    /// Runs a command that writes keys, and passes its changes on to the leases, the pending batch
    /// and the watchers.
    fn write(
        &mut self,
        records: &RecordStore,
        effects: &mut Effects,
        run: impl FnOnce(&mut WriteTxn<'_>) -> Result<Response, ReadError>,
    ) -> Result<Response, ReadError> {
        let metadata = &mut self.metadata;
        let mut write_txn = WriteTxn::new(
            &mut metadata.index,
            records,
            &metadata.leases,
            metadata.revision,
            metadata.compacted,
            effects.is_answered,
        );

        let response = run(&mut write_txn)?;
        let changes = write_txn.finish();
        if !changes.is_empty() {
            self.record_changes(changes, effects);
        }
        Ok(response)
    }

    fn record_changes(&mut self, changes: Vec<KeyChange>, effects: &mut Effects) {
        self.metadata.revision += 1;
        for change in &changes {
            self.metadata.leases.attach(&change.key, change.lease);
            self.pending.count_record(change.kv.as_encoded().len());
        }
        effects
            .event_batches
            .push(Arc::new(EventBatch::new(self.metadata.revision, changes)));
    }

    fn compact(&mut self, request: &pb::CompactionRequest) -> Result<Response, Error> {
        let (target, previous) = (request.revision, self.metadata.compacted);
        if target <= previous {
            return Err(Error::Compacted);
        }
        if target > self.metadata.revision {
            return Err(Error::FutureRevision);
        }

        self.metadata.compacted = target;
        self.pending
            .put(Bucket::Meta, meta_bucket::scheduled_compaction(target));

        let pending_count = self.compactions.len();
        match self.compactions.back_mut() {
            Some(last) if pending_count >= PENDING_COMPACTIONS_MAX => last.extend(target),
            _ => {
                let is_hashed = pending_count == 0;
                self.compactions
                    .push_back(Compaction::new(target, previous, is_hashed));
            }
        }
        Ok(Response::Compact(pb::CompactionResponse::default()))
    }

    fn grant(
        &mut self,
        request: &pb::LeaseGrantRequest,
        effects: &mut Effects,
    ) -> Result<Response, Error> {
        let (id, ttl_secs) = (request.id, request.ttl);
        self.metadata.leases.grant(id, ttl_secs)?;
        self.store_lease(id);
        effects
            .lease_changes
            .push(LeaseChange::Granted { id, ttl_secs });
        Ok(Response::LeaseGrant(pb::LeaseGrantResponse {
            id,
            ttl: ttl_secs,
            ..Default::default()
        }))
    }

    /// Deletes the keys of a lease, in key order, and then the lease.
    fn revoke(
        &mut self,
        request: &pb::LeaseRevokeRequest,
        records: &RecordStore,
        effects: &mut Effects,
    ) -> Result<Response, ReadError> {
        let id = request.id;
        let keys = self.metadata.leases.keys(id)?;
        self.write(records, effects, |write_txn| {
            write_txn.delete(keys);
            Ok(Response::Done)
        })?;
        self.metadata.leases.remove(id);
        self.pending.delete(Bucket::Lease, lease::record_key(id));
        effects.lease_changes.push(LeaseChange::Revoked { id });
        Ok(Response::LeaseRevoke(pb::LeaseRevokeResponse::default()))
    }

    /// Stores the remaining times of leases. Leases that no longer exist are skipped.
    fn checkpoint_leases(
        &mut self,
        checkpoints: &[LeaseCheckpoint],
        effects: &mut Effects,
    ) -> Response {
        for &LeaseCheckpoint {
            id,
            remaining_ttl_secs,
        } in checkpoints
        {
            if self.metadata.leases.checkpoint(id, remaining_ttl_secs) {
                self.store_lease(id);
                effects.lease_changes.push(LeaseChange::Checkpointed {
                    id,
                    remaining_ttl_secs,
                });
            }
        }
        Response::Done
    }

    fn store_lease(&mut self, id: i64) {
        if let Some(record) = self.metadata.leases.record(id) {
            self.pending.put(Bucket::Lease, record);
        }
    }

    fn alarm(&mut self, request: &pb::AlarmRequest) -> Response {
        let (response, change) = Arc::make_mut(&mut self.metadata.alarms).apply(request);
        match change {
            Some(AlarmChange::Activated(activated)) => {
                let record = (alarm::record_key(&activated), Bytes::new());
                self.pending.put(Bucket::Alarm, record);
            }
            Some(AlarmChange::Deactivated(deactivated)) => {
                self.pending
                    .delete(Bucket::Alarm, alarm::record_key(&deactivated));
            }
            None => {}
        }
        Response::Alarm(response)
    }

    fn change_member(&mut self, change: &MemberChange) -> Result<Response, Error> {
        let members = Arc::make_mut(&mut self.metadata.members);
        members.change(change)?;
        for (bucket, key, value) in members.records() {
            self.pending.put(bucket, (key, value));
        }

        match change {
            MemberChange::Remove { id } => self
                .pending
                .delete(Bucket::Members, member::record_key(*id)),
            MemberChange::Bootstrap { cluster_id, .. } => {
                self.pending
                    .put(Bucket::Meta, meta_bucket::cluster_id(*cluster_id));
            }
            MemberChange::Add(_)
            | MemberChange::Update { .. }
            | MemberChange::Promote { .. }
            | MemberChange::Publish { .. } => {}
        }
        Ok(Response::Done)
    }

    fn change_auth(&mut self, change: &AuthChange) -> Result<Response, Error> {
        for change in Arc::make_mut(&mut self.metadata.auth).apply(change)? {
            match change {
                Change::Put(bucket, key, value) => self.pending.put(bucket, (key, value)),
                Change::Delete(bucket, key) => self.pending.delete(bucket, key),
            }
        }
        Ok(Response::Done)
    }

    fn set_cluster_version(&mut self, version: &str) -> Response {
        self.metadata.cluster_version = Some(version.into());
        let key = Bytes::from_static(meta_bucket::CLUSTER_VERSION);
        let value = Bytes::copy_from_slice(version.as_bytes());
        self.pending.put(Bucket::Cluster, (key, value));
        Response::Done
    }
}
