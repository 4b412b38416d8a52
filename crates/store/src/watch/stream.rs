//! A watch stream and its watches.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use catena_api::etcd::etcdserverpb::{self as pb, watch_create_request::FilterType};

use super::{
    delivery::{Delivery, DeliveryKind, header},
    event::EventBatch,
    queue::{EventIndexes, QueueItem, Ready, Scope, WatchQueue, WatcherId},
    synced_watcher::{EventFilters, SyncedWatcher},
};
use crate::{
    AuthError, Fatal, Identity, Operation, ReadCost, ReadMeter, mvcc::Interval,
    state_machine::SharedState,
};

/// Maximum number of watches on one stream. Each takes a few hundred bytes, so millions of them on
/// one connection must be impossible.
const STREAM_WATCHES_MAX: usize = 1 << 16;

/// Reasons for refusing a watch. The first three are the texts of etcd. etcd has no limit on the
/// number of watches.
const NEGATIVE_START: &str = "etcdserver: mvcc: required revision has been compacted";
const EMPTY_RANGE: &str = "mvcc: watcher range is empty";
const DUPLICATE_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";
const TOO_MANY_ON_STREAM: &str = "etcdserver: too many watches on one stream";
const TOO_MANY_ON_MEMBER: &str = "etcdserver: too many watches on this member";

/// The watches of one client stream.
///
/// The owner calls `create`, `cancel`, `progress` and `tick` when the client or the clock demands
/// it, and `poll` whenever `ready` or `poll_ready` reports something. Dropping the stream ends all
/// its watches.
pub struct WatchStream {
    pub(super) shared: Arc<SharedState>,
    queue: Arc<WatchQueue>,
    pub(super) watches: BTreeMap<i64, Watch>,
    next_auto_id: i64,
    /// The ids of the watches that are catching up.
    pub(super) catching_up: BTreeSet<i64>,
    /// The next round of catching up begins with this id, or the next higher one.
    pub(super) next_turn: i64,
    /// The ids of the watches that a compaction has ended, or whose start may still be in the future.
    /// A progress request checks only these.
    pub(super) maybe_inactive: BTreeSet<i64>,
    /// Counts how often a watch has begun to catch up. A progress notification for the whole stream
    /// is not valid for a watch that has begun to catch up while the notification was in the queue.
    /// So a notification with an older epoch is dropped.
    epoch: u64,
}

/// One watch.
pub(super) struct Watch {
    /// Identifies the watch in the queue.
    id: WatcherId,
    pub(super) interval: Interval,
    pub(super) filters: EventFilters,
    /// The requested start revision; 0 means only new events.
    start: i64,
    pub(super) prev_kv: bool,
    progress_notify: bool,
    pub(super) fragment: bool,
    pub(super) phase: Phase,
    /// Whether events were delivered since the last tick.
    pub(super) had_events: bool,
}

/// Where a watch receives its events from.
#[derive(Debug)]
pub(super) enum Phase {
    /// From the hub.
    Synced(Arc<SyncedWatcher>),
    /// From the history, starting at revision `next`.
    CatchingUp { next: i64 },
    /// The watch receives no more events, because a compaction has removed some that it still
    /// needed.
    Compacted,
}

/// The keys that a watch receives. An empty key stands for the lowest key.
pub(crate) fn interval_of(request: &pb::WatchCreateRequest) -> Interval {
    // The keys are copied, because they may share the memory of a whole network buffer, which
    // would be kept as long as the watch.
    let key = match request.key.is_empty() {
        true => Bytes::from_static(b"\0"),
        false => Bytes::copy_from_slice(&request.key),
    };
    Interval::new(&key, &Bytes::copy_from_slice(&request.range_end))
}

impl WatchStream {
    pub(crate) fn new(shared: Arc<SharedState>, queue_bytes: usize) -> Self {
        Self {
            shared,
            queue: Arc::new(WatchQueue::new(queue_bytes)),
            watches: BTreeMap::new(),
            next_auto_id: 0,
            catching_up: BTreeSet::new(),
            next_turn: i64::MIN,
            maybe_inactive: BTreeSet::new(),
            epoch: 0,
        }
    }

