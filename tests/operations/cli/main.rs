//! Black-box tests of the binary: its output, its errors, its exit status, and the recovery of a
//! local cluster.

#![allow(
    clippy::unwrap_used,
    reason = "a test ends at the first surprise, in its helpers too"
)]

mod auth;
mod buckets;
mod check;
mod cluster_files;
mod completions;
mod containers;
mod discovery;
mod documents;
mod exit_codes;
mod flags;
mod folders;
mod head_limits;
mod history;
mod kubernetes;
mod local;
mod local_settings;
mod log_rotation;
mod lost_users;
mod member;
mod mistakes;
mod open_ports;
mod package;
mod programs;
mod signals;
mod snapshot;
mod store_security;
mod systemd;

use std::{
    io::{BufRead, BufReader},
    path::Path,
    process::{Child, Command, ExitStatus, Output, Stdio},
    sync::mpsc::{Receiver, RecvTimeoutError, channel},
    time::{Duration, Instant},
};

/// Time limit for every step. It is far above what any step takes, so that no test fails on a busy
/// machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// The binary, without environment variables that configure it.
fn catena() -> Command {
    under_name(&framework::catena_binary())
}

/// The binary under another name.
fn under_name(path: &Path) -> Command {
    framework::programs::isolated_command(path)
}

/// Runs a command until it exits.
fn output(command: &mut Command) -> Output {
    command.stdin(Stdio::null()).output().unwrap()
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// A running program whose output lines are collected. It is killed when dropped.
struct RunningProgram {
    child: Child,
    lines: Receiver<String>,
    /// All lines received so far, to print when a test fails.
    seen: Vec<String>,
}

impl RunningProgram {
    /// Starts `command` and collects the lines of its stdout and stderr.
    fn start(command: &mut Command) -> Self {
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();

        let (sender, lines) = channel();
        let out: Box<dyn std::io::Read + Send> = Box::new(child.stdout.take().unwrap());
        let err: Box<dyn std::io::Read + Send> = Box::new(child.stderr.take().unwrap());
        for stream in [out, err] {
            let sender = sender.clone();
            std::thread::spawn(move || {
                for line in BufReader::new(stream).lines().map_while(Result::ok) {
                    // The test has ended.
                    let _test_ended = sender.send(line);
                }
            });
        }

        Self {
            child,
            lines,
            seen: Vec::new(),
        }
    }

    /// Waits for a line that contains `text`.
    fn wait_for(&mut self, text: &str) -> String {
        let deadline = Instant::now() + STEP_TIMEOUT;
        loop {
            match self
                .lines
                .recv_timeout(deadline.saturating_duration_since(Instant::now()))
            {
                Ok(line) => {
                    self.seen.push(line.clone());
                    if line.contains(text) {
                        return line;
                    }
                }
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                    panic!("no line with {text:?} in:\n{}", self.seen.join("\n"))
                }
            }
        }
    }

    fn signal(&self, name: &str) {
        signal(self.child.id(), name);
    }

    /// Waits until the program exits.
    fn wait(&mut self) -> ExitStatus {
        wait_until("the program ends", || {
            self.child.try_wait().unwrap().is_some()
        });
        self.child.wait().unwrap()
    }
}

impl Drop for RunningProgram {
    fn drop(&mut self) {
        // An error means that the program has already exited.
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}

fn signal(pid: u32, name: &str) {
    let sent = Command::new("kill")
        .args([format!("-{name}"), pid.to_string()])
        .status();
    assert!(sent.unwrap().success(), "kill -{name} {pid}");
}

/// Whether a process is running. A zombie is not. Linux shows the main thread as a zombie while
/// other threads still hold the ports and locks of the process, so every thread counts.
fn is_running(pid: u32) -> bool {
    let shown = Command::new("ps")
        .args(cfg!(target_os = "linux").then_some("-L"))
        .args(["-o", "stat=", "-p", &pid.to_string()])
        .output()
        .unwrap();
    let states = stdout(&shown);
    let mut states = states.split_whitespace();
    states.any(|state| !state.starts_with('Z'))
}

/// [`framework::until`] for tests without a runtime.
#[tokio::main(flavor = "current_thread")]
async fn wait_until(what: &str, condition: impl FnMut() -> bool) {
    framework::until(what, condition).await;
}
