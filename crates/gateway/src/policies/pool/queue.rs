//! [`Queue`]: which waiting request is served next.
//!
//! It follows CoDel ("controlled delay") and Facebook's adaptive LIFO. A queue that is sometimes
//! empty absorbs peaks, so its requests are served in order. A *standing queue*, which has not been
//! empty for [`STANDING`], only delays all requests. Then the newest request is served first,
//! because its client is most likely to be still waiting. The others are dropped, unless they are
//! very new.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// A queue that has not been empty for this time is a standing queue: there are more requests than
/// the workers can serve.
const STANDING: Duration = Duration::from_millis(100);

/// How long requests may wait in a standing queue.
const STANDING_WAIT_MAX: Duration = Duration::from_millis(5);

/// A queue.
pub(super) struct Queue<T> {
    /// In the order of their ids.
    entries: VecDeque<Entry<T>>,
    next_id: u64,
    /// The time since which the queue has not been empty.
    occupied_since: Option<Instant>,
}

struct Entry<T> {
    id: u64,
    since: Instant,
    item: T,
}

impl<T> Queue<T> {
    pub(super) fn new() -> Self {
        Self {
            entries: VecDeque::new(),
            next_id: 0,
            occupied_since: None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Adds an entry. Returns its id, for [`remove`](Self::remove).
    pub(super) fn push(&mut self, item: T, now: Instant) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        self.entries.push_back(Entry {
            id,
            since: now,
            item,
        });
        self.occupied_since.get_or_insert(now);
        id
    }

    /// The next entry to serve. Entries that have waited for too long are dropped.
    pub(super) fn pop(&mut self, now: Instant) -> Option<T> {
        let age = |since| now.saturating_duration_since(since);
        let is_standing = self
            .occupied_since
            .is_some_and(|since| age(since) >= STANDING);
        let next = match is_standing {
            true => self.entries.pop_back(),
            false => self.entries.pop_front(),
        };
        if is_standing {
            self.entries
                .retain(|entry| age(entry.since) <= STANDING_WAIT_MAX);
        }
        self.after_removal();
        next.map(|entry| entry.item)
    }

    /// Removes an entry, if it is still there.
    pub(super) fn remove(&mut self, id: u64) {
        if let Ok(index) = self.entries.binary_search_by_key(&id, |entry| entry.id) {
            self.entries.remove(index);
            self.after_removal();
        }
    }

    fn after_removal(&mut self) {
        if self.entries.is_empty() {
            self.occupied_since = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use super::*;

    /// The rules, with the whole history instead of a state.
    #[derive(Default)]
    struct Reference {
        /// Id and arrival in milliseconds.
        entries: Vec<(u64, u64)>,
        /// The length of the queue after each event, and the time of the event.
        lengths: Vec<(usize, u64)>,
        /// How often the newest of several entries was served.
        newest_first: u32,
    }

    impl Reference {
        fn pop(&mut self, now: u64) -> Option<u64> {
            let occupied = self.lengths.iter().rev().take_while(|(len, _)| *len > 0);
            let is_standing = occupied.last().is_some_and(|(_, since)| now - since >= 100);
            let next = match is_standing {
                _ if self.entries.is_empty() => None,
                true => self.entries.pop(),
                false => Some(self.entries.remove(0)),
            };
            if is_standing {
                self.newest_first += u32::from(!self.entries.is_empty());
                self.entries.retain(|(_, since)| now - since <= 5);
            }
            next.map(|(id, _)| id)
        }
    }

    #[test]
    fn entries_are_served_and_dropped_by_the_rules() {
        let start = Instant::now();
        let mut newest_first = 0;
        for seed in 0..200 {
            let mut rng = SmallRng::seed_from_u64(seed);
            let (mut queue, mut reference) = (Queue::new(), Reference::default());
            let (mut now, mut id) = (0, 0);
            for step in 0..1000 {
                now += rng.random_range(0..6);
                let at = start + Duration::from_millis(now);
                match rng.random_range(0..20) {
                    0..=9 => {
                        assert_eq!(queue.push(id, at), id);
                        reference.entries.push((id, now));
                        id += 1;
                    }
                    10..=18 => {
                        let next = reference.pop(now);
                        assert_eq!(queue.pop(at), next, "seed {seed}, step {step}");
                    }
                    _ => {
                        let any = rng.random_range(0..=id);
                        queue.remove(any);
                        reference.entries.retain(|(id, _)| *id != any);
                    }
                }
                assert_eq!(queue.len(), reference.entries.len(), "seed {seed}");
                reference.lengths.push((reference.entries.len(), now));
            }
            newest_first += reference.newest_first;
        }
        assert!(newest_first > 0, "no history has a standing queue");
    }
}
