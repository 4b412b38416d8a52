//! The threads that serve clients: one single-threaded tokio runtime per core.
//!
//! A connection belongs to one thread, and so do all its calls. The thread runs all calls that are
//! ready before it writes to the connection, so one system call sends many responses. With a
//! work-stealing runtime, each response would need its own system call, which is the largest part
//! of the cost of a small read.
//!
//! With several members, consensus takes about half of the CPU time, so new connections avoid as many
//! threads as it has. Fewer threads wake each other less often, and their batches are larger.

use std::{io, sync::Arc, thread};

use catena_raft::Node;
use tokio::runtime::{self, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::wake_batch;

/// Maximum number of threads. With more, consensus would be the bottleneck.
const CLIENT_THREADS_MAX: usize = 16;

/// The threads that serve clients. Dropping this stops them and aborts their tasks.
pub(crate) struct ClientThreads {
    threads: Vec<ClientThread>,
    /// How many of the threads get connections if the cluster has several members.
    used_in_cluster: usize,
    node: Node,
    _stop_on_drop: DropGuard,
}

/// A handle to one thread.
#[derive(Clone)]
pub(crate) struct ClientThread {
    handle: Handle,
    /// The number of clones is the number of connections on the thread, plus one.
    load: Arc<()>,
}

impl ClientThreads {
    /// Starts one thread per core.
    pub(crate) fn start(node: &Node, consensus_threads: usize) -> Self {
        let stop = CancellationToken::new();
        let cores = thread::available_parallelism().map_or(1, usize::from);
        let threads = (0..cores.min(CLIENT_THREADS_MAX)).map(|_| {
            let started = ClientThread::start(node.clone(), stop.clone());
            started.expect("a thread can be started")
        });
        Self {
            threads: threads.collect(),
            used_in_cluster: cores.saturating_sub(consensus_threads).max(1),
            node: node.clone(),
            _stop_on_drop: stop.drop_guard(),
        }
    }

    /// The thread with the fewest connections.
    pub(crate) fn least_loaded(&self) -> ClientThread {
        let load = |thread: &&ClientThread| Arc::strong_count(&thread.load);
        let used = match self.node.is_single_member() {
            true => self.threads.len(),
            false => self.used_in_cluster,
        };
        let least = self.threads.iter().take(used).min_by_key(load);
        least.expect("there is at least one thread").clone()
    }
}

impl ClientThread {
    fn start(node: Node, stop: CancellationToken) -> io::Result<Self> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();

        thread::Builder::new()
            .name("clients".to_owned())
            .spawn(move || {
                runtime.block_on(async {
                    tokio::select! {
                        biased;
                        () = stop.cancelled() => {}
                        () = wake_batch::run(&node) => {}
                    }
                });
                runtime.shutdown_background();
            })?;
        let load = Arc::default();
        Ok(Self { handle, load })
    }

    /// Spawns tasks on the thread.
    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }
}
