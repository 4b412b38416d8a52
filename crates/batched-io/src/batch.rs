//! The batch of a thread: the sockets with unsent data.

use std::{
    cell::RefCell,
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
};

use crate::socket::Socket;

/// A full batch is sent at once. This limits the number of tasks that a write waits for.
pub(crate) const SOCKETS_MAX: usize = 64;

thread_local! {
    static BATCH: RefCell<Option<Batch>> = const { RefCell::new(None) };
}

struct Batch {
    sockets: Vec<Arc<Socket>>,
    /// Wakes the task of [`send_batches`].
    sender: Waker,
}

impl Batch {
    fn send(&mut self) {
        self.sockets.drain(..).for_each(Socket::send);
    }
}

/// Gives the current thread a batch, and sends it. Never returns. Spawn it as a task of a
/// single-threaded runtime that lasts as long as its thread.
pub async fn send_batches() {
    poll_fn(|cx| {
        BATCH.with_borrow_mut(|batch| {
            let batch = batch.get_or_insert_with(|| Batch {
                sockets: Vec::with_capacity(SOCKETS_MAX),
                sender: cx.waker().clone(),
            });
            batch.send();
        });
        Poll::Pending
    })
    .await
}

/// Whether the current thread has a batch.
pub(crate) fn exists() -> bool {
    let exists = BATCH.try_with(|batch| batch.borrow().is_some());
    exists.unwrap_or(false)
}

/// Adds a socket to the batch, which must [exist](exists).
pub(crate) fn add(socket: Arc<Socket>) {
    BATCH.with_borrow_mut(|batch| {
        let batch = batch.as_mut().expect("the thread has a batch");
        batch.sockets.push(socket);
        match batch.sockets.len() {
            // The sender is queued behind all tasks that are ready.
            1 => batch.sender.wake_by_ref(),
            SOCKETS_MAX => batch.send(),
            _ => {}
        }
    });
}
