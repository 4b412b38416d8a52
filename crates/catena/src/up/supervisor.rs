//! Supervises one process: starts it, waits until it is ready, restarts it when it dies, and stops
//! it.

use std::{
    fs::{self, File, OpenOptions},
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use catena_util::ExponentialBackoff;
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::AsyncWriteExt,
    net::UnixDatagram,
    process::{Child, Command},
    sync::{mpsc, watch},
    time::{sleep, timeout},
};

use super::{
    exit_reason::{self, ExitReason},
    spec::ProcessSpec,
};
use crate::{
    local, notify,
    run::NOT_READY,
    shutdown::{DRAIN_LINE, SUPERVISED_ENV},
};

/// macOS creates a pipe and marks it close-on-exec in two steps. A process that started between them
/// would keep the stdin of another process open, which then would not stop.
static SPAWNING: Mutex<()> = Mutex::new(());

/// First pause before a restart: short enough that the cluster is complete again before a user
/// notices.
const RESTART_PAUSE_MIN: Duration = Duration::from_millis(500);

/// Longest pause, so that a member runs again soon after its problem is solved.
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(16);

/// After running this long, a member counts as healthy, and its next pause is the shortest again.
const HEALTHY_AFTER: Duration = Duration::from_secs(30);

/// A log file larger than this is renamed when its process starts, and replaces the one renamed
/// before. So the logs of a process take at most twice this size, plus what one run writes.
const LOG_BYTES_MAX: u64 = 64 << 20;

/// What a supervisor must do with its process. The level only increases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StopLevel {
    /// Keep the process running.
    KeepRunning,
    /// Shut down the services, and restart nothing.
    Drain,
    /// Stop the member and wait for it.
    Stop,
    /// Kill the process.
    Kill,
}

/// What a supervisor reports.
#[derive(Debug)]
pub(super) enum ProcessEvent {
    /// The process serves clients.
    Ready {
        name: String,
        pid: u32,
        took: Duration,
    },
    /// The process runs, but a service cannot use its database.
    NotReady { name: String, why: String },
    /// The services in the process have shut down.
    Drained { name: String },
    /// The process ended without being asked to.
    Died {
        name: String,
        status: ExitStatus,
        log: PathBuf,
        error: Option<String>,
        pause: Duration,
    },
    /// The member must be added to the cluster again. A restart would fail in the same way.
    Removed { name: String, why: String },
    /// The process could not be started.
    StartFailed {
        name: String,
        error: String,
        pause: Duration,
    },
    /// The process ended as requested.
    Stopped {
        name: String,
        status: Option<ExitStatus>,
    },
}

/// Supervises one process.
#[derive(Debug)]
pub(super) struct Supervisor {
    process: ProcessSpec,
    /// The program to start. Linux reports another path for this executable once the file was
    /// replaced, for example by an upgrade, so the path is determined only once.
    program: PathBuf,
    /// The socket to which the process reports its state.
    socket: UnixDatagram,
    socket_path: PathBuf,
    events: mpsc::Sender<ProcessEvent>,
    stop: watch::Receiver<StopLevel>,
}

/// How a run of the process ended.
enum RunResult {
    Died(ExitStatus),
    Stopped(Option<ExitStatus>),
}

impl Supervisor {
    pub(super) fn new(
        process: ProcessSpec,
        socket_path: &Path,
        events: mpsc::Sender<ProcessEvent>,
        stop: watch::Receiver<StopLevel>,
    ) -> Result<Self> {
        let socket = UnixDatagram::bind(socket_path)
            .with_context(|| format!("cannot listen on {}", socket_path.display()))?;
        let socket_path = socket_path.to_owned();
        let program = match &process.program {
            Some(program) => program.clone(),
            None => std::env::current_exe().context("cannot find this program's own file")?,
        };
        Ok(Self {
            process,
            program,
            socket,
            socket_path,
            events,
            stop,
        })
    }

