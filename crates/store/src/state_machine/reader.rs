//! The handle for reading the published state.

use std::sync::{Arc, atomic::Ordering};

use catena_api::etcd::etcdserverpb as pb;

use super::{SharedState, Snapshot};
use crate::{
    AuthError, AuthState, AuthVersion, Fatal, Identity, LeaseFeed, LeaseKeys, LeaseView, Member,
    Members, Operation, Position, ReadError, ReadMeter, WatchMemoryUsage, WatchStream,
    backend::{Bucket, Sizes, View, Visit},
    mvcc::{self, RangeCursor},
};

/// A shared handle for reading. Each method reads the newest published state, and none blocks the
/// writer.
#[derive(Clone)]
pub struct Reader {
    pub(crate) shared: Arc<SharedState>,
    pub(crate) watch_queue_bytes: usize,
}

/// A hash of the history of the store, as returned by etcd's `HashKV`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvHash {
    /// The CRC-32C.
    pub hash: u32,
    /// The compacted revision that the computation started from; -1 if there was no compaction.
    pub compact_revision: i64,
    /// Revision up to which the history was hashed.
    pub hash_revision: i64,
    /// Current revision at the time of the request.
    pub revision: i64,
}

impl Reader {
    /// The current revision; 1 in a fresh store.
    pub fn revision(&self) -> i64 {
        self.shared.load().metadata.revision
    }

    /// The compacted revision; -1 if there was no compaction.
    pub fn compacted(&self) -> i64 {
        self.shared.load().metadata.compacted
    }

    /// Number of keys at the current revision.
    pub fn key_count(&self) -> usize {
        self.shared.load().metadata.index.live_count()
    }

    /// Position of the last applied entry.
    pub fn applied(&self) -> Option<Position> {
        self.shared.position()
    }

    /// Waits until the entry at `index` is applied. Cancel-safe.
    pub async fn wait_applied(&self, index: u64) {
        let mut applied = self.shared.applied.subscribe();
        let reached = |applied: &Option<u64>| applied.is_some_and(|applied| applied >= index);
        // The sender lives as long as this handle.
        applied.wait_for(reached).await.ok();
    }

    /// The cluster id, once the cluster is bootstrapped.
    pub fn cluster_id(&self) -> Option<u64> {
        self.shared.load().metadata.members.cluster_id
    }

    /// The recorded members.
    pub fn members(&self) -> Arc<Members> {
        self.shared.load().metadata.members.clone()
    }

    /// The member with this id.
    pub fn member(&self, id: u64) -> Option<Member> {
        self.shared
            .load()
            .metadata
            .members
            .present
            .get(&id)
            .cloned()
    }

    /// Whether a member with this id was removed.
    pub fn is_removed(&self, id: u64) -> bool {
        self.shared.load().metadata.members.removed.contains(&id)
    }

    /// The cluster version, such as `3.7.0`.
    pub fn cluster_version(&self) -> Option<String> {
        let state = self.shared.load();
        state.metadata.cluster_version.as_deref().map(str::to_owned)
    }

    /// The active alarms, ordered by member and type.
    pub fn alarms(&self) -> Vec<pb::AlarmMember> {
        let state = self.shared.load();
        state.metadata.alarms.list(pb::AlarmType::None as i32)
    }

    /// The users, roles and tokens.
    pub fn auth(&self) -> Arc<AuthState> {
        self.shared.with_metadata(|metadata| metadata.auth.clone())
    }

    /// [`AuthState::is_enabled`], without cloning the state.
    pub fn is_auth_enabled(&self) -> bool {
        self.shared
            .with_metadata(|metadata| metadata.auth.is_enabled())
    }

    /// [`AuthState::is_used`], without cloning the state.
    pub fn is_auth_used(&self) -> bool {
        self.shared
            .with_metadata(|metadata| metadata.auth.is_used())
    }

    /// The version of the permissions.
    pub fn auth_version(&self) -> AuthVersion {
        self.shared
            .with_metadata(|metadata| metadata.auth.version())
    }

    /// Completes when the permissions have a version above `known`.
    pub fn auth_changed(&self, known: AuthVersion) -> impl Future<Output = ()> + Send + use<> {
        let shared = self.shared.clone();
        async move {
            let mut version = shared.auth_version.subscribe();
            // The sender lives as long as `shared`.
            version.wait_for(|version| *version > known).await.ok();
        }
    }

