//! Delivery of new events to synced watchers.
//!
//! The hub knows the synced watchers of all streams. Watchers of a single key are in a hash map,
//! the others in an interval tree. So an event without watchers costs two lookups. If the queue
//! of a watcher's stream is full, the hub removes the watcher and tells it from which revision to
//! read history.
//!
//! The hub also keeps recent events in memory, so that watchers that are slightly behind need not
//! read the storage engine.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use bytes::Bytes;

use super::{
    event::{EventBatch, EventRef},
    interval_tree::IntervalTree,
    queue::{EventIndexes, WatchQueueUsage},
    recent_events::RecentEvents,
    synced_watcher::{SyncedWatcher, Watchers},
};
use crate::{
    Options,
    mvcc::{CHUNK_REVISIONS_MAX, Interval, IntervalEnd},
};

/// Maximum number of revisions that a joining watcher may still miss. The hub delivers them while
/// it is locked, so there must be few.
const JOIN_REVISIONS_MAX: usize = 32;

/// Number of revisions from which the hub guesses whether a watch wants most recent events.
const SAMPLE_REVISIONS: usize = 4;

/// The recent events that stay in memory when their records are flushed. Until then, events share the
/// memory of the records.
const FLUSHED_EVENTS_BYTES_MAX: usize = 1 << 20;

/// The synced watchers and the recent events.
pub(crate) struct Hub {
    /// Revision of the newest published state.
    revision: i64,
    next_serial: u64,
    keys: HashMap<Bytes, Watchers>,
    range_watchers: IntervalTree,
    recent: RecentEvents,
    /// Number of watches of all streams, synced or not.
    watches: usize,
    watches_max: usize,
}

/// Memory used by watches. Tests check that it is bounded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchMemoryUsage {
    /// Bytes of recent events.
    pub recent_bytes: usize,
    /// For each synced watch, the usage of the queue of its stream.
    pub queues: Vec<WatchQueueUsage>,
}

impl Hub {
    pub(crate) fn new(revision: i64, options: &Options) -> Self {
        Self {
            revision,
            next_serial: 0,
            keys: HashMap::new(),
            range_watchers: IntervalTree::default(),
            recent: RecentEvents::new(revision, options.history_bytes),
            watches: 0,
            watches_max: options.watches_max,
        }
    }

    pub(super) fn revision(&self) -> i64 {
        self.revision
    }

    /// Counts a new watch. Returns false if the maximum is reached.
    #[must_use]
    pub(super) fn reserve_watch(&mut self) -> bool {
        let has_room = self.watches < self.watches_max;
        self.watches += usize::from(has_room);
        has_room
    }

    /// Subtracts watches that have ended from the count.
    pub(super) fn release_watches(&mut self, count: usize) {
        self.watches -= count;
    }

    /// A new unique number for a watcher.
    pub(super) fn new_serial(&mut self) -> u64 {
        self.next_serial += 1;
        self.next_serial
    }

    /// Delivers new events, and adds them to the recent events.
    pub(crate) fn publish(&mut self, batches: Vec<Arc<EventBatch>>, revision: i64) {
        for batch in batches {
            if !self.keys.is_empty() || !self.range_watchers.is_empty() {
                self.deliver(&batch);
            }
            self.recent.push(batch);
        }
        self.revision = revision;
    }

    /// Drops most recent events after a flush, so that the memory of the flushed records is freed.
    pub(crate) fn drop_flushed_events(&mut self) {
        self.recent.shrink_to(FLUSHED_EVENTS_BYTES_MAX);
    }

    fn deliver(&mut self, batch: &Arc<EventBatch>) {
        let overflowed = match batch.single_event() {
            Some(event) => self.deliver_one(batch, event),
            None => self.deliver_many(batch),
        };
        self.remove(&overflowed);
        for watcher in overflowed {
            watcher.mark_lagging(batch.revision);
        }
    }

    /// Delivers a batch with one event. Returns the watchers whose queues are full. Each watcher is
    /// found at most once, so nothing has to be collected per watcher.
    fn deliver_one(&self, batch: &Arc<EventBatch>, event: EventRef<'_>) -> Vec<Arc<SyncedWatcher>> {
        let mut overflowed = Vec::new();
        self.for_each_watcher(event, &mut |watcher| {
            if watcher.wants(batch, event) && !watcher.enqueue(batch, EventIndexes::One(0)) {
                overflowed.push(watcher.clone());
            }
        });
        overflowed
    }

