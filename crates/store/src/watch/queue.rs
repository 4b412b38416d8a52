//! The queue between the hub and one watch stream.

use std::{
    collections::VecDeque,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
};

use parking_lot::{Mutex, MutexGuard};

use super::event::EventBatch;

/// Overhead of an item beside its events.
const ITEM_OVERHEAD_BYTES: usize = 64;

/// Number of queued progress notifications from which on further requests and ticks are ignored, as
/// in etcd when its queue is full. One tick may add a notification for each watch of the stream.
const PROGRESS_ITEMS_MAX: usize = 128;

/// Identifies a watch in the queue of its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct WatcherId {
    /// Unique over all streams. Never used again.
    pub(super) serial: u64,
    /// The id within the stream. After the watch was cancelled, another one can get the same id.
    pub(super) watch_id: i64,
}

/// Indexes of events in a batch, in ascending order. Most batches have one event and many watchers,
/// so a single index needs no allocation.
#[derive(Clone, Debug)]
pub(super) enum EventIndexes {
    One(u32),
    Many(Box<[u32]>),
}

/// An item of the queue. Items are in the order in which they have to be processed.
#[derive(Debug)]
pub(super) enum QueueItem {
    /// Events of one revision for one watcher.
    Events {
        watcher_id: WatcherId,
        batch: Arc<EventBatch>,
        indexes: EventIndexes,
    },
    /// The hub has removed the watcher. It has to read history from the revision `next` on.
    Lagging { watcher_id: WatcherId, next: i64 },
    /// A progress notification.
    Progress { scope: Scope, revision: i64 },
}

/// The recipient of a progress notification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    Watcher(WatcherId),
    /// All watches of the stream. The notification is valid only as long as the stream has this
    /// epoch.
    Stream {
        epoch: u64,
    },
}

/// Usage of the queue of one stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WatchQueueUsage {
    /// Number of items with events.
    pub items: usize,
    /// Memory of these items. Items of the same transaction share its events.
    pub bytes: usize,
}

/// The queue of one stream. The hub adds items, the stream removes them.
///
/// Events are accepted only up to a total size. A single item may exceed it. Items without events
/// are always accepted. An item keeps all events of its transaction in memory, even if its watcher
/// wants only one of them, so all of them count. They count once for all watchers of the stream.
#[derive(Debug)]
pub(super) struct WatchQueue {
    state: Mutex<QueueState>,
    bytes_max: usize,
}

/// The contents of the queue.
///
/// For each event the hub accesses the queues of all its watchers, and later each stream accesses
/// its own. None of this memory is in a CPU cache by then. So the number of accessed cache lines
/// determines the cost.
#[derive(Debug, Default)]
struct QueueState {
    /// The first item. It is stored inline, because mostly there is no other.
    first: Option<QueueItem>,
    /// The other items. Empty if there is no first one.
    others: VecDeque<QueueItem>,
    /// Memory of all items.
    bytes: usize,
    progress: usize,
    notified: bool,
    /// The task to wake when something happens. Woken once.
    waker: Option<Waker>,
}

/// What a stream has to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ready {
    /// [`WatchStream::poll`](super::WatchStream::poll) may return something.
    pub due: bool,
    /// The stream's [`waker`](super::WatchStream::waker) was woken since the last call.
    pub notified: bool,
}

impl QueueState {
    fn last(&self) -> Option<&QueueItem> {
        self.others.back().or(self.first.as_ref())
    }

    fn push(&mut self, item: QueueItem) {
        self.bytes += item.memory(self.last());
        match self.first {
            None => self.first = Some(item),
            Some(_) => self.others.push_back(item),
        }
    }

    fn pop(&mut self) -> Option<QueueItem> {
        let item = self.first.take()?;
        self.first = self.others.pop_front();
        self.bytes -= item.memory(self.first.as_ref());
        Some(item)
    }

    /// Reverts [`pop`](Self::pop).
    fn push_front(&mut self, item: QueueItem) {
        self.bytes += item.memory(self.first.as_ref());
        if let Some(next) = self.first.replace(item) {
            self.others.push_front(next);
        }
    }
}

impl EventIndexes {
    pub(super) fn as_slice(&self) -> &[u32] {
        match self {
            Self::One(index) => std::slice::from_ref(index),
            Self::Many(indexes) => indexes,
        }
    }
}

impl From<Vec<u32>> for EventIndexes {
    fn from(indexes: Vec<u32>) -> Self {
        match indexes[..] {
            [index] => Self::One(index),
            _ => Self::Many(indexes.into()),
        }
    }
}

