//! Requests to stop a process (signals and the supervisor's pipe), and the exit status that answers
//! them.

use std::{
    io::{self, Read},
    time::{Duration, Instant},
};

use signal_hook::low_level::emulate_default_handler;
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    sync::mpsc,
};

/// Set by `catena up` in the environment of the processes that it starts. Their stdin is then a
/// pipe from the supervisor:
///
/// - when the pipe closes, the process stops, so no member outlives a supervisor that was killed;
/// - when a line arrives, the services in the process shut down, but its store member keeps running
///   until the pipe closes, because services in other processes may still need the quorum to
///   deregister.
pub const SUPERVISED_ENV: &str = "CATENA_SUPERVISED";

/// Ctrl-C and `timeout` can deliver one signal twice, to the process and to its group. A repetition
/// within this time counts as the same request.
const REPETITION_WINDOW: Duration = Duration::from_millis(200);

/// Who asked the process to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopRequest {
    /// SIGINT.
    Interrupt,
    /// SIGTERM.
    Terminate,
    /// SIGHUP.
    Hangup,
    /// The supervisor asked for the services to shut down.
    Drain,
    /// The supervisor closed the pipe, or died.
    SupervisorClosed,
}

/// The line that the supervisor writes to the pipe.
pub const DRAIN_LINE: &[u8] = b"drain\n";

impl StopRequest {
    /// The name that Go gives to the signal, as etcd logs it.
    pub fn name(self) -> &'static str {
        match self {
            StopRequest::Interrupt => "interrupt",
            StopRequest::Terminate => "terminated",
            StopRequest::Hangup => "hangup",
            StopRequest::Drain => "supervisor drains",
            StopRequest::SupervisorClosed => "supervisor closed",
        }
    }

    /// Ends the process with the status that its parent expects. A signal is raised again with its
    /// default action, so a shell sees 130 or 143 and systemd sees a clean stop. Process 1 of a
    /// container exits with 0 instead, because the default action does not apply to it.
    pub fn end_process(self) -> ! {
        let number = match self {
            StopRequest::Interrupt => SignalKind::interrupt().as_raw_value(),
            StopRequest::Terminate => SignalKind::terminate().as_raw_value(),
            StopRequest::Hangup => SignalKind::hangup().as_raw_value(),
            StopRequest::Drain | StopRequest::SupervisorClosed => std::process::exit(0),
        };
        if std::process::id() == 1 {
            std::process::exit(0);
        }
        if let Err(error) = emulate_default_handler(number) {
            tracing::warn!(%error, "cannot end the process by its signal");
        }
        std::process::exit(128 + number)
    }
}

/// Receives requests to stop.
#[derive(Debug)]
pub struct StopRequests {
    interrupt: Signal,
    terminate: Signal,
    hangup: Option<Signal>,
    /// `None` without a supervisor, or once its pipe has closed.
    supervisor: Option<mpsc::Receiver<StopRequest>>,
    /// The last request and its time.
    last: Option<(StopRequest, Instant)>,
}

impl StopRequests {
    /// Takes over SIGINT and SIGTERM, which from now on do not end the process by themselves.
    pub fn listen() -> io::Result<Self> {
        let supervised = Self::is_supervised();
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: None,
            supervisor: supervised.then(read_stdin),
            last: None,
        })
    }

    /// Like [`listen`](Self::listen), and also takes over SIGHUP, unless `nohup` ignores it.
    pub fn listen_with_hangup() -> io::Result<Self> {
        let mut requests = Self::listen()?;
        if catena_util::platform::ignores_hangup() == Some(false) {
            requests.hangup = Some(signal(SignalKind::hangup())?);
        }
        Ok(requests)
    }

    /// Whether a supervisor started this process. The supervisor recognises a requested exit by the
    /// signal in the exit status.
    pub fn is_supervised() -> bool {
        std::env::var_os(SUPERVISED_ENV).is_some()
    }

    /// Waits for the next request; a repetition of the last one is skipped.
    pub async fn next(&mut self) -> StopRequest {
        loop {
            // Closing the terminal must not cut short a shutdown that has begun.
            let hangup = self.hangup.as_mut().filter(|_| self.last.is_none());
            let request = tokio::select! {
                _ = self.interrupt.recv() => StopRequest::Interrupt,
                _ = self.terminate.recv() => StopRequest::Terminate,
                Some(()) = async { hangup?.recv().await } => StopRequest::Hangup,
                request = next_from_supervisor(&mut self.supervisor) => request,
            };

            let now = Instant::now();
            if !is_repetition(self.last, request, now) {
                self.last = Some((request, now));
                return request;
            }
        }
    }
}

/// Whether a request at `now` repeats the last one.
fn is_repetition(last: Option<(StopRequest, Instant)>, request: StopRequest, now: Instant) -> bool {
    last.is_some_and(|(last, at)| last == request && now.duration_since(at) < REPETITION_WINDOW)
}

/// The next request from the supervisor's pipe. Its end is reported once.
async fn next_from_supervisor(supervisor: &mut Option<mpsc::Receiver<StopRequest>>) -> StopRequest {
    let Some(pipe) = supervisor.as_mut() else {
        return std::future::pending().await;
    };
    match pipe.recv().await {
        Some(request) => request,
        // The reading thread ended, so the pipe is closed.
        None => {
            *supervisor = None;
            StopRequest::SupervisorClosed
        }
    }
}

/// Reads stdin until it closes. This takes a thread, because a blocking read of stdin cannot be
/// cancelled.
fn read_stdin() -> mpsc::Receiver<StopRequest> {
    // One request to drain can wait; the end of the pipe is reported by closing the channel.
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut sink = [0; 64];
        while matches!(io::stdin().read(&mut sink), Ok(read) if read > 0) {
            // The channel is full if a request is already pending, and closed if the receiver was
            // dropped.
            let _known = sender.try_send(StopRequest::Drain);
        }
    });
    receiver
}

/// Replaces this process by a new start with the same arguments. Returns only if that fails.
pub fn restart() -> std::io::Error {
    use std::os::unix::process::CommandExt;
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    // An upgrade may have replaced the file.
    let program = std::env::current_exe().ok().filter(|path| path.exists());
    let mut command = std::process::Command::new(program.unwrap_or_else(|| name.clone().into()));
    command.arg0(name).args(arguments).exec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_repeated_signal_is_skipped() {
        let at = Instant::now();
        let last = Some((StopRequest::Interrupt, at));
        let (soon, later) = (at + REPETITION_WINDOW / 2, at + REPETITION_WINDOW);
        assert!(is_repetition(last, StopRequest::Interrupt, soon));
        assert!(!is_repetition(last, StopRequest::Interrupt, later));
        assert!(!is_repetition(last, StopRequest::Terminate, soon));
        assert!(!is_repetition(None, StopRequest::Interrupt, soon));
    }
}
