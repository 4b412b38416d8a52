//! The only writer: applies the entries of the log.
//!
//! A command is validated completely before it changes anything. The changes of all commands of an
//! entry become visible to readers at once, when the entry is applied.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;

use super::{
    Flusher, FrozenBatch, KvHash, Reader, SharedState,
    apply::Effects,
    meta_bucket,
    pending_batch::PendingBatch,
    restore::{InMemoryState, restore_from},
    restore_index::{RestoredIndex, restore_index},
    state::{Metadata, State},
};
use crate::{
    Command, Fatal, Outcome, Position, ReadError,
    backend::{Backend, Bucket},
    mvcc::{Compaction, CompactionSlice, EngineView, ScannedSlice},
    quota,
};

/// Limits and settings of a store.
#[derive(Clone, Debug)]
pub struct Options {
    /// Maximum number of records that one slice of a compaction visits.
    pub compaction_batch_limit: usize,
    /// Bytes of recent events that are kept in memory for watchers.
    pub history_bytes: usize,
    /// Maximum bytes of events in the queue of one watch stream. If the queue is full, its watches
    /// read the history instead.
    pub watch_queue_bytes: usize,
    /// Maximum number of watches on all streams together.
    pub watches_max: usize,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            compaction_batch_limit: 1000,
            history_bytes: 8 << 20,
            watch_queue_bytes: 1 << 20,
            // One to two kilobytes each. etcd's own benchmark creates as many.
            watches_max: 1 << 20,
        }
    }
}

/// An entry of the log.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The position in the log.
    pub position: Position,
    /// Raft's encoding of the membership that takes effect with this entry, if it changes the
    /// membership.
    pub membership: Option<Bytes>,
    /// The commands, in order.
    pub commands: Vec<Command>,
}

/// The state machine. It is the only writer of its state.
pub struct Store {
    options: Options,
    shared: Arc<SharedState>,
    /// The state that the next entry is applied to.
    pub(super) metadata: Metadata,
    pub(super) compactions: VecDeque<Compaction>,
    pub(super) pending: PendingBatch,
}

/// A state that was rebuilt from a storage engine and can be installed.
pub struct RestoredState {
    engine: EngineView,
    memory: InMemoryState,
}

impl RestoredState {
    /// `index` was built from the records in `backend`.
    pub(super) fn new(backend: Arc<dyn Backend>, index: RestoredIndex) -> Result<Self, Fatal> {
        let engine = EngineView::new(backend)?;
        let memory = restore_from(engine.view(), index)?;
        Ok(Self { engine, memory })
    }
}

/// The state that an installed snapshot has replaced. Dropping it frees a whole key index, so it
/// should be dropped on a thread that may block.
pub struct ReplacedState {
    _metadata: Metadata,
    _state: Arc<State>,
}

impl Store {
    /// Opens a store on a storage engine and rebuilds the state in memory: key index, leases,
    /// members, alarms and users.
    pub fn open(backend: Arc<dyn Backend>, options: Options) -> Result<Self, Fatal> {
        let index = restore_index(backend.view()?.as_ref())?;
        let RestoredState { engine, memory } = RestoredState::new(backend, index)?;
        let metadata = memory.metadata.clone();
        let shared = SharedState::new(metadata, engine, memory.finished_compaction, &options);
        Ok(Self {
            options,
            shared: Arc::new(shared),
            metadata: memory.metadata,
            compactions: memory.unfinished_compaction.into_iter().collect(),
            pending: PendingBatch::default(),
        })
    }

    /// A handle for reading.
    pub fn reader(&self) -> Reader {
        Reader {
            shared: self.shared.clone(),
            watch_queue_bytes: self.options.watch_queue_bytes,
        }
    }

    /// Position of the last applied entry.
    pub fn applied(&self) -> Option<Position> {
        self.metadata.applied
    }

    /// The current membership and the position of the entry that set it.
    pub fn membership(&self) -> Option<(Option<Position>, Bytes)> {
        self.metadata.membership.clone()
    }

    /// Applies one entry and returns one outcome for each command. An entry without commands is
    /// recorded too: its position and, if it has one, its membership. After an error the member
    /// must stop.
    pub fn apply(&mut self, entry: Entry) -> Result<Vec<Outcome>, Fatal> {
        self.apply_entry(entry, true)
    }

    /// Like [`apply`](Self::apply), for an entry whose clients another member answers. It does not
    /// read the ranges and previous pairs that only the responses would contain.
    pub fn apply_unanswered(&mut self, entry: Entry) -> Result<(), Fatal> {
        self.apply_entry(entry, false).map(drop)
    }

    fn apply_entry(&mut self, entry: Entry, is_answered: bool) -> Result<Vec<Outcome>, Fatal> {
        let position = entry.position;
        if let Some(applied) = self
            .metadata
            .applied
            .filter(|applied| applied.index >= position.index)
        {
            return Err(Fatal::Order {
                index: position.index,
                applied: applied.index,
            });
        }

        let (records, _) = self.shared.records();
        let mut effects = Effects {
            is_answered,
            ..Effects::default()
        };
        let auth_version = self.metadata.auth.version();
        let mut outcomes = Vec::with_capacity(entry.commands.len());
        for command in &entry.commands {
            let earlier_batches = effects.event_batches.len();
            let result = match self.execute(command, &records, &mut effects) {
                Ok(response) => Ok(response),
                Err(ReadError::Refused(error)) => Err(error),
                Err(ReadError::Fatal(fatal)) => return Err(fatal),
            };
            if result.is_ok() && quota::cost(&command.request) > 0 {
                self.shared
                    .quota_write_count
                    .fetch_add(1, Ordering::Relaxed);
            }

            outcomes.push(Outcome {
                result,
                revision: self.metadata.revision,
                position,
                events: effects.event_batches.get(earlier_batches).cloned(),
            });
        }

        self.metadata.applied = Some(position);
        if let Some(membership) = entry.membership {
            self.metadata.membership = Some((Some(position), membership));
        }
        self.pending.is_dirty = true;

        let pending_bytes = &self.shared.pending_bytes;
        pending_bytes.store(self.pending.bytes, Ordering::Relaxed);
        self.shared.publish(&self.metadata, effects.event_batches);
        if self.metadata.auth.version() != auth_version {
            self.shared.notify_auth_changed(&self.metadata);
        }

        for change in effects.lease_changes {
            self.shared.publish_lease_change(change);
        }
        Ok(outcomes)
    }

