//! Batches the wake-ups that calls receive from other threads.
//!
//! A call waits for events of other threads: its entry was applied, its ReadIndex round succeeded,
//! a watched key changed. Each event usually concerns many calls at once. If each of them were
//! woken directly, the runtime would run one call, write its response, and then run the next: one
//! system call per response, and one more to wake the thread.
//!
//! So a wake-up from another thread is put into the [`WakeQueue`] of the call's thread. Only the
//! first one wakes the thread, whose flush task then wakes all queued calls at once. They run one
//! after the other, and the connection is written to after the last.
//!
//! ```text
//! other threads ─► WakeQueue ─(first only)─► flush_wakes ─► call, call, call ─► connection: one write
//! ```
//!
//! Wake-ups from the same thread are not queued.
//!
//! In the other direction, the linearizable reads of a thread are collected in its read queue,
//! which requests one ReadIndex round for all of them.

use std::{
    cell::RefCell,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
};

use catena_raft::{LinearizableReadError, Node, ThreadReadQueue};
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;

thread_local! {
    /// The wake-up queue of this thread; `None` if the thread serves no calls.
    static WAKE_QUEUE: RefCell<Option<Arc<WakeQueue>>> = const { RefCell::new(None) };
    /// The queue of linearizable reads of this thread.
    static READ_QUEUE: RefCell<Option<Arc<ThreadReadQueue>>> = const { RefCell::new(None) };
}

/// The calls of one thread that other threads have woken. Contains at most one waker per open call.
#[derive(Default)]
struct WakeQueue {
    pending: Mutex<Vec<Waker>>,
    flush_task: AtomicWaker,
}

impl WakeQueue {
    fn is_of_current_thread(&self) -> bool {
        WAKE_QUEUE.with_borrow(|queue| {
            queue
                .as_deref()
                .is_some_and(|queue| std::ptr::eq(queue, self))
        })
    }

    fn enqueue(&self, waker: Waker) {
        if self.is_of_current_thread() {
            return waker.wake();
        }
        let is_first = {
            let mut pending = self.pending.lock();
            pending.push(waker);
            pending.len() == 1
        };
        if is_first {
            self.flush_task.wake();
        }
    }

    fn poll_flush(&self, cx: &Context<'_>, wakers: &mut Vec<Waker>) -> Poll<()> {
        self.flush_task.register(cx.waker());
        std::mem::swap(wakers, &mut self.pending.lock());
        wakers.drain(..).for_each(Waker::wake);
        Poll::Pending
    }
}

/// Creates the queues of this thread, and processes them. Runs as long as the thread serves calls.
pub(crate) async fn run(node: &Node) {
    let (read_queue, run_reads) = node.thread_read_queue();
    READ_QUEUE.set(Some(Arc::new(read_queue)));
    tokio::join!(flush_wakes(), run_reads);
}

async fn flush_wakes() {
    let queue = Arc::new(WakeQueue::default());
    WAKE_QUEUE.set(Some(queue.clone()));
    let mut wakers = Vec::new();
    poll_fn(|cx| queue.poll_flush(cx, &mut wakers)).await
}

/// [`Node::ensure_linearizable`], batched with the other reads of this thread if it has a queue.
pub(crate) async fn ensure_linearizable(node: &Node) -> Result<(), LinearizableReadError> {
    let queue = READ_QUEUE.with_borrow(Clone::clone);
    match queue {
        Some(queue) => queue.ensure_linearizable().await,
        None => node.ensure_linearizable().await,
    }
}

/// Wakes one task through the queue of its thread.
struct TaskWaker {
    queue: Arc<WakeQueue>,
    /// The task's own waker. It is taken when the task is woken, and set again when the task is
    /// polled.
    task: Mutex<Option<Waker>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let task = self.task.lock().take();
        if let Some(task) = task {
            self.queue.enqueue(task);
        }
    }
}

/// A waker for one task that puts wake-ups from other threads into the queue.
pub(crate) struct BatchedWaker {
    task_waker: Arc<TaskWaker>,
    waker: Waker,
}

impl BatchedWaker {
    /// Creates a waker that uses the queue of this thread; `None` if there is no queue.
    pub(crate) fn for_current_thread() -> Option<Self> {
        let queue = WAKE_QUEUE.with_borrow(Clone::clone)?;
        let task = Mutex::new(None);
        let task_waker = Arc::new(TaskWaker { queue, task });
        let waker = Waker::from(task_waker.clone());
        Some(Self { task_waker, waker })
    }

    /// Calls `poll` with the batched waker in place of the waker in `cx`.
    pub(crate) fn poll<T>(
        &self,
        cx: &Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        {
            let mut task = self.task_waker.task.lock();
            let is_known = |task: &Waker| task.will_wake(cx.waker());
            if !task.as_ref().is_some_and(is_known) {
                *task = Some(cx.waker().clone());
            }
        }
        poll(&mut Context::from_waker(&self.waker))
    }
}

/// Runs `future` so that its wake-ups from other threads are batched.
pub(crate) async fn with_batched_wakes<T>(mut future: impl Future<Output = T> + Unpin) -> T {
    match BatchedWaker::for_current_thread() {
        Some(waker) => poll_fn(|cx| waker.poll(cx, |cx| Pin::new(&mut future).poll(cx))).await,
        None => future.await,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::{runtime, sync::oneshot, task::LocalSet};

    use super::*;

    /// When calls are woken one by one from another thread, all of them run before any task that
    /// the first of them wakes.
    #[test]
    fn calls_woken_by_another_thread_run_together() {
        const CALLS: usize = 20;

        let runtime = runtime::Builder::new_current_thread().build().unwrap();
        let local = LocalSet::new();
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..CALLS).map(|_| oneshot::channel()).unzip();
        let ran = Arc::new(AtomicUsize::new(0));
        local.spawn_local(flush_wakes());

        let calls = receivers.into_iter().map(|receiver| {
            let ran = ran.clone();
            local.spawn_local(async move {
                with_batched_wakes(receiver).await.unwrap();
                ran.fetch_add(1, Ordering::Relaxed)
            })
        });

        let calls: Vec<_> = calls.collect();
        let seen = local.block_on(&runtime, async {
            // Let all calls reach their await.
            for _ in 0..3 {
                tokio::task::yield_now().await;
            }

            let wake = std::thread::spawn(|| senders.into_iter().for_each(|s| s.send(()).unwrap()));
            wake.join().unwrap();
            assert_eq!(
                ran.load(Ordering::Relaxed),
                0,
                "no call runs before this thread yields"
            );

            let first = calls.into_iter().next().unwrap().await.unwrap();
            (first, ran.load(Ordering::Relaxed))
        });
        assert_eq!(seen, (0, CALLS));
    }

    #[test]
    fn wakes_work_on_the_same_thread_and_without_a_queue() {
        let runtime = runtime::Builder::new_current_thread().build().unwrap();
        let round_trip = || async {
            let (sender, receiver) = oneshot::channel();
            catena_util::task::spawn(async { sender.send(7).unwrap() });
            with_batched_wakes(receiver).await.unwrap()
        };
        assert_eq!(runtime.block_on(round_trip()), 7);
        let with_queue = async {
            catena_util::task::spawn(flush_wakes());
            tokio::task::yield_now().await;
            assert!(BatchedWaker::for_current_thread().is_some());
            round_trip().await
        };
        assert_eq!(runtime.block_on(with_queue), 7);
    }
}