    /// Checks whether `identity` may do `operation`. A reader must check again after it has read,
    /// because it may have read data that was written after the permission was revoked.
    pub fn authorize(
        &self,
        identity: &Identity,
        operation: Operation<'_>,
    ) -> Result<(), AuthError> {
        self.shared
            .with_metadata(|metadata| metadata.authorize(identity, operation))
    }

    /// Executes a range request. Returns the response without header, and the revision that was
    /// current at the time.
    pub fn range(&self, request: &pb::RangeRequest) -> Result<(pb::RangeResponse, i64), ReadError> {
        let state = self.shared.load();
        Ok((state.view().range(request)?, state.metadata.revision))
    }

    /// Executes a read-only transaction. Returns the response without its outermost header, and the
    /// revision that was current at the time.
    pub fn txn(&self, request: &pb::TxnRequest) -> Result<(pb::TxnResponse, i64), ReadError> {
        let state = self.shared.load();
        let answer = mvcc::read_only_txn(&state.view(), request)?;
        Ok((answer, state.metadata.revision))
    }

    /// Like [`range`](Self::range), but returns `None` if the read exceeds the meter's limit.
    pub fn range_within(
        &self,
        request: &pb::RangeRequest,
        meter: &ReadMeter,
    ) -> Option<Result<(pb::RangeResponse, i64), ReadError>> {
        let state = self.shared.load();
        let read = state.metered_view(meter).range(request);
        (!meter.is_exceeded()).then(|| Ok((read?, state.metadata.revision)))
    }

    /// Like [`txn`](Self::txn), but returns `None` if the read exceeds the meter's limit.
    pub fn txn_within(
        &self,
        request: &pb::TxnRequest,
        meter: &ReadMeter,
    ) -> Option<Result<(pb::TxnResponse, i64), ReadError>> {
        let state = self.shared.load();
        let read = mvcc::read_only_txn(&state.metered_view(meter), request);
        (!meter.is_exceeded()).then(|| Ok((read?, state.metadata.revision)))
    }

    /// Executes a range request in chunks of about `chunk_bytes` bytes. etcd uses its maximum
    /// request size.
    pub fn range_stream(
        &self,
        request: &pb::RangeRequest,
        chunk_bytes: usize,
    ) -> Result<RangeStream, ReadError> {
        let state = self.shared.load();
        let cursor = RangeCursor::new(&state.view(), request, chunk_bytes)?;
        let shared = self.shared.clone();
        Ok(RangeStream { shared, cursor })
    }

    /// The lease with this id, including its keys.
    pub fn lease(&self, id: i64) -> Option<LeaseView> {
        self.shared.load().metadata.leases.view(id)
    }

    /// The granted seconds of a lease.
    pub fn lease_ttl_secs(&self, id: i64) -> Option<i64> {
        self.shared.load().metadata.leases.ttl_secs(id)
    }

    /// The keys of a lease, without copying them. A lease that does not exist has none.
    pub fn lease_keys(&self, id: i64) -> LeaseKeys {
        let state = self.shared.load();
        LeaseKeys(
            state
                .metadata
                .leases
                .key_set(id)
                .cloned()
                .unwrap_or_default(),
        )
    }

    /// Number of leases.
    pub fn lease_count(&self) -> usize {
        self.shared.load().metadata.leases.count()
    }

    /// Whether the lease exists; cheaper than [`lease`](Self::lease).
    pub fn has_lease(&self, id: i64) -> bool {
        self.shared.load().metadata.leases.contains(id)
    }

    /// All leases, ordered by id, without their keys.
    pub fn leases(&self) -> Vec<LeaseView> {
        self.shared.load().metadata.leases.list()
    }

    /// Subscribes to changes of leases. Subscribe before calling [`leases`](Self::leases), so that
    /// no change is missed between the two calls.
    pub fn lease_feed(&self) -> LeaseFeed {
        LeaseFeed::new(self.shared.lease_changes.subscribe())
    }

