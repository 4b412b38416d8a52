//! The open calls of a connection, which its task runs.
//!
//! A call that is woken is put into the [`ReadyQueue`]. The first call in the queue wakes the task,
//! which then runs all queued calls. Unlike `FuturesUnordered`, this runs every ready call even if
//! some of them wake themselves, as calls do when h2 has free capacity. Otherwise the connection
//! would be written to after every second response.

use std::{
    mem,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::task::coop;

/// The open calls.
pub(super) struct Calls<F> {
    slots: Vec<Slot<F>>,
    /// Indexes of slots without a call.
    free_slots: Vec<usize>,
    ready_queue: Arc<ReadyQueue>,
    /// New calls, and those that the last turn had no budget for. They run before the queued ones.
    ready: Vec<usize>,
}

/// Holds one call at a time, and is reused when the call has ended.
struct Slot<F> {
    call: Option<Pin<Box<F>>>,
    slot_waker: Arc<SlotWaker>,
    waker: Waker,
}

/// Indexes of the slots whose calls were woken.
#[derive(Default)]
struct ReadyQueue {
    slots: Mutex<Vec<usize>>,
    task: AtomicWaker,
}

/// Wakes the call in a slot. If that call has ended and the slot was reused, the new call is polled
/// once unnecessarily.
struct SlotWaker {
    slot: usize,
    is_queued: AtomicBool,
    ready_queue: Arc<ReadyQueue>,
}

impl Wake for SlotWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_queued.swap(true, Ordering::AcqRel) {
            return;
        }
        let is_first = {
            let mut slots = self.ready_queue.slots.lock();
            slots.push(self.slot);
            slots.len() == 1
        };
        if is_first {
            self.ready_queue.task.wake();
        }
    }
}

impl<F: Future<Output = ()>> Calls<F> {
    /// Creates an empty set.
    pub(super) fn new() -> Self {
        Self {
            slots: Vec::new(),
            free_slots: Vec::new(),
            ready_queue: Arc::default(),
            ready: Vec::new(),
        }
    }

    /// Adds a call. The next [`Calls::run`] polls it for the first time.
    pub(super) fn push(&mut self, call: F) {
        let slot = self.free_slots.pop().unwrap_or_else(|| self.add_slot());
        let Slot {
            call: empty,
            slot_waker,
            ..
        } = &mut self.slots[slot];
        *empty = Some(Box::pin(call));
        if !slot_waker.is_queued.swap(true, Ordering::AcqRel) {
            self.ready.push(slot);
        }
    }

    fn add_slot(&mut self) -> usize {
        let slot = self.slots.len();
        let slot_waker = Arc::new(SlotWaker {
            slot,
            is_queued: AtomicBool::new(false),
            ready_queue: self.ready_queue.clone(),
        });
        self.slots.push(Slot {
            call: None,
            waker: Waker::from(slot_waker.clone()),
            slot_waker,
        });
        slot
    }

    /// Polls each new or woken call once. Calls that are woken later wake the task of `cx`.
    ///
    /// All calls share the cooperative budget that tokio gives to a task per turn. Once it is used
    /// up, no call can make progress, so the remaining ones stay queued for the next turn.
    pub(super) fn run(&mut self, cx: &Context<'_>) {
        self.ready_queue.task.register(cx.waker());
        let mut ready = mem::take(&mut self.ready);
        ready.append(&mut self.ready_queue.slots.lock());
        let mut ran = 0;
        while ran < ready.len() && coop::has_budget_remaining() {
            self.poll_call(ready[ran]);
            ran += 1;
        }
        ready.drain(..ran);
        if !ready.is_empty() {
            cx.waker().wake_by_ref();
        }
        self.ready = ready;
    }

