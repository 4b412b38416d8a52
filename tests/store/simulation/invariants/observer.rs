//! Observes the votes and applied entries of one process.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use catena_raft::{AppliedEntry, Observer, VoteRecord};
use catena_store::{Options, Position, Reader};
use parking_lot::Mutex;

use super::{Invariants, disks};
use crate::{
    disk::SimDisk,
    sim::{Event, count_event},
};

/// Observes one process of a member.
pub(crate) struct MemberObserver {
    id: u64,
    disk: Arc<SimDisk>,
    store: Options,
    invariants: Invariants,
    /// The last entry that this process has applied.
    applied: Mutex<Option<Position>>,
    /// Reads the state of the member, once it has started.
    reader: OnceLock<Reader>,
}

impl MemberObserver {
    pub(super) fn new(id: u64, disk: Arc<SimDisk>, store: Options, invariants: Invariants) -> Self {
        Self {
            id,
            disk,
            store,
            invariants,
            applied: Mutex::default(),
            reader: OnceLock::new(),
        }
    }

    /// Records that the process has started.
    pub(crate) fn started(&self, reader: &Reader) {
        if let Some(applied) = reader.applied() {
            // This may include entries applied since the start, which are also reported separately.
            self.invariants
                .0
                .disks
                .lock()
                .record_start(self.id, applied);
        }
        self.check_restored_access(reader, Event::UsersRestarted);
        // Only the first call matters.
        let _first = self.reader.set(reader.clone());
    }

    /// Checks the access control of a state that comes from the disk or from a snapshot.
    fn check_restored_access(&self, reader: &Reader, event: Event) {
        if reader.is_auth_enabled() {
            count_event(event);
        }
        self.invariants.0.access.lock().check(self.id, reader, 0);
    }

    /// Checks that no removed member votes.
    fn check_voters(&self, reader: &Reader, entry: &AppliedEntry<'_>) {
        let Some(voters) = &entry.voters else {
            return;
        };
        let members = reader.members();
        assert!(
            voters.is_disjoint(&members.removed),
            "simulation invariant 20: the voters from {:?} on are {voters:?}, but {:?} were removed",
            entry.position,
            members.removed
        );
    }

    /// Checks the memory used by watches. A queue may exceed its limit only by a single item.
    fn check_queues(&self, reader: &Reader) {
        let load = reader.watch_memory_usage();
        let full = load
            .queues
            .iter()
            .find(|queue| queue.items > 1 && queue.bytes > self.store.watch_queue_bytes);
        assert!(
            full.is_none() && load.recent_bytes <= self.store.history_bytes,
            "simulation invariant 21: member {:x} holds more than {:?}: {load:?}",
            self.id,
            self.store
        );
    }
}

impl Observer for MemberObserver {
    fn voted(&self, vote: VoteRecord) {
        disks::check_vote(&self.disk, self.id, vote);
        self.invariants.0.votes.lock().record(self.id, vote);
    }

    fn applied(&self, entry: &AppliedEntry<'_>) {
        let position = entry.position;
        if let Some(before) = self.applied.lock().replace(position) {
            assert!(
                before.index + 1 == position.index && before.term <= position.term,
                "simulation invariant 7: member {:x} applies {position:?} after {before:?}",
                self.id
            );
        }
        self.invariants.0.entries.lock().applied(self.id, entry);

        let mut access = self.invariants.0.access.lock();
        access.execute(entry);
        if let Some(reader) = self.reader.get() {
            access.check(self.id, reader, position.index);
            self.check_voters(reader, entry);
            self.check_queues(reader);
        }
    }

    fn engine_flushed(&self, _took: Duration, last: Option<Position>) {
        if let Some(last) = last {
            disks::check_engine(&self.disk, self.id, last);
            self.invariants.0.disks.lock().record_engine(self.id, last);
        }
    }

    fn installed(&self, position: Position, revision: i64) {
        let before = self.applied.lock().replace(position);
        assert!(
            before.is_none_or(|before| before.index <= position.index),
            "simulation invariant 8: member {:x} goes back from {before:?} to a snapshot of {position:?}",
            self.id
        );

        count_event(Event::SnapshotInstalled);
        self.invariants
            .0
            .disks
            .lock()
            .record_engine(self.id, position);

        let entries = self.invariants.0.entries.lock();
        entries.installed(self.id, position, revision);
        if let Some(reader) = self.reader.get() {
            self.check_restored_access(reader, Event::UsersInstalled);
        }
    }
}