impl QueueItem {
    /// Bytes that the item delivers: the events that its watcher wants, and the overhead.
    pub(super) fn bytes(&self) -> usize {
        let events = match self {
            QueueItem::Events { batch, indexes, .. } => {
                let events = indexes.as_slice().iter();
                let events = events.filter_map(|index| batch.event(*index as usize));
                events.map(|event| event.bytes()).sum()
            }
            QueueItem::Lagging { .. } | QueueItem::Progress { .. } => 0,
        };
        events + ITEM_OVERHEAD_BYTES
    }

    /// Memory that is in use only because of this item. Adjacent items with the same batch share
    /// it. `neighbour` is the previous item when this one is added at the end of the queue, and the
    /// next item when it is removed from the front.
    fn memory(&self, neighbour: Option<&QueueItem>) -> usize {
        let events = match (self, neighbour) {
            (Self::Events { batch, .. }, Some(Self::Events { batch: shared, .. }))
                if Arc::ptr_eq(batch, shared) =>
            {
                0
            }
            (Self::Events { batch, .. }, _) => batch.bytes,
            (Self::Lagging { .. } | Self::Progress { .. }, _) => 0,
        };
        events + ITEM_OVERHEAD_BYTES
    }
}

impl WatchQueue {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            state: Mutex::default(),
            bytes_max,
        }
    }

    /// Adds events. Returns false if the queue is full.
    pub(super) fn push_events(
        &self,
        watcher_id: WatcherId,
        batch: &Arc<EventBatch>,
        indexes: EventIndexes,
    ) -> bool {
        let item = QueueItem::Events {
            watcher_id,
            batch: batch.clone(),
            indexes,
        };
        let state = self.state.lock();
        if state.bytes > 0 && state.bytes + item.memory(state.last()) > self.bytes_max {
            return false;
        }
        push(state, item);
        true
    }

    /// Adds the notice that the hub has removed a watcher. There is at most one for each watcher,
    /// so it is accepted by a full queue too.
    pub(super) fn push_lagging(&self, watcher_id: WatcherId, next: i64) {
        push(self.state.lock(), QueueItem::Lagging { watcher_id, next });
    }

    /// Whether the client has to read progress notifications before further ones are added.
    pub(super) fn is_progress_full(&self) -> bool {
        self.state.lock().progress >= PROGRESS_ITEMS_MAX
    }

    /// Adds a progress notification.
    pub(super) fn push_progress(&self, scope: Scope, revision: i64) {
        let mut state = self.state.lock();
        state.progress += 1;
        push(state, QueueItem::Progress { scope, revision });
    }

    /// Moves items to `taken`, until they deliver `bytes_max` bytes or the queue is empty. Returns
    /// the delivered bytes.
    pub(super) fn drain(&self, bytes_max: usize, taken: &mut Vec<QueueItem>) -> usize {
        let mut state = self.state.lock();
        let mut bytes = 0;
        while bytes < bytes_max {
            let Some(item) = state.pop() else {
                break;
            };
            bytes += item.bytes();
            state.progress -= usize::from(matches!(item, QueueItem::Progress { .. }));
            taken.push(item);
        }
        bytes
    }

    /// Puts drained items back to the front of the queue, in the same order. If the hub has added
    /// others meanwhile, the queue may exceed its size by these items.
    pub(super) fn put_back(&self, items: impl DoubleEndedIterator<Item = QueueItem>) {
        let mut state = self.state.lock();
        for item in items.rev() {
            state.progress += usize::from(matches!(item, QueueItem::Progress { .. }));
            state.push_front(item);
        }
    }

    /// Current usage of the queue.
    pub(super) fn memory_usage(&self) -> WatchQueueUsage {
        let mut usage = WatchQueueUsage::default();
        let state = self.state.lock();
        let mut previous = None;
        for item in state.first.iter().chain(&state.others) {
            if matches!(item, QueueItem::Events { .. }) {
                usage.items += 1;
                usage.bytes += item.memory(previous);
                previous = Some(item);
            }
        }
        usage
    }

    /// Returns what there is to do. If there is nothing, registers the calling task, in place of an
    /// earlier one, to be woken once.
    pub(super) fn poll_ready(&self, cx: &Context<'_>) -> Poll<Ready> {
        let mut state = self.state.lock();
        let ready = Ready {
            due: state.first.is_some(),
            notified: std::mem::take(&mut state.notified),
        };
        if ready.due || ready.notified {
            return Poll::Ready(ready);
        }
        let is_known = |waker: &Waker| waker.will_wake(cx.waker());
        if !state.waker.as_ref().is_some_and(is_known) {
            state.waker = Some(cx.waker().clone());
        }
        Poll::Pending
    }
}

impl Wake for WatchQueue {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.notified = true;
        wake(state);
    }
}

/// Adds an item and wakes the registered task.
fn push(mut state: MutexGuard<'_, QueueState>, item: QueueItem) {
    state.push(item);
    wake(state);
}

