//! The implementation of the channel.
//!
//! Locks are never nested. Wakers are called and dropped without a lock, since both may call this
//! module again.

use std::{
    collections::VecDeque,
    fmt,
    future::Future,
    ops::Deref,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
};

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard};

/// Creates a channel with an initial value.
pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

/// All senders are dropped, so the value will not change again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("all senders are dropped")]
pub struct Closed;

struct Channel<T> {
    value: RwLock<T>,
    /// Number of changes. Incremented while `value` is locked for writing.
    version: AtomicU64,
    waiters: Mutex<Waiters>,
}

struct Waiters {
    senders: usize,
    /// Number of the next receiver that waits.
    next: u64,
    /// Waiting receivers, ordered by their number.
    queue: VecDeque<(u64, Waker)>,
}

impl<T> Channel<T> {
    fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Wakes all receivers that are waiting now, in order. Receivers that start to wait meanwhile
    /// have seen the current value.
    fn wake_all(&self) {
        let mut waiters = self.waiters.lock();
        let end = waiters.next;
        while waiters
            .queue
            .front()
            .is_some_and(|(number, _)| *number < end)
        {
            let woken = waiters.queue.pop_front();
            MutexGuard::unlocked(&mut waiters, || woken.map(|(_, waker)| waker.wake()));
        }
    }
}

/// Changes the value.
pub struct Sender<T>(Arc<Channel<T>>);

impl<T> Sender<T> {
    /// Creates a channel without receivers.
    pub fn new(value: T) -> Self {
        Self(Arc::new(Channel {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            waiters: Mutex::new(Waiters {
                senders: 1,
                next: 0,
                queue: VecDeque::new(),
            }),
        }))
    }

    /// Creates a receiver that has seen the current value.
    pub fn subscribe(&self) -> Receiver<T> {
        Receiver {
            seen: self.0.version(),
            channel: self.0.clone(),
        }
    }

    /// The current value. It cannot be changed until the returned guard is dropped.
    pub fn borrow(&self) -> Ref<'_, T> {
        Ref(self.0.value.read())
    }

    /// Replaces the value, even if there are no receivers. Returns the previous value.
    pub fn send_replace(&self, value: T) -> T {
        let mut before = value;
        self.send_modify(|current| std::mem::swap(current, &mut before));
        before
    }

    /// Modifies the value in place, and notifies the receivers.
    pub fn send_modify(&self, change: impl FnOnce(&mut T)) {
        self.send_if_modified(|value| {
            change(value);
            true
        });
    }

    /// Modifies the value in place. Notifies the receivers only if `change` returns true. Returns
    /// its result.
    pub fn send_if_modified(&self, change: impl FnOnce(&mut T) -> bool) -> bool {
        let modified = {
            let mut value = self.0.value.write();
            let modified = change(&mut value);
            if modified {
                self.0.version.fetch_add(1, Ordering::Release);
            }
            modified
        };
        if modified {
            self.0.wake_all();
        }
        modified
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.waiters.lock().senders += 1;
        Self(self.0.clone())
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let left = {
            let mut waiters = self.0.waiters.lock();
            waiters.senders -= 1;
            waiters.senders
        };
        if left == 0 {
            self.0.wake_all();
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for Sender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Sender").field(&*self.borrow()).finish()
    }
}

/// Receives changes of the value.
pub struct Receiver<T> {
    channel: Arc<Channel<T>>,
    seen: u64,
}

impl<T> Receiver<T> {
    /// The current value, without marking it as seen.
    pub fn borrow(&self) -> Ref<'_, T> {
        Ref(self.channel.value.read())
    }

    /// The current value, which is marked as seen.
    pub fn borrow_and_update(&mut self) -> Ref<'_, T> {
        let value = self.channel.value.read();
        self.seen = self.channel.version();
        Ref(value)
    }

    /// Marks the current value as seen.
    pub fn mark_unchanged(&mut self) {
        self.seen = self.channel.version();
    }

    /// Waits for a change that this receiver has not seen, and marks it as seen. This is
    /// cancel-safe.
    pub fn changed(&mut self) -> Changed<'_, T> {
        Changed {
            channel: &self.channel,
            seen: &mut self.seen,
            waiter_number: None,
        }
    }

    /// Waits until `wanted` returns true for the value. Returns at once if it does for the current
    /// value.
    pub async fn wait_for(
        &mut self,
        mut wanted: impl FnMut(&T) -> bool,
    ) -> Result<Ref<'_, T>, Closed> {
        loop {
            {
                let value = self.channel.value.read();
                self.seen = self.channel.version();
                if wanted(&value) {
                    return Ok(Ref(value));
                }
            }

            let changed = Changed {
                channel: &self.channel,
                seen: &mut self.seen,
                waiter_number: None,
            };
            changed.await?;
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self {
            channel: self.channel.clone(),
            seen: self.seen,
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for Receiver<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Receiver").field(&*self.borrow()).finish()
    }
}

/// A reference to the value, which is locked for reading. Do not hold it across an await.
#[derive(Debug)]
pub struct Ref<'a, T>(RwLockReadGuard<'a, T>);

impl<T> Deref for Ref<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// The future returned by [`Receiver::changed`].
#[must_use = "a future does nothing unless it is awaited"]
pub struct Changed<'a, T> {
    channel: &'a Channel<T>,
    seen: &'a mut u64,
    /// The number of this future in the queue; `None` until it waits.
    waiter_number: Option<u64>,
}

impl<T> Changed<'_, T> {
    /// Adds this future to the waiting receivers, or replaces its waker if it is waiting already.
    /// Returns the replaced waker, which the caller drops without the lock.
    fn enqueue(&mut self, waiters: &mut Waiters, waker: Waker) -> Option<Waker> {
        if let Some(index) = self.queue_index(waiters) {
            return Some(std::mem::replace(&mut waiters.queue[index].1, waker));
        }
        self.waiter_number = Some(waiters.next);
        waiters.queue.push_back((waiters.next, waker));
        waiters.next += 1;
        None
    }

    fn queue_index(&self, waiters: &Waiters) -> Option<usize> {
        let waiter_number = self.waiter_number?;
        let found = waiters
            .queue
            .binary_search_by_key(&waiter_number, |(number, _)| *number);
        found.ok()
    }
}

impl<T> Future for Changed<'_, T> {
    type Output = Result<(), Closed>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        let channel = this.channel;
        let mut waiters = channel.waiters.lock();

        // A sender increments the version before it takes this lock to wake the waiters. So either
        // this future sees the new version, or the sender finds it in the queue.
        let version = channel.version();
        if version != *this.seen {
            *this.seen = version;
            return Poll::Ready(Ok(()));
        }
        if waiters.senders == 0 {
            return Poll::Ready(Err(Closed));
        }

        let before = this.enqueue(&mut waiters, cx.waker().clone());
        drop(waiters);
        drop(before);
        Poll::Pending
    }
}

impl<T> Drop for Changed<'_, T> {
    fn drop(&mut self) {
        if self.waiter_number.is_none() {
            return;
        }
        let mut waiters = self.channel.waiters.lock();
        let index = self.queue_index(&waiters);
        let waker = index.and_then(|index| waiters.queue.remove(index));
        drop(waiters);
        drop(waker);
    }
}
