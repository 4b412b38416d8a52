//! A synced watcher, as the hub sees it.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use catena_api::EventType;

use super::{
    event::{EventBatch, EventRef},
    queue::{EventIndexes, WatchQueue, WatcherId},
};
use crate::mvcc::Interval;

/// Types of events that a watch excludes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct EventFilters {
    pub(super) no_put: bool,
    pub(super) no_delete: bool,
}

/// The watchers of one interval, by their serial numbers.
pub(super) type Watchers = BTreeMap<u64, Arc<SyncedWatcher>>;

/// A synced watcher.
#[derive(Debug)]
pub(super) struct SyncedWatcher {
    pub(super) id: WatcherId,
    pub(super) interval: Interval,
    /// The first revision whose events the watcher wants.
    pub(super) from: i64,
    filters: EventFilters,
    pub(super) queue: Arc<WatchQueue>,
    lagging: AtomicBool,
}

impl EventFilters {
    pub(super) fn pass(self, kind: EventType) -> bool {
        match kind {
            EventType::Put => !self.no_put,
            EventType::Delete => !self.no_delete,
        }
    }
}

impl SyncedWatcher {
    pub(super) fn new(
        id: WatcherId,
        interval: Interval,
        from: i64,
        filters: EventFilters,
        queue: Arc<WatchQueue>,
    ) -> Self {
        Self {
            id,
            interval,
            from,
            filters,
            queue,
            lagging: AtomicBool::new(false),
        }
    }

    /// Whether the hub has removed the watcher, because its queue was full or a snapshot was
    /// installed.
    pub(super) fn is_lagging(&self) -> bool {
        self.lagging.load(Ordering::Relaxed)
    }

    /// Tells the stream that the watcher was removed from the hub and has received only the events
    /// before `next`.
    pub(super) fn mark_lagging(&self, next: i64) {
        self.lagging.store(true, Ordering::Relaxed);
        self.queue.push_lagging(self.id, next.max(self.from));
    }

    /// Adds events to the queue of the stream. Returns false if the queue is full.
    pub(super) fn enqueue(&self, batch: &Arc<EventBatch>, indexes: EventIndexes) -> bool {
        self.queue.push_events(self.id, batch, indexes)
    }

    pub(super) fn wants(&self, batch: &EventBatch, event: EventRef<'_>) -> bool {
        batch.revision >= self.from && self.filters.pass(event.kind())
    }

    /// Indexes of the events in the batch that the watcher wants.
    pub(super) fn matching_events(&self, batch: &EventBatch) -> Vec<u32> {
        let events = (0..).zip(batch.events());
        let wanted = events
            .filter(|(_, event)| self.wants(batch, *event) && self.interval.contains(event.key()));
        wanted.map(|(index, _)| index).collect()
    }
}
