//! Internal: interfaces to everything outside a member's own logic: clock, disk, network, randomness and
//! tasks.
//!
//! `wal`, `store`, `raft`, and the parts of `server` that handle reads, leases and watches use the
//! outside world only through these traits. Each trait has two implementations: a real one, and one
//! for deterministic simulation, which runs several members in one thread with virtual time, and
//! with a disk that loses unsynced writes. The real ones are in this crate, except for that of
//! [`Network`], which is in `raft`.
//!
//! Locks and most channels need no abstraction. Those of `tokio::sync` and `parking_lot` wake
//! waiters in order, and so behave the same in a simulation. The exception is `tokio::sync::watch`,
//! which wakes waiters in random order; [`watch`] replaces it.

mod clock;
mod disk;
mod network;
mod tasks;
pub mod watch;

use std::sync::Arc;

pub use clock::{Clock, SystemClock, unix_millis};
pub use disk::{Disk, File, OpenMode, SystemDisk, replace_file};
pub use network::{Duplex, NetError, Network, STREAM_FRAMES_MAX, Service};
pub use tasks::{BoxFuture, SystemTasks, Task, Tasks};

/// Random numbers for purposes that need no cryptographic security, such as jitter and ids.
pub trait Random: Send + Sync + 'static {
    /// A uniformly distributed random number.
    fn next_u64(&self) -> u64;
}

/// The random number generator of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemRandom;

impl Random for SystemRandom {
    fn next_u64(&self) -> u64 {
        rand::random()
    }
}

/// Everything that a member uses from outside, except for the network. Cheap to clone.
#[derive(Clone)]
pub struct Runtime {
    /// Time and timers.
    pub clock: Arc<dyn Clock>,
    /// Files and directories.
    pub disk: Arc<dyn Disk>,
    /// Tasks and threads.
    pub tasks: Arc<dyn Tasks>,
    /// Random numbers.
    pub random: Arc<dyn Random>,
}

impl Runtime {
    /// The real implementations. Tasks run on the tokio runtime from which they are spawned.
    pub fn system() -> Self {
        Self {
            clock: Arc::new(SystemClock::new()),
            disk: Arc::new(SystemDisk),
            tasks: Arc::new(SystemTasks::default()),
            random: Arc::new(SystemRandom),
        }
    }
}