    fn poll_call(&mut self, slot: usize) {
        let Slot {
            call,
            slot_waker,
            waker,
        } = &mut self.slots[slot];

        // Reset before polling: a wake-up during the poll may be for an event that the call has not
        // seen.
        slot_waker.is_queued.store(false, Ordering::Release);
        let Some(running) = call else {
            return;
        };

        if let Poll::Ready(()) = running.as_mut().poll(&mut Context::from_waker(waker)) {
            *call = None;
            self.free_slots.push(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::RefCell, future::poll_fn, sync::atomic::AtomicUsize};

    use tokio::sync::oneshot;

    use super::*;

    /// Counts the wake-ups of the task.
    #[derive(Default)]
    struct WakeCounter(AtomicUsize);

    impl Wake for WakeCounter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn woken_calls_run_once_and_wake_the_task_once() {
        let task = Arc::new(WakeCounter::default());
        let waker = Waker::from(task.clone());
        let cx = Context::from_waker(&waker);
        let ran = RefCell::new(Vec::new());
        let (senders, receivers): (Vec<_>, Vec<_>) =
            (0..5).map(|_| oneshot::channel::<()>()).unzip();
        let mut calls = Calls::new();

        let ran = &ran;
        let call = |number, receiver: Option<oneshot::Receiver<()>>| async move {
            if let Some(receiver) = receiver {
                receiver.await.unwrap();
            }
            ran.borrow_mut().push(number);
        };
        for (number, receiver) in receivers.into_iter().enumerate() {
            calls.push(call(number, Some(receiver)));
        }

        calls.run(&cx);
        assert!(ran.borrow().is_empty());

        let mut senders: Vec<_> = senders.into_iter().map(Some).collect();
        for number in [3, 0, 4] {
            senders[number].take().unwrap().send(()).unwrap();
        }
        assert_eq!(task.0.load(Ordering::Relaxed), 1);
        calls.run(&cx);
        assert_eq!(*ran.borrow(), [3, 0, 4]);

        // Their slots are reused.
        for number in [5, 6, 7, 8] {
            calls.push(call(number, None));
        }

        calls.run(&cx);
        assert_eq!(*ran.borrow(), [3, 0, 4, 5, 6, 7, 8]);
        assert_eq!(calls.slots.len(), 6);
    }

    #[test]
    fn call_that_wakes_itself_does_not_delay_others() {
        let task = Arc::new(WakeCounter::default());
        let waker = Waker::from(task.clone());
        let cx = Context::from_waker(&waker);

        let polled = AtomicUsize::new(0);
        let mut calls = Calls::new();
        for _ in 0..10 {
            calls.push(poll_fn(|cx| {
                polled.fetch_add(1, Ordering::Relaxed);
                cx.waker().wake_by_ref();
                Poll::Pending
            }));
        }

        for round in 1..=3 {
            calls.run(&cx);
            assert_eq!(polled.load(Ordering::Relaxed), 10 * round);
            assert_eq!(task.0.load(Ordering::Relaxed), round);
        }
    }

    /// Hundreds of responses become ready at once on one connection, as happens when many clients
    /// share it.
    #[tokio::test]
    async fn calls_beyond_the_cooperative_budget_are_not_polled() {
        const CALLS: usize = 1000;

        let (polled, ended) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let mut calls = Calls::new();
        for _ in 0..CALLS {
            let (sender, mut answer) = oneshot::channel();
            sender.send(()).unwrap();
            let (polled, ended) = (&polled, &ended);
            calls.push(async move {
                poll_fn(|cx| {
                    polled.fetch_add(1, Ordering::Relaxed);
                    Pin::new(&mut answer).poll(cx)
                })
                .await
                .unwrap();
                ended.fetch_add(1, Ordering::Relaxed);
            });
        }

        poll_fn(|cx| {
            calls.run(cx);
            match ended.load(Ordering::Relaxed) {
                CALLS => Poll::Ready(()),
                _ => Poll::Pending,
            }
        })
        .await;
        assert_eq!(polled.load(Ordering::Relaxed), CALLS);
    }
}