    /// Bytes of changes since the last [`freeze`](Self::freeze).
    pub fn pending_bytes(&self) -> usize {
        self.pending.bytes
    }

    /// Bytes of changes that are frozen and not in the storage engine yet.
    pub fn frozen_bytes(&self) -> usize {
        self.shared.frozen_bytes.load(Ordering::Relaxed)
    }

    /// Closes the changes since the last freeze as one batch for the [`Flusher`]. Returns `None` if
    /// there are none. The changes stay readable.
    pub fn freeze(&mut self) -> Option<FrozenBatch> {
        if !self.pending.is_dirty {
            return None;
        }

        let mut pending = std::mem::take(&mut self.pending);
        for pair in self
            .metadata
            .applied
            .map(meta_bucket::position)
            .into_iter()
            .flatten()
        {
            pending.put(Bucket::Meta, pair);
        }

        if let Some(membership) = &self.metadata.membership {
            pending.put(Bucket::Meta, meta_bucket::membership(membership));
        }

        let (records, install_epoch) = self.shared.records();
        self.shared.open_layer(&self.metadata);
        self.shared
            .frozen_bytes
            .fetch_add(pending.bytes, Ordering::Relaxed);
        self.shared.pending_bytes.store(0, Ordering::Relaxed);

        Some(FrozenBatch {
            layer: records.layers[records.layers.len() - 1].clone(),
            bytes: pending.bytes,
            finished_compaction: pending.finished_compaction,
            changes: pending.into_changes(),
            backend: records.engine.backend.clone(),
            install_epoch,
        })
    }

    /// A handle that writes frozen batches to the storage engine.
    pub fn flusher(&self) -> Flusher {
        Flusher {
            shared: self.shared.clone(),
        }
    }

    /// Whether a compaction has not deleted all its records yet.
    pub fn is_compacting(&self) -> bool {
        !self.compactions.is_empty()
    }

    /// The next slice of the pending compaction, if there is one.
    pub fn next_compaction_slice(&self) -> Option<CompactionSlice> {
        Some(CompactionSlice {
            compaction: self.compactions.front()?.clone(),
            index: self.metadata.index.clone(),
            records: self.shared.records().0,
            limit: self.options.compaction_batch_limit.max(1),
        })
    }

    /// Compacts up to `limit` of the keys that a slice has found, so that entries can be applied between
    /// the parts. Returns true if keys are left.
    pub fn compact_keys(&mut self, slice: &mut ScannedSlice, limit: usize) -> bool {
        let left = slice.changed_keys.len().saturating_sub(limit);
        for key in slice.changed_keys.drain(left..) {
            self.metadata
                .index
                .compact_key(&key, slice.compaction.target);
            self.pending.is_dirty = true;
        }
        left > 0
    }

    /// Deletes what the last slice has found. Entries may have been applied since the slice began,
    /// but no snapshot may have been installed. Returns true if there are more slices.
    pub fn finish_compaction_slice(&mut self, mut slice: ScannedSlice) -> bool {
        let (target, previous) = (slice.compaction.target, slice.compaction.previous);
        self.compact_keys(&mut slice, usize::MAX);
        self.pending.is_dirty |= slice.is_last || !slice.dropped.is_empty();
        for record_key in slice.dropped {
            self.pending.delete_record(record_key);
        }

        self.compactions.pop_front();
        if !slice.is_last {
            self.compactions.push_front(slice.compaction);
            return true;
        }

        let hash = slice.compaction.hash();
        tracing::info!(
            compact_revision = target,
            hash,
            "finished scheduled compaction"
        );
        self.pending.finished_compaction = Some(target);
        self.pending
            .put(Bucket::Meta, meta_bucket::finished_compaction(target));

        if let Some(hash) = hash {
            self.shared.add_compaction_hash(KvHash {
                hash,
                compact_revision: previous,
                hash_revision: target,
                revision: self.metadata.revision,
            });
        }
        self.is_compacting()
    }

    /// Runs a whole slice of the pending compaction on this thread. Returns true if there are more.
    pub fn maintain(&mut self) -> Result<bool, Fatal> {
        match self.next_compaction_slice() {
            Some(slice) => Ok(self.finish_compaction_slice(slice.scan()?)),
            None => Ok(false),
        }
    }

    /// Replaces the whole state by that of a snapshot from the leader. Readers see it at once.
    /// Watchers continue from the revision that they have reached. The call takes the same short
    /// time for large states.
    pub fn install(&mut self, restored: RestoredState) -> ReplacedState {
        let RestoredState { engine, memory } = restored;
        let state = self
            .shared
            .replace(&memory.metadata, engine, memory.finished_compaction);
        self.compactions = memory.unfinished_compaction.into_iter().collect();
        self.pending = PendingBatch::default();
        ReplacedState {
            _metadata: std::mem::replace(&mut self.metadata, memory.metadata),
            _state: state,
        }
    }
}
