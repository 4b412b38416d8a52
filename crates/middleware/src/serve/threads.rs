//! The threads that serve the connections of a gateway: one single-threaded tokio runtime per core.
//!
//! A connection stays on one thread, and so do the connections that its requests open to services. So
//! passing a request on wakes no other thread. Each thread sends its small writes in
//! [batches](catena_batched_io).
//!
//! The threads run until the process ends, because a request can start tasks that outlive its server,
//! such as a client that follows the registry.

use std::{
    future::pending,
    io,
    sync::{Arc, LazyLock},
    thread,
};

use catena_batched_io::send_batches;
use tokio::runtime::{self, Handle};

static THREADS: LazyLock<Vec<Thread>> = LazyLock::new(|| {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let started = (0..cores).map_while(|_| {
        let log = |error: &io::Error| tracing::warn!(%error, "cannot start a thread for requests");
        Thread::start().inspect_err(log).ok()
    });
    started.collect()
});

/// A thread may have more connections than the least loaded one, by one in this many. So the threads
/// seldom hand the listener on while many clients connect.
const SURPLUS_ONE_IN: usize = 8;

/// A thread for connections.
pub(super) struct Thread {
    pub(super) runtime: Handle,
    /// The number of clones is the number of connections on the thread, plus one.
    load: Arc<()>,
}

impl Thread {
    /// The thread with the fewest connections. `None` if no thread could be started.
    pub(super) fn least_loaded() -> Option<&'static Self> {
        THREADS.iter().min_by_key(|thread| thread.connections())
    }

    /// The thread that should get the next connection, if this one has more than its share.
    pub(super) fn less_loaded(&self) -> Option<&'static Self> {
        let least = Self::least_loaded()?;
        let share = least.connections() + least.connections() / SURPLUS_ONE_IN;
        (self.connections() > share).then_some(least)
    }

    /// Counts a connection until the result is dropped.
    pub(super) fn add_connection(&self) -> Arc<()> {
        self.load.clone()
    }

    fn connections(&self) -> usize {
        Arc::strong_count(&self.load) - 1
    }

    fn start() -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.spawn(send_batches());
        let handle = runtime.handle().clone();
        thread::Builder::new()
            .name("requests".to_owned())
            .spawn(move || runtime.block_on(pending::<()>()))?;
        Ok(Self {
            runtime: handle,
            load: Arc::default(),
        })
    }
}
