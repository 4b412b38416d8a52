//! Reads history for the watches of a stream that are not synced.
//!
//! One round reads one chunk of history for all of these watches. The chunk begins at the lowest
//! revision that one of them still needs. Recent events come from memory, older ones from the
//! storage engine. The size of a chunk is limited in revisions and in bytes. A watch that has
//! received all events joins the hub.

use std::{collections::BTreeMap, sync::Arc};

use catena_api::EventType;
use prost::Message;

use super::{
    delivery::{Delivery, DeliveryKind},
    event::EventBatch,
    stream::{Phase, Watch, WatchStream},
};
use crate::{
    Fatal,
    backend::Visit,
    mvcc::{Key, KeyChange, Revision},
    state_machine::State,
};

/// Maximum number of revisions in one round, and so in one response. The value is etcd's.
const REVISIONS_MAX: usize = 1000;

/// Maximum bytes of history that one round reads. It also limits the events that a watch receives
/// in a round, which are larger than the history if they contain previous pairs. A single revision
/// may exceed the limit, since its events stay together.
const BYTES_MAX: usize = 4 << 20;

/// A part of the history. It contains every event from the requested revision up to `last`.
struct HistoryChunk {
    batches: Vec<Arc<EventBatch>>,
    last: i64,
}

impl WatchStream {
    pub(super) fn catch_up(
        &mut self,
        bytes_max: usize,
        deliveries: &mut Vec<Delivery>,
    ) -> Result<(), Fatal> {
        let from = self.watches.values().filter_map(|watch| watch.cursor());
        let Some(from) = from.min() else {
            return Ok(());
        };

        let recent = self.shared.hub().recent(from, REVISIONS_MAX);
        let state = self.shared.load();
        let from = from.max(state.metadata.compacted);
        let chunk = match recent {
            Some((batches, last)) => HistoryChunk { batches, last },
            None => read(&state, from)?,
        };

        let mut bytes = 0;
        let ids: Vec<i64> = self.watches.keys().copied().collect();
        for watch_id in ids {
            if bytes > bytes_max {
                break;
            }
            if let Some(delivery) = self.advance(watch_id, &chunk, &state, &mut bytes)? {
                deliveries.push(delivery);
            }
            self.try_join(watch_id, &state);
        }
        Ok(())
    }

    /// Delivers the events of a chunk to one watch, and advances the watch.
    fn advance(
        &mut self,
        watch_id: i64,
        chunk: &HistoryChunk,
        state: &State,
        bytes: &mut usize,
    ) -> Result<Option<Delivery>, Fatal> {
        let Some(watch) = self.watches.get_mut(&watch_id) else {
            return Ok(None);
        };
        let Some(next) = watch.cursor() else {
            return Ok(None);
        };

        if next < state.metadata.compacted {
            watch.phase = Phase::Compacted;
            self.catching_up -= 1;
            return Ok(Some(Delivery {
                watch_id,
                revision: 0,
                kind: DeliveryKind::Compacted {
                    compact_revision: state.metadata.compacted,
                },
            }));
        }
        if next > chunk.last {
            return Ok(None);
        }

        let mut events = Vec::new();
        let mut last = chunk.last;
        let first = chunk.batches.partition_point(|batch| batch.revision < next);
        for batch in &chunk.batches[first..] {
            for event in batch.events() {
                if watch.filters.pass(event.kind()) && watch.interval.contains(event.key()) {
                    let event = match watch.prev_kv {
                        true => event.with_previous(state)?,
                        false => event.plain(),
                    };
                    *bytes += event.encoded_len();
                    events.push(event);
                }
            }

            if *bytes >= BYTES_MAX {
                last = batch.revision;
                break;
            }
        }

        watch.phase = Phase::CatchingUp { next: last + 1 };
        if events.is_empty() {
            return Ok(None);
        }

        watch.had_events = true;
        Ok(Some(Delivery {
            watch_id,
            revision: state.metadata.revision,
            kind: DeliveryKind::Events {
                events,
                fragment: watch.fragment,
            },
        }))
    }

    /// Lets a watch join the hub if it has received the whole history.
    fn try_join(&mut self, watch_id: i64, state: &State) {
        let Some(watch) = self.watches.get(&watch_id) else {
            return;
        };
        let Some(next) = watch
            .cursor()
            .filter(|next| *next > state.metadata.revision)
        else {
            return;
        };

        let watcher = self.synced_watcher(watch, next);
        if !self.shared.hub().join(&watcher) {
            return;
        }
        if let Some(watch) = self.watches.get_mut(&watch_id) {
            watch.phase = Phase::Synced(watcher);
            self.catching_up -= 1;
        }
    }
}

impl Watch {
    /// The next revision to read, if the watch is catching up.
    fn cursor(&self) -> Option<i64> {
        match self.phase {
            Phase::CatchingUp { next } => Some(next),
            Phase::Synced(_) | Phase::Compacted => None,
        }
    }
}

/// Reads history from the records of a state.
fn read(state: &State, from: i64) -> Result<HistoryChunk, Fatal> {
    let mut revisions: BTreeMap<i64, Vec<KeyChange>> = BTreeMap::new();
    let (mut bytes, mut last) = (0, state.metadata.revision);
    let first = Revision::first(from);
    state.records.scan(
        first,
        state.metadata.revision,
        &mut |revision, tombstone, record| {
            let is_new = !revisions.contains_key(&revision.main);
            if is_new && (revisions.len() >= REVISIONS_MAX || bytes >= BYTES_MAX) {
                last = revision.main - 1;
                return Visit::Stop;
            }

            bytes += record.bytes().len();
            revisions.entry(revision.main).or_default().push(KeyChange {
                key: Key::from(record.key()),
                kind: match tombstone {
                    true => EventType::Delete,
                    false => EventType::Put,
                },
                kv: record.to_key_value(),
                lease: 0,
            });
            Visit::Continue
        },
    )?;

    let batch = |(revision, changes)| Arc::new(EventBatch::new(revision, changes));
    Ok(HistoryChunk {
        batches: revisions.into_iter().map(batch).collect(),
        last,
    })
}