    /// The hash of the history up to a revision; 0 is the current revision, whose hash is always
    /// computed anew. For another revision at which a compaction ran, this is the hash that the
    /// compaction has computed. Reads the whole history, so it must not run on an async thread.
    pub fn hash_kv(&self, revision: i64) -> Result<KvHash, ReadError> {
        let state = self.shared.load();
        let mut hashes = self.shared.hashes().into_iter();
        if let Some(hash) = hashes.find(|hash| revision != 0 && hash.hash_revision == revision) {
            return Ok(KvHash {
                revision: state.metadata.revision,
                ..hash
            });
        }

        let requested = match revision {
            0 => state.metadata.revision,
            revision => revision,
        };
        let hash = mvcc::hash_history(&state.view(), requested)?;
        Ok(KvHash {
            hash,
            compact_revision: state.metadata.compacted,
            hash_revision: requested,
            revision: state.metadata.revision,
        })
    }

    /// The hashes that finished compactions have computed, newest first.
    pub fn compaction_hashes(&self) -> Vec<KvHash> {
        self.shared.hashes()
    }

    /// A hash of all buckets. It is equal on members with the same state. Reads everything, so it
    /// must not run on an async thread.
    pub fn hash(&self) -> Result<u32, Fatal> {
        let snapshot = self.snapshot();
        let mut sum = 0;
        for bucket in Bucket::ALL {
            sum = crc32c::crc32c_append(sum, bucket.name().as_bytes());
            snapshot.scan(bucket, b"", None, &mut |key, value| {
                sum = crc32c::crc32c_append(sum, key);
                sum = crc32c::crc32c_append(sum, value);
                Visit::Continue
            })?;
        }
        Ok(sum)
    }

    /// Waits until the compaction at `revision`, or a later one, has deleted all its records
    /// durably. Cancel-safe.
    pub async fn compaction_done(&self, revision: i64) {
        let mut compacted = self.shared.compacted.subscribe();
        // The sender lives as long as this handle.
        compacted
            .wait_for(|compacted| *compacted >= revision)
            .await
            .ok();
    }

    /// Sizes of the storage engine's files.
    pub fn sizes(&self) -> Sizes {
        self.shared.load().records.engine.backend.sizes()
    }

    /// Approximate bytes that will be added to [`sizes`](Self::sizes) when all applied changes are
    /// written. The estimate is rather too high.
    pub fn unflushed_bytes(&self) -> u64 {
        let SharedState {
            pending_bytes,
            frozen_bytes,
            ..
        } = &*self.shared;
        (pending_bytes.load(Ordering::Relaxed) + frozen_bytes.load(Ordering::Relaxed)) as u64
    }

    /// Number of writes that this member has applied since its start and that count against the
    /// storage quota; see [`quota::cost`](crate::quota::cost).
    pub fn quota_write_count(&self) -> usize {
        self.shared.quota_write_count.load(Ordering::Relaxed)
    }

    /// Returns unused space to the file system. Takes long, so it must not run on an async thread.
    pub fn defragment(&self) -> Result<(), Fatal> {
        let backend = self.shared.load().records.engine.backend.clone();
        backend.defragment()?;
        self.shared.refresh_engine_view()
    }

    /// An immutable snapshot of the whole state, for a follower or a backup.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::new(self.shared.load())
    }

    /// Memory used by watches.
    pub fn watch_memory_usage(&self) -> WatchMemoryUsage {
        self.shared.hub().memory_usage()
    }

    /// Creates a watch stream.
    pub fn watch(&self) -> WatchStream {
        WatchStream::new(self.shared.clone(), self.watch_queue_bytes)
    }
}

/// The chunks of a streamed range. All of them are read at the same revision.
///
/// The last chunk has `more`, `count`, and a header that contains only the revision that was
/// current when the stream began. If the revision that is read is compacted meanwhile, the stream
/// ends with an error.
#[derive(Clone)]
pub struct RangeStream {
    shared: Arc<SharedState>,
    cursor: RangeCursor,
}

impl RangeStream {
    /// Like `next`. If the chunk exceeds the meter's limit, this returns `None`, and the stream
    /// keeps its position.
    pub fn next_within(
        &mut self,
        meter: &ReadMeter,
    ) -> Option<Result<pb::RangeResponse, ReadError>> {
        let state = self.shared.load();
        let mut cursor = self.cursor.clone();
        let chunk = cursor.next(&state.metered_view(meter));
        if meter.is_exceeded() {
            return None;
        }

        self.cursor = cursor;
        chunk
    }
}

impl Iterator for RangeStream {
    type Item = Result<pb::RangeResponse, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        let state = self.shared.load();
        self.cursor.next(&state.view())
    }
}
