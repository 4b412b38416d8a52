//! The runtime of a simulated process: clock, disk, random numbers and tasks.

use std::{sync::Arc, time::Duration};

use catena_runtime::{BoxFuture, Clock, Runtime, Task, Tasks};
use openraft_rt::{AsyncRuntime, Instant};
use openraft_rt_sim::{SimInstant, SimRuntime};
use parking_lot::Mutex;

use super::{rng::SimRng, seeds::count_step, task_group::TaskGroup};
use crate::disk::{Crash, SimDisk};

/// Maximum delay before a task or blocking work starts. The executor is first in, first out, so
/// these random delays produce the different interleavings.
const JITTER_MICROS_MAX: u64 = 50;

/// The start time of every run.
const EPOCH_UNIX_SECS: u64 = 1_700_000_000;

/// Waits in virtual time.
pub(crate) async fn sleep(duration: Duration) {
    count_step();
    SimRuntime::sleep(duration).await;
}

/// Time since the start of the run.
pub(crate) fn now() -> Duration {
    SimInstant::now().elapsed_since_start()
}

/// Starts a task in the background.
pub(crate) fn spawn(future: impl Future<Output = ()> + Send + 'static) {
    drop(SimRuntime::spawn(future));
}

/// A host with a disk and at most one process.
pub(crate) struct Machine {
    rng: SimRng,
    disk: Arc<SimDisk>,
    process: Mutex<Option<Arc<Process>>>,
}

impl Machine {
    /// A host with an empty disk. `name` identifies it in traces.
    pub(crate) fn new(name: &str, rng: &SimRng) -> Self {
        let rng = rng.fork();
        Self {
            disk: Arc::new(SimDisk::new(name, rng.fork())),
            rng,
            process: Mutex::new(None),
        }
    }

    pub(crate) fn disk(&self) -> &Arc<SimDisk> {
        &self.disk
    }

    /// Starts a process. The previous one must have ended.
    pub(crate) fn boot(&self) -> Runtime {
        let process = Arc::new(Process {
            rng: self.rng.fork(),
            tasks: TaskGroup::default(),
        });
        *self.process.lock() = Some(process.clone());
        Runtime {
            clock: Arc::new(SimClock),
            disk: self.disk.mount(),
            random: Arc::new(process.rng.fork()),
            tasks: process,
        }
    }

    /// Ends the process, with the effect of the crash on the disk.
    pub(crate) fn crash(&self, crash: Crash) {
        self.disk.crash(crash);
        if let Some(process) = self.process.lock().take() {
            process.tasks.abort();
        }
    }
}

#[derive(Clone, Copy)]
struct SimClock;

impl Clock for SimClock {
    fn now(&self) -> Duration {
        now()
    }

    fn unix_secs(&self) -> u64 {
        EPOCH_UNIX_SECS + now().as_secs()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        count_step();
        Box::pin(SimRuntime::sleep(duration))
    }
}

/// The tasks of a process. A crash does not abort tasks that represent threads. They end at their
/// next disk access, like openraft's own tasks, so that tasks waiting for them are notified.
struct Process {
    rng: SimRng,
    tasks: TaskGroup,
}

impl Tasks for Process {
    fn spawn(&self, _name: &'static str, future: BoxFuture<'static, ()>) -> Task {
        let jitter = self.rng.micros(JITTER_MICROS_MAX);
        let (task, run) = Task::wrap(future);
        spawn(self.tasks.add(async move {
            SimRuntime::sleep(jitter).await;
            run.await;
        }));
        task
    }

    fn spawn_thread(&self, _name: &'static str, future: BoxFuture<'static, ()>) {
        spawn(future);
    }

    fn blocking(
        &self,
        _name: &'static str,
        work: Box<dyn FnOnce() + Send>,
    ) -> BoxFuture<'static, ()> {
        let jitter = self.rng.micros(JITTER_MICROS_MAX);
        Box::pin(async move {
            SimRuntime::sleep(jitter).await;
            work();
        })
    }
}
