//! An immutable snapshot of the whole state.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;

use super::{
    meta_bucket,
    state::{Metadata, State},
};
use crate::{
    Fatal, Position,
    backend::{Bucket, View, Visit},
    mvcc::{RecordRef, Revision},
};

/// All buckets, with the contents that the storage engine would have if every applied change were
/// written and every compaction finished.
///
/// A snapshot pins a view of the engine, so it should be dropped as soon as it has been copied.
pub struct Snapshot {
    state: Arc<State>,
    /// The pairs of all buckets except [`Bucket::Key`]. They are encoded at the first access, so
    /// that reading only the position costs nothing.
    metadata_pairs: OnceLock<BTreeMap<(Bucket, Bytes), Bytes>>,
}

impl Snapshot {
    pub(crate) fn new(state: Arc<State>) -> Self {
        let metadata_pairs = OnceLock::new();
        Self {
            state,
            metadata_pairs,
        }
    }

    /// Position of the last applied entry.
    pub fn position(&self) -> Option<Position> {
        self.state.metadata.applied
    }

    /// The membership and the position of the entry that set it.
    pub fn membership(&self) -> Option<(Option<Position>, Bytes)> {
        self.state.metadata.membership.clone()
    }

    /// The current revision.
    pub fn revision(&self) -> i64 {
        self.state.metadata.revision
    }

    /// Whether the record belongs to the snapshot. A record that the last compaction drops does
    /// not, even if it is not deleted yet. The index is needed only while a compaction runs.
    fn contains_record(
        &self,
        record_key: &[u8],
        record: RecordRef<'_>,
        is_compacting: bool,
    ) -> bool {
        let metadata = &self.state.metadata;
        let Some((revision, _)) = Revision::parse(record_key) else {
            return true;
        };
        // The open layer grows while the snapshot is read. Records above the revision of the
        // snapshot were applied later.
        revision.main <= metadata.revision
            && (!is_compacting
                || revision.main > metadata.compacted
                || metadata
                    .index
                    .is_kept(record.key(), revision, metadata.compacted))
    }
}

impl View for Snapshot {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Bytes>, Fatal> {
        let mut found = None;
        let after = [key, b"\0"].concat();
        self.scan(bucket, key, Some(&after), &mut |_, value| {
            found = Some(Bytes::copy_from_slice(value));
            Visit::Stop
        })?;
        Ok(found)
    }

    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), Fatal> {
        if bucket == Bucket::Key {
            let records = &self.state.records;
            let finished =
                meta_bucket::MetaBucket::read(records.engine.view())?.finished_compaction;
            let is_compacting = finished != self.state.metadata.compacted;
            return records.scan_keys(from, to, &mut |key, record| match self.contains_record(
                key,
                record,
                is_compacting,
            ) {
                true => visit(key, record.bytes()),
                false => Visit::Continue,
            });
        }

        let metadata_pairs = self
            .metadata_pairs
            .get_or_init(|| metadata_pairs(&self.state.metadata));
        let first = (bucket, Bytes::copy_from_slice(from));
        for ((at, key), value) in metadata_pairs.range(first..) {
            let is_past = *at != bucket || to.is_some_and(|to| &key[..] >= to);
            if is_past || visit(key, value) == Visit::Stop {
                break;
            }
        }
        Ok(())
    }
}

fn metadata_pairs(metadata: &Metadata) -> BTreeMap<(Bucket, Bytes), Bytes> {
    let mut records = BTreeMap::new();
    let mut put = |bucket, (key, value)| records.insert((bucket, key), value);
    let position = metadata.applied.map(meta_bucket::position);
    for pair in position.into_iter().flatten() {
        put(Bucket::Meta, pair);
    }

    if let Some(membership) = &metadata.membership {
        put(Bucket::Meta, meta_bucket::membership(membership));
    }
    if let Some(id) = metadata.members.cluster_id {
        put(Bucket::Meta, meta_bucket::cluster_id(id));
    }

    if metadata.compacted >= 0 {
        put(
            Bucket::Meta,
            meta_bucket::scheduled_compaction(metadata.compacted),
        );
        put(
            Bucket::Meta,
            meta_bucket::finished_compaction(metadata.compacted),
        );
    }

    for lease in metadata.leases.records() {
        put(Bucket::Lease, lease);
    }
    for (bucket, key, value) in metadata.members.records() {
        put(bucket, (key, value));
    }

    for (bucket, key, value) in metadata.auth.records() {
        put(bucket, (key, value));
    }
    for key in metadata.alarms.records() {
        put(Bucket::Alarm, (key, Bytes::new()));
    }

    if let Some(version) = &metadata.cluster_version {
        let version = Bytes::copy_from_slice(version.as_bytes());
        put(
            Bucket::Cluster,
            (Bytes::from_static(meta_bucket::CLUSTER_VERSION), version),
        );
    }
    records
}
