//! [`Pool`]: the processes of one service on this machine.

use std::{collections::BTreeSet, time::Duration};

use catena_app::module::program::Program;
use futures_util::FutureExt;
use tokio::{task::JoinSet, time::Instant};

use crate::{Samples, cpu::CpuTimes, launcher::Launcher};

/// A process uses more CPU while it starts, so it has no sample for this long.
const WARM_UP: Duration = Duration::from_secs(30);

/// The pause before an instance is replaced doubles between these times, while its replacements fail.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

struct Process {
    /// The id in the registry.
    id: String,
    program: Program,
    started: Instant,
    /// When it has started, or was last seen to be up.
    alive: Instant,
    was_up: bool,
    /// The last measurement of its CPU time, in seconds.
    cpu: Option<(Instant, f64)>,
    /// The pause between its predecessor and its start; zero if it replaces none.
    pause: Duration,
}

#[derive(Default)]
pub(crate) struct Pool {
    /// The oldest first, without those that drain.
    processes: Vec<Process>,
    stopping: JoinSet<()>,
    /// The ids of the service's instances that are up, including those of others.
    pub(crate) callable: BTreeSet<String>,
    vacancies: Vec<Vacancy>,
    /// The last failure, until all instances are ready again.
    problem: String,
}

/// An instance that is replaced after its own pause.
struct Vacancy {
    since: Instant,
    pause: Duration,
}

impl Pool {
    /// Replaces processes that have exited, and starts or drains processes until there are `count`.
    pub(crate) fn resize(&mut self, service: &str, count: usize, launcher: &Launcher) {
        while self.stopping.try_join_next().is_some() {}
        self.reap(service, PAUSE_MAX.max(launcher.start_timeout));

        while self.processes.len() > count {
            let unready = self
                .processes
                .iter()
                .rposition(|it| !self.callable.contains(&it.id));
            self.stop(unready.unwrap_or(self.processes.len() - 1));
        }

        let missing = count - self.processes.len();
        self.vacancies.truncate(missing);
        let mut pauses = vec![Duration::ZERO; missing - self.vacancies.len()];
        let is_due = |it: &mut Vacancy| it.since.elapsed() >= it.pause;
        pauses.extend(self.vacancies.extract_if(.., is_due).map(|it| it.pause));

        for pause in pauses {
            let id = format!("scaled-{:08x}", rand::random::<u32>());
            match launcher.start(service, &id) {
                Ok(program) => self.processes.push(Process {
                    id,
                    program,
                    started: Instant::now(),
                    alive: Instant::now(),
                    was_up: false,
                    cpu: None,
                    pause,
                }),
                Err(error) => self.vacate(service, format!("{error:#}"), pause),
            }
        }

        if self.ready() >= count {
            self.problem.clear();
        }
    }

    /// Removes the processes that have exited. A process that has run for `stable`, or that was up
    /// and has exited with status 0, ends the series of failures.
    fn reap(&mut self, service: &str, stable: Duration) {
        for at in (0..self.processes.len()).rev() {
            let process = &mut self.processes[at];
            let Some(Ok(status)) = process.program.wait().now_or_never() else {
                continue;
            };

            let has_worked =
                process.started.elapsed() >= stable || (process.was_up && status.success());
            let earlier = match has_worked {
                true => Duration::ZERO,
                false => process.pause,
            };
            let text = format!("an instance has ended ({status}); the scaler's output has its log");
            self.vacate(service, text, earlier);
            self.stop(at);
        }
    }

    /// Schedules a replacement, after twice the `earlier` pause of the same instance.
    fn vacate(&mut self, service: &str, problem: String, earlier: Duration) {
        tracing::warn!(service, problem, "cannot keep the instances running");
        self.problem = problem;
        self.vacancies.push(Vacancy {
            since: Instant::now(),
            pause: (2 * earlier).clamp(PAUSE_MIN, PAUSE_MAX),
        });
    }

    /// Stops the processes that have not been up for `limit`. Without the store, this is not known.
    pub(crate) fn stop_unready(&mut self, limit: Duration, is_store_up: bool) {
        for at in (0..self.processes.len()).rev() {
            let process = &mut self.processes[at];
            let is_up = self.callable.contains(&process.id);
            process.was_up |= is_up;
            if !is_store_up || is_up {
                process.alive = Instant::now();
            } else if process.alive.elapsed() >= limit {
                let text = format!("an instance has not been up for {limit:?}, and is replaced");
                tracing::warn!(id = process.id, "{text}");
                self.problem = text;
                self.vacancies.push(Vacancy {
                    since: Instant::now(),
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
            .spawn(async move { drop(process.program.stop().await) }.boxed());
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
        if self.ready() < count {
            &self.problem
        } else {
            ""
        }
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

#[cfg(test)]
mod tests {
    use catena_app::module::Values;

    use super::*;

    /// Starts `program` in place of `catena register`.
    fn launcher(program: &str) -> Launcher {
        Launcher {
            program: program.into(),
            commands: serde_yaml_ng::from_str("worker: {command: [worker]}").unwrap(),
            modules: &[],
            values: Values::default(),
            host: "127.0.0.1".to_owned(),
            start_timeout: Duration::from_secs(3600),
            stop_timeout: Duration::ZERO,
        }
    }

    /// Lets two instances that were up end, the first after earlier failures. Returns their pauses
    /// in seconds.
    async fn pauses(pool: &mut Pool, launcher: &Launcher) -> Vec<u64> {
        pool.resize("worker", 2, launcher);
        pool.processes[0].pause = Duration::from_secs(16);
        for process in &mut pool.processes {
            process.was_up = true;
            process.program.wait().await.unwrap();
        }
        pool.reap("worker", launcher.start_timeout);
        Vec::from_iter(pool.vacancies.iter().rev().map(|it| it.pause.as_secs()))
    }

    #[tokio::test]
    async fn pause_after_a_failure_applies_to_that_instance_only() {
        let (mut pool, failing) = (Pool::default(), launcher("false"));
        assert_eq!(pauses(&mut pool, &failing).await, [32, 1]);
        pool.vacancies
            .iter_mut()
            .for_each(|it| it.pause = Duration::MAX);
        pool.resize("worker", 3, &failing);
        assert_eq!((pool.running(), pool.vacancies.len()), (1, 2));
    }

    #[tokio::test]
    async fn instance_that_was_up_and_exits_with_0_has_not_failed() {
        assert_eq!(
            pauses(&mut Pool::default(), &launcher("true")).await,
            [1, 1]
        );
    }
}
