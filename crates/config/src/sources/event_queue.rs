//! [`EventQueue`]: puts the events of several watches into the order of their revisions.
//!
//! For example, a transaction at revision 9 changes `_shared/values` and `shop/main`. The watch of `shop`
//! delivers its event first. That event stays in the queue until the watch of `_shared` has reached
//! revision 9 too, and then both leave the queue together. A watch with no events says nothing, so the
//! caller asks the store whether its keys have changed, and [skips](EventQueue::skip_to) it if they have not.

use catena_client::{
    WatchResponse,
    pb::{EventType, KeyValueView},
};

/// A change of a key.
pub(super) struct Event {
    /// The index of the watch that has delivered it.
    pub(super) watch: usize,
    pub(super) kind: EventType,
    pub(super) kv: KeyValueView,
}

impl Event {
    pub(super) fn revision(&self) -> i64 {
        self.kv.mod_revision
    }
}

/// The events that have been delivered, but not yet applied.
pub(super) struct EventQueue {
    /// In the order of their revisions.
    events: Vec<Event>,
    /// For each watch, the first revision whose events may still be missing.
    next_revisions: Vec<i64>,
}

impl EventQueue {
    /// A queue for watches that start at these revisions.
    pub(super) fn new(next_revisions: &[i64]) -> Self {
        Self {
            events: Vec::new(),
            next_revisions: next_revisions.to_vec(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    pub(super) fn next_revision(&self, watch: usize) -> i64 {
        self.next_revisions[watch]
    }

    /// Adds a response. The store never splits the events of one revision between responses.
    pub(super) fn push(&mut self, watch: usize, response: &WatchResponse) {
        let mut reached = response.header.revision;
        for event in &response.events {
            let Some(kv) = event.kv().map(|kv| kv.view()) else {
                continue;
            };
            reached = kv.mod_revision;
            // A skipped watch can still deliver a document that was created and deleted again.
            if reached >= self.next_revisions[watch] {
                let kind = event.kind();
                self.events.push(Event { watch, kind, kv });
            }
        }
        self.events.sort_by_key(Event::revision);
        self.skip_to(watch, reached);
    }

    /// The first revision of the queued events that a watch has not reached. `None` if there is none, or if
    /// its own events must be applied first.
    ///
    /// A later revision would hide a document that exists at this one, and is deleted again.
    pub(super) fn waits_for(&self, watch: usize) -> Option<i64> {
        let mut revisions = self.events.iter().map(Event::revision);
        let first = revisions.find(|revision| *revision >= self.next_revisions[watch]);
        first.filter(|_| self.first_of(watch).is_none())
    }

    /// Declares that a watch has no further events up to this revision.
    pub(super) fn skip_to(&mut self, watch: usize, revision: i64) {
        self.next_revisions[watch] = self.next_revisions[watch].max(revision + 1);
    }

    /// Takes the events of the revisions that all of these watches have reached.
    pub(super) fn take_complete(&mut self, watches: &[usize]) -> Vec<Event> {
        let next_revisions = watches.iter().map(|watch| self.next_revisions[*watch]);
        let incomplete = next_revisions.min().unwrap_or(i64::MAX);
        let count = self
            .events
            .partition_point(|event| event.revision() < incomplete);
        self.events.drain(..count).collect()
    }

    /// The revisions from which new watches deliver all events that have not been taken.
    pub(super) fn resume_revisions(&self) -> Vec<i64> {
        let watches = self.next_revisions.iter().enumerate();
        watches
            .map(|(watch, next)| self.first_of(watch).map_or(*next, Event::revision))
            .collect()
    }

    fn first_of(&self, watch: usize) -> Option<&Event> {
        self.events.iter().find(|event| event.watch == watch)
    }
}
