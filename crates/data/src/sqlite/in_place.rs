//! Runs the statements of a task on the task's own thread.

use std::{
    cell::Cell,
    future::poll_fn,
    pin::pin,
    time::{Duration, Instant},
};

use tokio::{
    runtime::{Handle, RuntimeFlavor},
    task::block_in_place,
};

use crate::Database;

/// After this time without a wait, a statement goes to another thread again. The task then yields, so
/// that its timeouts and its cancellation take effect.
const POLL_TIME_MAX: Duration = Duration::from_millis(50);

thread_local! {
    /// Since when this thread polls a future that may block it.
    static POLLED_SINCE: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Whether the current task may block its thread.
pub(super) fn may_block() -> bool {
    POLLED_SINCE
        .get()
        .is_some_and(|since| since.elapsed() < POLL_TIME_MAX)
}

/// Ends the permission to block, also after a panic.
struct Polling;

impl Drop for Polling {
    fn drop(&mut self) {
        POLLED_SINCE.set(None);
    }
}

impl Database {
    /// Runs work with several statements. With SQLite, the runtime's other tasks move to another thread,
    /// and the statements block this one. So nothing else in the same task advances meanwhile.
    #[doc(hidden)]
    pub async fn in_place<T>(&self, work: impl Future<Output = T>) -> T {
        let is_useful = self.has_single_writer()
            && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
        let mut work = pin!(work);
        poll_fn(|context| {
            if !is_useful || POLLED_SINCE.get().is_some() {
                return work.as_mut().poll(context);
            }
            block_in_place(|| {
                POLLED_SINCE.set(Some(Instant::now()));
                let _polling = Polling;
                work.as_mut().poll(context)
            })
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Tables, values};

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn endless_work_still_times_out() {
        let database = Database::open("sqlite::memory:", &Tables::new("test", &[]))
            .await
            .unwrap();
        let endless = async {
            assert!(POLLED_SINCE.get().is_some());
            loop {
                database.query("SELECT 1", values![]).await.unwrap();
            }
        };
        let limited = tokio::time::timeout(Duration::from_millis(1), endless);
        assert!(database.in_place(limited).await.is_err());
        assert!(!may_block());
    }
}
