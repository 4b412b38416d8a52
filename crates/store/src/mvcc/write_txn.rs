//! Execution of one command that writes keys.
//!
//! If the command changes anything, it takes one new main revision. Its changes get sub-revisions
//! in the order of execution. Everything that can make the command fail is checked before its first
//! change, so there is no rollback. If the storage engine fails in the middle, the member stops and
//! applies the entry again from the log.

use bytes::Bytes;
use catena_api::{EventType, KeyValue, KeyValueView, etcd::etcdserverpb as pb};

use super::{
    index::{Key, KeyIndex},
    interval::Interval,
    read_view::ReadView,
    records::{Record, RecordStore},
    revision::Revision,
    txn,
};
use crate::{Error, Fatal, ReadError, lease::Leases};

/// One change of a key by a command.
#[derive(Debug)]
pub(crate) struct KeyChange {
    pub(crate) key: Key,
    pub(crate) kind: EventType,
    /// The record: the new pair or a tombstone.
    pub(crate) kv: KeyValue,
    /// The lease of the new pair, or 0.
    pub(crate) lease: i64,
}

/// Executes one command on the key index and the open layer of records.
pub(crate) struct WriteTxn<'a> {
    index: &'a mut KeyIndex,
    records: &'a RecordStore,
    leases: &'a Leases,
    /// Revision before the command.
    revision: i64,
    compacted: i64,
    changes: Vec<KeyChange>,
    /// Whether a client gets the response. If not, ranges and previous pairs are not read.
    pub(super) is_answered: bool,
}

impl<'a> WriteTxn<'a> {
    pub(crate) fn new(
        index: &'a mut KeyIndex,
        records: &'a RecordStore,
        leases: &'a Leases,
        revision: i64,
        compacted: i64,
        is_answered: bool,
    ) -> Self {
        Self {
            index,
            records,
            leases,
            revision,
            compacted,
            // Most commands are one put.
            changes: Vec::with_capacity(1),
            is_answered,
        }
    }

    /// The changes of the command, in order. If there are any, the revision has increased by one.
    pub(crate) fn finish(self) -> Vec<KeyChange> {
        self.changes
    }

    /// The state that the command sees, including its own changes.
    pub(crate) fn view(&self) -> ReadView<'_> {
        let changed = i64::from(!self.changes.is_empty());
        ReadView {
            index: self.index,
            records: self.records,
            leases: self.leases,
            leases_revision: self.revision,
            revision: self.revision + changed,
            compacted: self.compacted,
            cache: None,
            meter: None,
        }
    }

    /// Executes a transaction.
    pub(crate) fn txn(&mut self, request: &pb::TxnRequest) -> Result<pb::TxnResponse, ReadError> {
        txn::run_txn(self, request)
    }

    /// Fails if the put is not allowed in the current state.
    pub(crate) fn check_put(&self, request: &pb::PutRequest) -> Result<(), Error> {
        if request.lease != 0 && !self.leases.contains(request.lease) {
            return Err(Error::LeaseNotFound);
        }
        let keeps = request.ignore_value || request.ignore_lease;
        if keeps && self.index.live(&request.key, self.revision).is_none() {
            return Err(Error::KeyNotFound);
        }
        Ok(())
    }

    /// Writes a key. If the put keeps the value or the lease of a key that an earlier operation of
    /// the same command has deleted, the new pair has neither.
    pub(crate) fn put(&mut self, request: &pb::PutRequest) -> Result<pb::PutResponse, Fatal> {
        let returns_previous = request.prev_kv && self.is_answered;
        let needs_previous = returns_previous || request.ignore_value || request.ignore_lease;
        let previous = match needs_previous {
            true => self.current_pair(&request.key)?,
            false => None,
        };
        let kept = match &previous {
            Some(kv) if request.ignore_value || request.ignore_lease => kv.view(),
            _ => KeyValueView::default(),
        };

        let lease = if request.ignore_lease {
            kept.lease
        } else {
            request.lease
        };

        let revision = self.next_revision();
        let (key, key_version) =
            self.index
                .put(&request.key, revision.main, revision.sub as u32, lease != 0);
        let pair = KeyValueView {
            key: request.key.clone(),
            create_revision: key_version.create,
            mod_revision: key_version.main,
            version: key_version.version,
            value: match request.ignore_value {
                true => kept.value,
                false => request.value.clone(),
            },
            lease,
        };

        self.record(revision, key, EventType::Put, pair.encode(), pair.lease);
        Ok(pb::PutResponse {
            header: None,
            prev_kv: previous.filter(|_| request.prev_kv),
        })
    }

    /// Deletes the existing keys of an interval, in key order.
    pub(crate) fn delete_range(
        &mut self,
        request: &pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Fatal> {
        let interval = Interval::new(&request.key, &request.range_end);
        let view = self.view();
        let live = view.live(&interval, view.revision);
        let mut keys = Vec::new();
        let mut prev_kvs = Vec::new();
        for (key, key_version) in live {
            keys.push(key.clone());
            if request.prev_kv && self.is_answered {
                prev_kvs.push(view.record(key_version)?);
            }
        }

        let deleted = keys.len() as i64;
        self.delete(keys);
        Ok(pb::DeleteRangeResponse {
            header: None,
            deleted,
            prev_kvs,
        })
    }

    /// Deletes existing keys, in the given order.
    pub(crate) fn delete(&mut self, keys: impl IntoIterator<Item = Key>) {
        for key in keys {
            let revision = self.next_revision();
            self.index
                .tombstone(&key, revision.main, revision.sub as u32);
            let kv = KeyValue::tombstone(Bytes::copy_from_slice(&key));
            self.record(revision, key, EventType::Delete, kv, 0);
        }
    }

    fn current_pair(&self, key: &[u8]) -> Result<Option<KeyValue>, Fatal> {
        let view = self.view();
        view.get(key, view.revision)
    }

    /// The revision of the next change. Sub-revisions count changed keys of one command, so they
    /// stay far below 2^32.
    fn next_revision(&self) -> Revision {
        Revision {
            main: self.revision + 1,
            sub: self.changes.len() as i64,
        }
    }

    fn record(&mut self, revision: Revision, key: Key, kind: EventType, kv: KeyValue, lease: i64) {
        self.records.newest_layer().push(Record {
            revision,
            tombstone: kind == EventType::Delete,
            kv: kv.clone(),
        });
        self.changes.push(KeyChange {
            key,
            kind,
            kv,
            lease,
        });
    }
}