    /// Creates a watch. Returns the response to the client, in which only cluster id, member id and
    /// term are missing. It must be sent before anything that `poll` returns. If the watch is
    /// refused, the response has `created` and `canceled` set and the id -1.
    pub fn create(&mut self, request: &pb::WatchCreateRequest) -> pb::WatchResponse {
        let interval = interval_of(request);
        let refusal = if request.start_revision < 0 {
            Some(NEGATIVE_START)
        } else if interval.is_empty() {
            Some(EMPTY_RANGE)
        } else if request.watch_id != 0 && self.watches.contains_key(&request.watch_id) {
            Some(DUPLICATE_ID)
        } else if self.watches.len() >= STREAM_WATCHES_MAX {
            Some(TOO_MANY_ON_STREAM)
        } else if !self.shared.hub().reserve_watch() {
            Some(TOO_MANY_ON_MEMBER)
        } else {
            None
        };

        if let Some(reason) = refusal {
            return self.refuse(reason.into());
        }

        let watch_id = self.choose_id(request.watch_id);
        let revision = self.add(watch_id, interval, request);
        pb::WatchResponse {
            header: header(revision),
            watch_id,
            created: true,
            ..Default::default()
        }
    }

    /// The response to a request for a watch that is not created.
    pub fn refuse(&self, cancel_reason: String) -> pb::WatchResponse {
        pb::WatchResponse {
            header: header(self.shared.hub().revision()),
            watch_id: -1,
            created: true,
            canceled: true,
            cancel_reason,
            ..Default::default()
        }
    }

    /// The ids of the watches that `identity` may not read now, with the reasons.
    pub fn forbidden(&self, identity: &Identity) -> Vec<(i64, AuthError)> {
        let state = self.shared.load();
        let refusal = |(&watch_id, watch): (&i64, &Watch)| {
            let range = pb::RangeRequest {
                key: watch.interval.start.clone(),
                range_end: watch.interval.range_end(),
                ..Default::default()
            };
            let permitted = state.metadata.authorize(identity, Operation::Range(&range));
            Some((watch_id, permitted.err()?))
        };
        self.watches.iter().filter_map(refusal).collect()
    }

    fn choose_id(&mut self, wanted: i64) -> i64 {
        if wanted != 0 {
            return wanted;
        }
        while self.watches.contains_key(&self.next_auto_id) {
            self.next_auto_id += 1;
        }
        self.next_auto_id += 1;
        self.next_auto_id - 1
    }

    /// Adds a watch. Returns the current revision.
    fn add(&mut self, watch_id: i64, interval: Interval, request: &pb::WatchCreateRequest) -> i64 {
        let filtered = |filter: FilterType| request.filters.contains(&(filter as i32));
        let filters = EventFilters {
            no_put: filtered(FilterType::Noput),
            no_delete: filtered(FilterType::Nodelete),
        };

        let mut hub = self.shared.hub();
        let revision = hub.revision();
        let watcher_id = WatcherId {
            serial: hub.new_serial(),
            watch_id,
        };
        let start = match request.start_revision {
            0 => revision + 1,
            start => start,
        };

        let phase = if start > revision {
            let queue = self.queue.clone();
            let watcher = SyncedWatcher::new(watcher_id, interval.clone(), start, filters, queue);
            let watcher = Arc::new(watcher);
            hub.join(&watcher);
            Phase::Synced(watcher)
        } else {
            self.catching_up.insert(watch_id);
            self.epoch += 1;
            Phase::CatchingUp { next: start }
        };
        drop(hub);

        if request.start_revision > revision {
            self.maybe_inactive.insert(watch_id);
        }

        let watch = Watch {
            id: watcher_id,
            interval,
            filters,
            start: request.start_revision,
            prev_kv: request.prev_kv,
            progress_notify: request.progress_notify,
            fragment: request.fragment,
            phase,
            had_events: false,
        };

        self.watches.insert(watch_id, watch);
        revision
    }

    /// Cancels a watch. Returns `None` if there is no watch with this id.
    pub fn cancel(&mut self, watch_id: i64) -> Option<pb::WatchResponse> {
        let watch = self.watches.remove(&watch_id)?;
        self.catching_up.remove(&watch_id);
        self.maybe_inactive.remove(&watch_id);

        let mut hub = self.shared.hub();
        hub.release_watches(1);
        if let Phase::Synced(watcher) = &watch.phase {
            hub.remove([watcher]);
        }
        Some(pb::WatchResponse {
            header: header(hub.revision()),
            watch_id,
            canceled: true,
            ..Default::default()
        })
    }