    /// Keeps the process running until a stop is requested, or the cluster has removed the member.
    pub(super) async fn run(self) {
        let mut backoff = ExponentialBackoff::new(RESTART_PAUSE_MIN, RESTART_PAUSE_MAX);
        loop {
            let started = Instant::now();
            let name = self.process.name.clone();
            let event = match self.start() {
                Ok((child, log_from)) => match self.run_once(child, started).await {
                    RunResult::Stopped(status) => {
                        return self.report(ProcessEvent::Stopped { name, status }).await;
                    }
                    RunResult::Died(status) => {
                        let error = match exit_reason::read(&self.process.log, log_from, status) {
                            // Only a store member can be removed from the cluster.
                            ExitReason::Removed(why) if self.process.member_dir.is_some() => {
                                return self.report(ProcessEvent::Removed { name, why }).await;
                            }
                            ExitReason::Removed(error) | ExitReason::Error(error) => Some(error),
                            ExitReason::Unknown => None,
                        };

                        if started.elapsed() >= HEALTHY_AFTER {
                            backoff.reset();
                        }

                        ProcessEvent::Died {
                            name,
                            status,
                            log: self.process.log.clone(),
                            error,
                            pause: backoff.peek(),
                        }
                    }
                },
                Err(error) => ProcessEvent::StartFailed {
                    name,
                    error: format!("{error:#}"),
                    pause: backoff.peek(),
                },
            };

            self.report(event).await;
            tokio::select! {
                () = sleep(backoff.next_pause()) => {}
                () = reached(&self.stop, StopLevel::Drain) => {
                    let name = self.process.name.clone();
                    return self.report(ProcessEvent::Stopped { name, status: None }).await;
                }
            }
        }
    }

    async fn report(&self, event: ProcessEvent) {
        // The receiver is gone only when the program is ending.
        let _ending = self.events.send(event).await;
    }

    /// Starts the process. Also returns the length of its log before this run.
    fn start(&self) -> Result<(Child, u64)> {
        self.discard_states();
        let log = open_log(&self.process.log)?;
        let log_from = log.metadata().map_or(0, |log| log.len());
        let mut command = Command::new(&self.program);
        for (variable, _) in std::env::vars_os() {
            if is_removed_from_environment(&variable.to_string_lossy()) {
                command.env_remove(variable);
            }
        }

        command
            .args(&self.process.args)
            .args(self.process.cluster_state())
            .env(SUPERVISED_ENV, "1")
            .env(notify::SOCKET_ENV, &self.socket_path)
            .stdin(Stdio::piped())
            .stdout(log.try_clone().context("cannot share the log file")?)
            .stderr(log)
            .process_group(0)
            .kill_on_drop(true);

        let _alone = SPAWNING.lock().unwrap_or_else(PoisonError::into_inner);
        let child = command.spawn().context("cannot start the process")?;
        Ok((child, log_from))
    }

    /// Discards the states that an earlier run has sent. Otherwise, this run could count as ready
    /// before it is.
    fn discard_states(&self) {
        while self.socket.try_recv(&mut [0; 64]).is_ok() {}
    }

    /// Asks a real etcd to stop, by SIGTERM. Our own processes stop when their pipe closes.
    fn ask_to_stop(&self, child: &Child) {
        let pid = child
            .id()
            .and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
        if let (Some(_), Some(pid)) = (&self.process.program, pid) {
            // An error means that the process has already ended.
            let _ended = kill_process(pid, Signal::TERM);
        }
    }

