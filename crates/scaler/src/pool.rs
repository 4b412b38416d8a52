//! [`Pool`]: the processes of one service on this machine.

use std::{collections::BTreeSet, time::Duration};

use catena_app::module::program::Program;
use futures_util::FutureExt;
use tokio::{task::JoinSet, time::Instant};

use crate::{Samples, cpu::CpuTimes, launcher::Launcher};

/// A process uses more CPU while it starts, so it has no sample for this long.
const WARM_UP: Duration = Duration::from_secs(30);

/// The pause after a failure doubles between these times.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

struct Process {
    /// The id in the registry.
    id: String,
    program: Program,
    started: Instant,
    /// When it has started, or was last seen to be up.
    alive: Instant,
    /// The last measurement of its CPU time, in seconds.
    cpu: Option<(Instant, f64)>,
}

#[derive(Default)]
pub(crate) struct Pool {
    /// The oldest first, without those that drain.
    processes: Vec<Process>,
    stopping: JoinSet<()>,
    /// The ids of the service's instances that are up, including those of others.
    pub(crate) callable: BTreeSet<String>,
    failure: Option<Failure>,
}

struct Failure {
    text: String,
    at: Instant,
    pause: Duration,
}

impl Pool {
    /// Replaces processes that have exited, and starts or drains processes until there are `count`.
    pub(crate) fn resize(&mut self, service: &str, count: usize, launcher: &Launcher) {
        while self.stopping.try_join_next().is_some() {}
        let mut problem = None;
        for at in (0..self.processes.len()).rev() {
            if let Some(Ok(status)) = self.processes[at].program.wait().now_or_never() {
                problem = Some(format!(
                    "an instance has ended ({status}); the scaler's output has its log"
                ));
                self.stop(at);
            }
        }
        while self.processes.len() > count {
            let unready = self
                .processes
                .iter()
                .rposition(|it| !self.callable.contains(&it.id));
            self.stop(unready.unwrap_or(self.processes.len() - 1));
        }
        let is_paused = self
            .failure
            .as_ref()
            .is_some_and(|it| it.at.elapsed() < it.pause);
        while self.processes.len() < count && !is_paused && problem.is_none() {
            let id = format!("scaled-{:08x}", rand::random::<u32>());
            match launcher.start(service, &id) {
                Ok(program) => self.processes.push(Process {
                    id,
                    program,
                    started: Instant::now(),
                    alive: Instant::now(),
                    cpu: None,
                }),
                Err(error) => problem = Some(format!("{error:#}")),
            }
        }
        let earlier = self
            .failure
            .take()
            .filter(|it| it.at.elapsed() < it.pause + PAUSE_MAX.max(launcher.start_timeout));
        self.failure = match problem {
            Some(text) => {
                tracing::warn!(service, problem = text, "cannot keep the instances running");
                let pause = earlier.map_or(PAUSE_MIN, |it| PAUSE_MAX.min(2 * it.pause));
                Some(Failure {
                    text,
                    at: Instant::now(),
                    pause,
                })
            }
            None => earlier,
        };
    }

    /// Stops the processes that have not been up for `limit`. Without the store, this is not known.
    pub(crate) fn stop_unready(&mut self, limit: Duration, is_store_up: bool) {
        for at in (0..self.processes.len()).rev() {
            let process = &mut self.processes[at];
            if !is_store_up || self.callable.contains(&process.id) {
                process.alive = Instant::now();
            } else if process.alive.elapsed() >= limit {
                let text = format!("an instance has not been up for {limit:?}, and is replaced");
                tracing::warn!(id = process.id, "{text}");
                self.failure = Some(Failure {
                    text,
                    at: Instant::now(),
                    pause: PAUSE_MIN,
                });
                self.stop(at);
            }
        }
    }

    /// The processes that do not drain.
    pub(crate) fn running(&self) -> usize {
        self.processes.len()
    }

    fn stop(&mut self, at: usize) {
        let mut process = self.processes.remove(at);
        self.stopping
            .spawn(async move { drop(process.program.stop().await) });
    }

    /// Drains all processes, and waits until they have exited.
    pub(crate) async fn close(mut self) {
        (0..self.processes.len()).rev().for_each(|at| self.stop(at));
        self.stopping.join_all().await;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.processes.is_empty() && self.stopping.is_empty()
    }

    /// The processes that are up.
    pub(crate) fn ready(&self) -> usize {
        self.processes
            .iter()
            .filter(|it| self.callable.contains(&it.id))
            .count()
    }

    /// The last failure, until `count` instances are ready again.
    pub(crate) fn problem(&self, count: usize) -> &str {
        let failure = self.failure.as_ref().filter(|_| self.ready() < count);
        failure.map_or("", |it| &it.text)
    }

    /// The cores that each process has used since the last call.
    pub(crate) fn cores(&mut self, times: &CpuTimes) -> Samples {
        let measure = |process: &mut Process| {
            let now = (Instant::now(), times.seconds(process.program.id())?);
            let before = process
                .cpu
                .replace(now)
                .filter(|_| process.started.elapsed() >= WARM_UP)?;
            Some((now.1 - before.1).max(0.0) / (now.0 - before.0).as_secs_f64())
        };
        self.processes.iter_mut().map(measure).collect()
    }

    /// The share of each ready process in a total of the whole service.
    pub(crate) fn shares(&self, total: Option<f64>) -> Samples {
        vec![total.map(|total| total / self.callable.len() as f64); self.ready()]
    }
}