/// Wakes the registered task after the lock is released.
fn wake(mut state: MutexGuard<'_, QueueState>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use bytes::Bytes;
    use catena_api::{EventType, KeyValueView};

    use super::*;
    use crate::mvcc::KeyChange;

    #[derive(Default)]
    struct WakeCounter(AtomicUsize);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    impl WakeCounter {
        fn times(&self) -> usize {
            self.0.load(Ordering::Relaxed)
        }
    }

    fn mark_lagging(queue: &WatchQueue, next: i64) {
        let watcher_id = WatcherId {
            serial: 1,
            watch_id: 0,
        };
        queue.push_lagging(watcher_id, next);
    }

    fn drained(queue: &WatchQueue, bytes_max: usize) -> Vec<i64> {
        let mut items = Vec::new();
        let bytes = queue.drain(bytes_max, &mut items);
        assert_eq!(bytes, items.iter().map(QueueItem::bytes).sum::<usize>());
        let next = items.iter().map(|item| match item {
            QueueItem::Lagging { next, .. } => *next,
            QueueItem::Events { .. } | QueueItem::Progress { .. } => panic!("{item:?}"),
        });
        next.collect()
    }

    #[test]
    fn partial_drains_keep_the_order_of_items() {
        let queue = WatchQueue::new(0);
        (1..=3).for_each(|next| mark_lagging(&queue, next));
        assert_eq!(drained(&queue, 1), [1]);
        mark_lagging(&queue, 4);
        assert_eq!(drained(&queue, 2 * ITEM_OVERHEAD_BYTES), [2, 3]);
        mark_lagging(&queue, 5);
        assert_eq!(drained(&queue, usize::MAX), [4, 5]);
        assert!(drained(&queue, usize::MAX).is_empty());
    }

    /// A transaction that writes values of these sizes.
    fn batch(value_sizes: &[usize]) -> Arc<EventBatch> {
        let change = |size: &usize| {
            let kv = KeyValueView {
                key: "k".into(),
                value: Bytes::from(vec![7; *size]),
                ..KeyValueView::default()
            };
            KeyChange {
                key: b"k".as_slice().into(),
                kind: EventType::Put,
                kv: kv.encode(),
                lease: 0,
            }
        };
        Arc::new(EventBatch::new(1, value_sizes.iter().map(change).collect()))
    }

    #[test]
    fn whole_transaction_counts_once_for_all_watchers() {
        let (large, small) = (batch(&[1, 10_000]), batch(&[1]));
        let queue = WatchQueue::new(large.bytes + 2 * ITEM_OVERHEAD_BYTES);
        let add = |watch_id, batch| {
            let watcher_id = WatcherId {
                serial: 1,
                watch_id,
            };
            queue.push_events(watcher_id, batch, EventIndexes::One(0))
        };
        assert!(add(0, &large) && add(1, &large));

        let full = WatchQueueUsage {
            items: 2,
            bytes: queue.bytes_max,
        };
        assert_eq!(queue.memory_usage(), full);
        assert!(!add(0, &small));

        // The second item still keeps the large value in memory.
        let mut taken = Vec::new();
        assert!(queue.drain(1, &mut taken) < 1000);
        assert!(!add(0, &small));

        queue.drain(1, &mut taken);
        assert!(add(0, &small));
        queue.drain(1, &mut taken);
        assert_eq!((taken.len(), queue.state.lock().bytes), (3, 0));
    }

    #[test]
    fn only_the_last_registered_task_is_woken() {
        let queue = WatchQueue::new(0);
        let wakes: [Arc<WakeCounter>; 2] = Default::default();
        for wakes in &wakes {
            let waker = Waker::from(wakes.clone());
            assert!(queue.poll_ready(&Context::from_waker(&waker)).is_pending());
        }

        mark_lagging(&queue, 1);
        mark_lagging(&queue, 2);
        assert_eq!(wakes.each_ref().map(|wakes| wakes.times()), [0, 1]);

        let due = Ready {
            due: true,
            notified: false,
        };
        let ready = queue.poll_ready(&Context::from_waker(Waker::noop()));
        assert_eq!(ready, Poll::Ready(due));
    }

    #[test]
    fn notification_is_reported_once_and_hides_no_item() {
        let queue = Arc::new(WatchQueue::new(0));
        let wakes = Arc::new(WakeCounter::default());
        let waker = Waker::from(wakes.clone());
        let cx = Context::from_waker(&waker);
        assert!(queue.poll_ready(&cx).is_pending());

        Waker::from(queue.clone()).wake();
        mark_lagging(&queue, 1);
        assert_eq!(wakes.times(), 1);

        let expected = [true, false].map(|notified| {
            Poll::Ready(Ready {
                due: true,
                notified,
            })
        });
        assert_eq!([(); 2].map(|()| queue.poll_ready(&cx)), expected);
        assert_eq!(drained(&queue, usize::MAX), [1]);
        assert!(queue.poll_ready(&cx).is_pending());
    }
}