    async fn run_once(&self, mut child: Child, started: Instant) -> RunResult {
        // Taken out of `child`, because `wait` closes a stdin that is still in it.
        let mut stdin = child.stdin.take();
        let mut is_ready = false;
        let mut is_draining = false;
        loop {
            let mut state = [0; 2048];
            tokio::select! {
                status = child.wait() => return match (status, *self.stop.borrow()) {
                    (Ok(status), StopLevel::KeepRunning) => RunResult::Died(status),
                    (status, _) => RunResult::Stopped(status.ok()),
                },
                received = self.socket.recv(&mut state) => {
                    let state = received.map_or(&[][..], |length| &state[..length]);
                    if state == notify::DRAINED.as_bytes() {
                        let name = self.process.name.clone();
                        self.report(ProcessEvent::Drained { name }).await;
                    } else if let Some(why) = state.strip_prefix(NOT_READY.as_bytes()) {
                        let (name, why) = (self.process.name.clone(), String::from_utf8_lossy(why).into_owned());
                        self.report(ProcessEvent::NotReady { name, why }).await;
                    } else if state == notify::READY.as_bytes() && !is_ready {
                        is_ready = true;
                        let name = self.process.name.clone();
                        let (pid, took) = (child.id().unwrap_or(0), started.elapsed());
                        self.report(ProcessEvent::Ready { name, pid, took }).await;
                    }
                }
                () = reached(&self.stop, StopLevel::Drain), if !is_draining => {
                    is_draining = true;
                    if self.process.has_services && self.process.member_dir.is_none() {
                        drop(stdin);
                        return RunResult::Stopped(stop_child(child, &self.stop, self.process.stop_timeout).await);
                    }
                    if let Some(pipe) = stdin.as_mut().filter(|_| self.process.has_services) {
                        // An error means that the process has already ended.
                        let _ended = pipe.write_all(DRAIN_LINE).await;
                    }
                }
                () = reached(&self.stop, StopLevel::Stop) => {
                    drop(stdin);
                    self.ask_to_stop(&child);
                    return RunResult::Stopped(stop_child(child, &self.stop, self.process.stop_timeout).await);
                }
            }
        }
    }
}

/// Completes when the requested level is at least `stop`.
async fn reached(channel: &watch::Receiver<StopLevel>, stop: StopLevel) {
    let mut channel = channel.clone();
    // The sender is gone only when the program is ending.
    let _ending = channel.wait_for(|level| *level >= stop).await;
}

/// Waits for a process that is stopping. Kills it at [`StopLevel::Kill`], or after `limit`.
async fn stop_child(
    mut child: Child,
    stop: &watch::Receiver<StopLevel>,
    limit: Duration,
) -> Option<ExitStatus> {
    tokio::select! {
        status = timeout(limit, child.wait()) => {
            if let Ok(status) = status {
                return status.ok();
            }
        }
        () = reached(stop, StopLevel::Kill) => {}
    }
    // An error means that the process has ended meanwhile.
    let _ended = child.start_kill();
    child.wait().await.ok()
}

/// Whether a process must not get this environment variable, because it would conflict with
/// arguments or change other settings.
fn is_removed_from_environment(variable: &str) -> bool {
    let has_prefix = variable.starts_with("ETCD_") || variable.starts_with("CATENA_");
    has_prefix && !local::is_passed_on(variable)
}

fn open_log(path: &Path) -> Result<File> {
    let shown = path.display();
    if fs::metadata(path).is_ok_and(|log| log.len() > LOG_BYTES_MAX) {
        fs::rename(path, path.with_extension("log.old"))
            .with_context(|| format!("cannot rename {shown}"))?;
    }
    let mut options = OpenOptions::new();
    options.create(true).append(true);
    options
        .open(path)
        .with_context(|| format!("cannot open {shown}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_that_apply_are_passed_on_from_the_environment() {
        for name in ["ETCD_NAME", "CATENA_ENDPOINTS", "CATENA_CACERT"] {
            assert!(is_removed_from_environment(name), "{name}");
        }
        for name in [
            "PATH",
            "CATENA_USER_LAYOUTS",
            "CATENA_CONFIG_KEY",
            "CATENA_CONFIG_KEYS",
            "CATENA_GATEWAY_REDIS",
        ] {
            assert!(!is_removed_from_environment(name), "{name}");
        }
    }

    #[tokio::test]
    async fn states_of_an_earlier_run_are_discarded() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("infra1");
        let process = ProcessSpec {
            name: "infra1".to_owned(),
            program: None,
            args: Vec::new(),
            log: dir.path().join("infra1.log"),
            member_dir: None,
            has_services: false,
            stop_timeout: Duration::from_secs(15),
        };

        let (events, _received) = mpsc::channel(1);
        let (_stop, stop) = watch::channel(StopLevel::KeepRunning);
        let supervisor = Supervisor::new(process, &path, events, stop).unwrap();
        let earlier_run = UnixDatagram::unbound().unwrap();
        for _ in 0..2 {
            let sent = earlier_run.send_to(notify::READY.as_bytes(), &path).await;
            sent.unwrap();
        }

        supervisor.socket.readable().await.unwrap();
        supervisor.discard_states();
        assert!(supervisor.socket.try_recv(&mut [0; 64]).is_err());
    }
}
