//! Reads history for the watches of a stream that are not synced.
//!
//! In one round, these watches take turns, and each receives one chunk of its own history. The chunk
//! comes from the recent events in memory, or from the [index and the records](ReadView::changes).
//! A watch that has received all events joins the hub.

use std::sync::Arc;

use catena_api::Event;
use prost::Message;

use super::{
    delivery::{Delivery, DeliveryKind},
    event::EventBatch,
    stream::{Phase, Watch, WatchStream},
};
use crate::{Fatal, ReadMeter, mvcc::ReadView};

/// A round ends after the watch with which it has visited this many keys.
const ROUND_KEYS_MAX: usize = 16 << 10;

/// The events of several revisions in one response have at most this size. With its header, the
/// response then fits into the 4 MiB that gRPC clients accept by default.
const RESPONSE_BYTES_MAX: usize = (4 << 20) - 1024;

/// The tag and the length that precede each event in a response.
const EVENT_PREFIX_BYTES: usize = 5;

/// A part of the history. It contains every event of a watch up to the revision `last`.
struct HistoryChunk {
    batches: Vec<Arc<EventBatch>>,
    last: i64,
}

impl WatchStream {
    /// Runs one round.
    pub(super) fn catch_up(
        &mut self,
        bytes_max: usize,
        meter: &ReadMeter,
        deliveries: &mut Vec<Delivery>,
    ) -> Result<(), Fatal> {
        let keys_max = meter.spent().keys + ROUND_KEYS_MAX;
        let mut bytes = 0;

        while let Some(&watch_id) = self.catching_up.range(self.next_turn..).next() {
            self.next_turn = watch_id;
            if bytes > bytes_max || meter.spent().keys > keys_max || !meter.visit_keys(1) {
                return Ok(());
            }

            let delivery = self.advance(watch_id, meter)?;
            if meter.is_exceeded() {
                return Ok(());
            }
            bytes += delivery.as_ref().map_or(0, Delivery::event_bytes);
            deliveries.extend(delivery);

            let Some(next_turn) = watch_id.checked_add(1) else {
                break;
            };
            self.next_turn = next_turn;
        }

        self.next_turn = i64::MIN;
        Ok(())
    }

    /// Delivers the next chunk to a watch. If that exceeds the meter, the watch stays as it is.
    fn advance(&mut self, watch_id: i64, meter: &ReadMeter) -> Result<Option<Delivery>, Fatal> {
        let Some(watch) = self.watches.get_mut(&watch_id) else {
            return Ok(None);
        };
        let Phase::CatchingUp { next } = watch.phase else {
            return Ok(None);
        };

        // The state is loaded second, so that it has the previous pairs of all recent events.
        let recent = self.shared.hub().recent_for(&watch.interval, next);
        let state = self.shared.load();
        let view = state.metered_view(meter);

        if next < view.compacted {
            watch.phase = Phase::Compacted;
            self.catching_up.remove(&watch_id);
            self.maybe_inactive.insert(watch_id);
            return Ok(Some(Delivery {
                watch_id,
                revision: 0,
                kind: DeliveryKind::Compacted {
                    compact_revision: view.compacted,
                },
            }));
        }

        let chunk = match recent {
            Some((batches, last)) => {
                if !meter.visit_keys(batches.iter().map(|batch| batch.event_count()).sum()) {
                    return Ok(None);
                }
                HistoryChunk { batches, last }
            }
            None => watch.read_history(&view, next)?,
        };
        let (events, last) = watch.select_events(&chunk, &view)?;
        if meter.is_exceeded() {
            return Ok(None);
        }

        // A watch that starts in the future is ahead of every chunk.
        let next = next.max(last + 1);
        watch.phase = Phase::CatchingUp { next };
        watch.had_events |= !events.is_empty();
        let fragment = watch.fragment;
        if next > view.revision {
            self.try_join(watch_id, next);
        }

        Ok((!events.is_empty()).then_some(Delivery {
            watch_id,
            revision: view.revision,
            kind: DeliveryKind::Events { events, fragment },
        }))
    }

    /// Lets a watch join the hub, unless many revisions were added while it read its last chunk.
    fn try_join(&mut self, watch_id: i64, next: i64) {
        let Some(watch) = self.watches.get(&watch_id) else {
            return;
        };

        let watcher = self.synced_watcher(watch, next);
        if !self.shared.hub().join(&watcher) {
            return;
        }
        if let Some(watch) = self.watches.get_mut(&watch_id) {
            watch.phase = Phase::Synced(watcher);
            self.catching_up.remove(&watch_id);
        }
    }
}

impl Watch {
    fn read_history(&self, view: &ReadView<'_>, from: i64) -> Result<HistoryChunk, Fatal> {
        let chunk = view.changes(&self.interval, from)?;
        let batch = |(revision, changes)| Arc::new(EventBatch::new(revision, changes));
        Ok(HistoryChunk {
            batches: chunk.revisions.into_iter().map(batch).collect(),
            last: chunk.next.main - 1,
        })
    }

    /// The events of a chunk that the watch wants, and the revision up to which they are complete.
    /// This is before the end of the chunk if they do not fit into one response.
    fn select_events(
        &self,
        chunk: &HistoryChunk,
        view: &ReadView<'_>,
    ) -> Result<(Vec<Event>, i64), Fatal> {
        let mut events = Vec::new();
        let mut bytes = 0;

        for batch in &chunk.batches {
            let earlier_events = events.len();
            for event in batch.events().take_while(|_| !view.is_stopped()) {
                if self.filters.pass(event.kind()) && self.interval.contains(event.key()) {
                    let event = if self.prev_kv {
                        event.with_previous(view)?
                    } else {
                        event.plain()
                    };
                    bytes += EVENT_PREFIX_BYTES + event.encoded_len();
                    events.push(event);
                }
            }

            if bytes > RESPONSE_BYTES_MAX {
                // A revision is never split, so one that is too large by itself is sent whole.
                if earlier_events == 0 {
                    return Ok((events, batch.revision));
                }
                events.truncate(earlier_events);
                return Ok((events, batch.revision - 1));
            }
        }
        Ok((events, chunk.last))
    }
}