    /// Handles a progress request. If all watches are synced and have started, queues a progress
    /// notification for the whole stream, after the events that are queued already. Otherwise
    /// nothing happens.
    pub fn progress(&mut self) {
        let hub = self.shared.hub();
        let revision = hub.revision();
        while let Some(watch_id) = self.maybe_inactive.first() {
            let watch = self.watches.get(watch_id);
            if watch.is_some_and(|watch| !watch.accepts_progress(revision)) {
                return;
            }
            self.maybe_inactive.pop_first();
        }

        let are_all_synced = self.catching_up.is_empty() && !self.watches.is_empty();
        if are_all_synced && !self.queue.is_progress_full() {
            let epoch = self.epoch;
            self.queue.push_progress(Scope::Stream { epoch }, revision);
        }
    }

    /// Handles a tick of the progress interval. Queues a progress notification for each watch that
    /// has requested them, is synced, and has received no events since the last tick.
    pub fn tick(&mut self) {
        if self.queue.is_progress_full() {
            return;
        }

        let hub = self.shared.hub();
        let revision = hub.revision();
        let notified = self
            .watches
            .values_mut()
            .filter(|watch| watch.progress_notify);
        for watch in notified {
            let had_events = std::mem::take(&mut watch.had_events);
            if !had_events && watch.accepts_progress(revision) {
                self.queue.push_progress(Scope::Watcher(watch.id), revision);
            }
        }
    }

    /// Number of watches, including those that a compaction has ended.
    pub fn len(&self) -> usize {
        self.watches.len()
    }

    /// Whether the stream has no watch.
    pub fn is_empty(&self) -> bool {
        self.watches.is_empty()
    }

    /// Returns the next messages, about `bytes_max` bytes, but at least one if there is any. May
    /// read history from the storage engine.
    pub fn poll(&mut self, bytes_max: usize) -> Result<Vec<Delivery>, Fatal> {
        self.poll_within(bytes_max, &ReadMeter::new(ReadCost::UNLIMITED))
    }

    /// Like [`poll`](Self::poll), but stops before the first message that exceeds the meter's limit.
    /// The next call begins with that message, so it needs a higher limit.
    pub fn poll_within(
        &mut self,
        bytes_max: usize,
        meter: &ReadMeter,
    ) -> Result<Vec<Delivery>, Fatal> {
        if meter.is_exceeded() {
            return Ok(Vec::new());
        }

        let mut items = Vec::new();
        let drained_bytes = self.queue.drain(bytes_max.max(1), &mut items);
        let mut items = items.into_iter();
        let mut deliveries = Vec::with_capacity(items.len());

        let mut bytes = 0;
        // The queue does not know the size of previous pairs, so this may end before the last item.
        while bytes <= bytes_max
            && let Some(item) = items.as_slice().first()
        {
            let delivery = self.deliver(item, meter)?;
            if meter.is_exceeded() {
                break;
            }
            items.next();
            bytes += delivery.as_ref().map_or(0, Delivery::event_bytes);
            deliveries.extend(delivery);
        }

        if items.len() > 0 {
            self.queue.put_back(items);
        }
        if !self.catching_up.is_empty() {
            let bytes_left = bytes_max.saturating_sub(bytes.max(drained_bytes));
            self.catch_up(bytes_left, meter, &mut deliveries)?;
        }
        Ok(deliveries)
    }

    fn deliver(&mut self, item: &QueueItem, meter: &ReadMeter) -> Result<Option<Delivery>, Fatal> {
        match *item {
            QueueItem::Events {
                watcher_id,
                ref batch,
                ref indexes,
            } => match find_watch(&mut self.watches, watcher_id) {
                Some(watch) => deliver_events(watch, batch, indexes, &self.shared, meter),
                None => Ok(None),
            },
            QueueItem::Lagging { watcher_id, next } => {
                if let Some(watch) = find_watch(&mut self.watches, watcher_id) {
                    watch.phase = Phase::CatchingUp { next };
                    self.catching_up.insert(watcher_id.watch_id);
                    self.epoch += 1;
                }
                Ok(None)
            }
            QueueItem::Progress { scope, revision } => {
                let watch_id = match scope {
                    Scope::Stream { epoch } => (epoch == self.epoch).then_some(-1),
                    Scope::Watcher(watcher_id) => {
                        let watch = find_watch(&mut self.watches, watcher_id);
                        watch.map(|watch| watch.id.watch_id)
                    }
                };
                Ok(watch_id.map(|watch_id| Delivery {
                    watch_id,
                    revision,
                    kind: DeliveryKind::Progress,
                }))
            }
        }
    }

