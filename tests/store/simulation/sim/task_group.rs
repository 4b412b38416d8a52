//! Tasks that are aborted together.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::future::AbortHandle;
use parking_lot::Mutex;

/// Tasks that are aborted together.
#[derive(Clone, Default)]
pub(crate) struct TaskGroup(Arc<Mutex<Running>>);

#[derive(Default)]
struct Running {
    next: u64,
    tasks: BTreeMap<u64, AbortHandle>,
}

impl TaskGroup {
    /// Adds a task to the group. The returned future ends when the group is aborted.
    pub(crate) fn add(
        &self,
        future: impl Future<Output = ()> + Send + 'static,
    ) -> impl Future<Output = ()> + Send + 'static {
        let (future, abort) = futures_util::future::abortable(future);
        let mut running = self.0.lock();
        running.next += 1;
        let number = running.next;
        running.tasks.insert(number, abort);
        let leave = Leave(self.clone(), number);
        async move {
            // An error means that the group was aborted.
            let _aborted = future.await;
            drop(leave);
        }
    }

    /// Aborts all tasks.
    pub(crate) fn abort(&self) {
        let tasks = std::mem::take(&mut self.0.lock().tasks);
        for task in tasks.values() {
            task.abort();
        }
    }
}

/// Removes a task from its group when dropped.
struct Leave(TaskGroup, u64);

impl Drop for Leave {
    fn drop(&mut self) {
        self.0.0.lock().tasks.remove(&self.1);
    }
}