    /// Delivers a batch with several events. Each watcher receives all its events of the batch
    /// together. Returns the watchers whose queues are full.
    fn deliver_many(&self, batch: &Arc<EventBatch>) -> Vec<Arc<SyncedWatcher>> {
        let mut wanted: BTreeMap<u64, (Arc<SyncedWatcher>, Vec<u32>)> = BTreeMap::new();
        for (index, event) in (0..).zip(batch.events()) {
            self.for_each_watcher(event, &mut |watcher| {
                if watcher.wants(batch, event) {
                    let entry = wanted.entry(watcher.id.serial);
                    let (_, indexes) = entry.or_insert_with(|| (watcher.clone(), Vec::new()));
                    indexes.push(index);
                }
            });
        }

        let mut overflowed = Vec::new();
        for (watcher, indexes) in wanted.into_values() {
            if !watcher.enqueue(batch, indexes.into()) {
                overflowed.push(watcher);
            }
        }
        overflowed
    }

    /// Calls `visit` for every watcher of the event's key.
    fn for_each_watcher(&self, event: EventRef<'_>, visit: &mut dyn FnMut(&Arc<SyncedWatcher>)) {
        if let Some(watchers) = self.keys.get(event.key()) {
            watchers.values().for_each(&mut *visit);
        }
        self.range_watchers.for_each_containing(event.key(), visit);
    }

    /// Adds a watcher that has received every event before `watcher.from`. If it misses only a few
    /// revisions, their events are delivered here. Returns false if it misses more and has to read
    /// history first.
    pub(super) fn join(&mut self, watcher: &Arc<SyncedWatcher>) -> bool {
        if watcher.from <= self.revision {
            let missing = match self.recent(watcher.from, JOIN_REVISIONS_MAX) {
                Some((missing, last)) if last == self.revision => missing,
                _ => return false,
            };
            for batch in missing {
                let indexes = watcher.matching_events(&batch);
                if !indexes.is_empty() && !watcher.enqueue(&batch, indexes.into()) {
                    watcher.mark_lagging(batch.revision);
                    return true;
                }
            }
        }

        match watcher.interval.end {
            IntervalEnd::Single => {
                let key = watcher.interval.start.clone();
                let watchers = self.keys.entry(key).or_default();
                watchers.insert(watcher.id.serial, watcher.clone());
            }
            IntervalEnd::Before(_) | IntervalEnd::Unbounded => {
                self.range_watchers.insert(watcher.clone())
            }
        }
        true
    }

    /// Removes watchers.
    pub(super) fn remove<'a>(
        &mut self,
        watchers: impl IntoIterator<Item = &'a Arc<SyncedWatcher>>,
    ) {
        for watcher in watchers {
            let interval = &watcher.interval;
            match interval.end {
                IntervalEnd::Single => {
                    if let Some(watchers) = self.keys.get_mut(&interval.start) {
                        watchers.remove(&watcher.id.serial);
                        if watchers.is_empty() {
                            self.keys.remove(&interval.start);
                        }
                    }
                }
                IntervalEnd::Before(_) | IntervalEnd::Unbounded => {
                    self.range_watchers.remove(interval, watcher.id.serial);
                }
            }
        }
    }

    /// At most `max` recent batches, starting at the revision `from`, and the revision up to which
    /// they are complete. Returns `None` if memory does not reach back to `from`.
    pub(super) fn recent(&self, from: i64, max: usize) -> Option<(Vec<Arc<EventBatch>>, i64)> {
        self.recent.from(from, max, self.revision)
    }

    /// The next recent batches for a watch that is catching up, unless most of them are probably
    /// about other keys. Watches that take events from here share their encoding.
    pub(super) fn recent_for(
        &self,
        interval: &Interval,
        from: i64,
    ) -> Option<(Vec<Arc<EventBatch>>, i64)> {
        let (sample, _) = self.recent(from, SAMPLE_REVISIONS)?;
        let mut first_events = sample.iter().filter_map(|batch| batch.event(0));
        if !first_events.all(|event| interval.contains(event.key())) {
            return None;
        }
        self.recent(from, CHUNK_REVISIONS_MAX)
    }

    /// Memory used by recent events and by the queues of synced watches.
    pub(crate) fn memory_usage(&self) -> WatchMemoryUsage {
        let mut queues = Vec::new();
        let mut visit = |watcher: &Arc<SyncedWatcher>| queues.push(watcher.queue.memory_usage());
        self.keys
            .values()
            .flat_map(Watchers::values)
            .for_each(&mut visit);
        self.range_watchers.for_each(&mut visit);
        WatchMemoryUsage {
            recent_bytes: self.recent.bytes,
            queues,
        }
    }

    /// Continues with another state, after a snapshot was installed. Every watcher has to read
    /// history from the revision after the last one that it has received.
    pub(crate) fn reset(&mut self, revision: i64) {
        let by_key = std::mem::take(&mut self.keys)
            .into_values()
            .flat_map(Watchers::into_values);
        for watcher in by_key.chain(self.range_watchers.drain()) {
            watcher.mark_lagging(self.revision + 1);
        }
        self.revision = revision;
        self.recent = RecentEvents::new(revision, self.recent.bytes_max);
    }
}