    /// The representation of a watch in the hub. The watch has received every event before `next`.
    pub(super) fn synced_watcher(&self, watch: &Watch, next: i64) -> Arc<SyncedWatcher> {
        Arc::new(SyncedWatcher::new(
            watch.id,
            watch.interval.clone(),
            next,
            watch.filters,
            self.queue.clone(),
        ))
    }

    /// Returns what there is to do: whether `poll` may return something, and whether the
    /// [`waker`](Self::waker) was woken. If there is nothing, registers the calling task, in place
    /// of an earlier one, to be woken.
    pub fn poll_ready(&self, cx: &Context<'_>) -> Poll<Ready> {
        let ready = self.queue.poll_ready(cx);
        match (ready, self.catching_up.len()) {
            (_, 0) => ready,
            (Poll::Ready(ready), _) => Poll::Ready(Ready { due: true, ..ready }),
            (Poll::Pending, _) => Poll::Ready(Ready {
                due: true,
                notified: false,
            }),
        }
    }

    /// Waits until there is something to do. Cancel-safe. If several tasks wait, only the last one
    /// is woken.
    pub async fn ready(&self) -> Ready {
        poll_fn(|cx| self.poll_ready(cx)).await
    }

    /// A waker for other events that the owner of the stream waits for, such as requests of the
    /// client. Waking it sets [`Ready::notified`], so the owner need not check those events each
    /// time that the watches have something to send.
    pub fn waker(&self) -> Waker {
        self.queue.clone().into()
    }
}

impl Watch {
    /// Whether the watch may receive a progress notification at `revision`: it is synced, and its
    /// start revision is not later.
    fn accepts_progress(&self, revision: i64) -> bool {
        match &self.phase {
            Phase::Synced(watcher) => !watcher.is_lagging() && revision >= self.start,
            Phase::CatchingUp { .. } | Phase::Compacted => false,
        }
    }
}

/// The watch, unless it was cancelled. Another watch may have the same `watch_id` by now.
fn find_watch(watches: &mut BTreeMap<i64, Watch>, watcher_id: WatcherId) -> Option<&mut Watch> {
    let watch = watches.get_mut(&watcher_id.watch_id)?;
    (watch.id == watcher_id).then_some(watch)
}

/// The message with the events of a batch that the hub has selected.
fn deliver_events(
    watch: &mut Watch,
    batch: &EventBatch,
    indexes: &EventIndexes,
    shared: &SharedState,
    meter: &ReadMeter,
) -> Result<Option<Delivery>, Fatal> {
    // One revision can have any number of events, if it deletes a range.
    if let EventIndexes::Many(indexes) = indexes
        && !meter.visit_keys(indexes.len())
    {
        return Ok(None);
    }

    watch.had_events = true;
    let indexes = indexes.as_slice().iter();
    let selected = indexes.filter_map(|index| batch.event(*index as usize));
    let events = match watch.prev_kv {
        false => selected.map(|event| event.plain()).collect(),
        true => {
            let state = shared.load();
            let view = state.metered_view(meter);
            let events = selected
                .take_while(|_| !meter.is_exceeded())
                .map(|event| event.with_previous(&view));
            events.collect::<Result<_, Fatal>>()?
        }
    };

    Ok(Some(Delivery {
        watch_id: watch.id.watch_id,
        revision: batch.revision,
        kind: DeliveryKind::Events {
            events,
            fragment: watch.fragment,
        },
    }))
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        let mut hub = self.shared.hub();
        hub.release_watches(self.watches.len());
        hub.remove(
            self.watches
                .values()
                .filter_map(|watch| match &watch.phase {
                    Phase::Synced(watcher) => Some(watcher),
                    Phase::CatchingUp { .. } | Phase::Compacted => None,
                }),
        );
    }
}
