//! Command line programs, run as a user runs them.

use std::{
    ffi::OsStr,
    io::{self, ErrorKind, Write},
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex, OnceLock, atomic::AtomicBool},
    thread::{self, JoinHandle},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use signal_hook::{consts::SIGINT, flag};

use crate::wait_until;

/// Time limit for a line that the program must print.
const LINE_TIMEOUT: Duration = Duration::from_secs(60);

/// A program with its environment and default flags.
#[derive(Clone, Debug)]
pub struct Tool {
    program: PathBuf,
    leading_args: Vec<String>,
    defaults: Vec<(String, String)>,
    environment: Vec<(String, String)>,
}

/// The output of a program that has ended.
#[derive(Clone, Debug)]
pub struct ToolOutput {
    /// Exit code; -1 if a signal ended the program.
    pub code: i32,
    /// Standard output.
    pub stdout: String,
    /// Standard error.
    pub stderr: String,
}

impl ToolOutput {
    /// Returns standard output; fails unless the exit code is 0.
    pub fn ok(self) -> Result<String> {
        ensure!(
            self.code == 0,
            "exit code {}: {}{}",
            self.code,
            self.stdout,
            self.stderr
        );
        Ok(self.stdout)
    }

    /// Returns standard output and standard error; fails if the exit code is 0.
    pub fn err(self) -> Result<String> {
        ensure!(
            self.code != 0,
            "expected a failure, but the exit code is 0: {}",
            self.stdout
        );
        Ok(self.stdout + &self.stderr)
    }
}

impl Tool {
    /// A program without default flags.
    pub fn new(program: PathBuf) -> Self {
        Self {
            program,
            leading_args: Vec::new(),
            defaults: Vec::new(),
            environment: Vec::new(),
        }
    }

    /// Adds a variable to the environment.
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Adds an argument that comes before all others.
    pub fn leading_arg(mut self, argument: &str) -> Self {
        self.leading_args.push(argument.to_owned());
        self
    }

    /// Adds a flag to every call that does not have this flag.
    pub fn default_flag(mut self, name: &str, value: &str) -> Self {
        self.defaults.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Runs the program and waits for its end.
    pub fn run<A: AsRef<OsStr>>(&self, args: &[A]) -> Result<ToolOutput> {
        self.run_with_input(args, "")
    }

    /// Runs the program with this standard input and waits for its end.
    pub fn run_with_input<A: AsRef<OsStr>>(&self, args: &[A], input: &str) -> Result<ToolOutput> {
        let mut child = self.spawn_child(args)?;
        let mut stdin = child.stdin.take().context("stdin is piped")?;
        match stdin.write_all(input.as_bytes()) {
            // The program has ended without reading everything. Its output says why.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
            written => written?,
        }
        drop(stdin);
        let output = child.wait_with_output()?;
        Ok(ToolOutput {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        })
    }

    /// Starts the program without waiting for its end.
    pub fn spawn<A: AsRef<OsStr>>(&self, args: &[A]) -> Result<RunningTool> {
        let mut child = self.spawn_child(args)?;
        let printed = Arc::new(Mutex::new(Vec::new()));
        let outputs: [Option<Box<dyn std::io::Read + Send>>; 2] = [
            child.stdout.take().map(|pipe| Box::new(pipe) as _),
            child.stderr.take().map(|pipe| Box::new(pipe) as _),
        ];
        let readers = outputs
            .into_iter()
            .flatten()
            .map(|pipe| collect_output(pipe, &printed))
            .collect();

        Ok(RunningTool {
            child,
            printed,
            readers,
        })
    }

    /// Starts the program with a first input; [`RunningTool::write_stdin`] adds more.
    pub fn spawn_with_input<A: AsRef<OsStr>>(
        &self,
        args: &[A],
        input: &str,
    ) -> Result<RunningTool> {
        let running = self.spawn(args)?;
        running.write_stdin(input)?;
        Ok(running)
    }

    fn spawn_child<A: AsRef<OsStr>>(&self, args: &[A]) -> Result<Child> {
        let given = |flag: &str| args.iter().any(|arg| arg.as_ref() == flag);
        let defaults = self.defaults.iter().filter(|(flag, _)| !given(flag));
        accept_interrupts()?;
        isolated_command(&self.program)
            .args(&self.leading_args)
            .args(defaults.flat_map(|(flag, value)| [flag, value]))
            .args(args)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .with_context(|| format!("{:?}", self.program))
    }
}

/// A command without the settings for Catena and etcd that the user's shell has.
pub fn isolated_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (variable, _) in std::env::vars_os() {
        let name = variable.to_string_lossy();
        if ["CATENA_", "ETCD_", "ETCDCTL_", "NOTIFY_"]
            .iter()
            .any(|prefix| name.starts_with(prefix))
        {
            command.env_remove(&variable);
        }
    }
    command
}

/// Sends a signal to a child. After SIGSTOP, waits until all its threads have stopped: on a busy
/// machine, they could otherwise still answer the next request.
pub(crate) fn send_signal(child: &Child, signal: Signal) -> Result<()> {
    let pid = Pid::from_child(child);
    kill_process(pid, signal)?;
    if signal == Signal::STOP {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        rustix::io::retry_on_intr(|| waitid(WaitId::Pid(pid), options))?;
    }
    Ok(())
}

/// A shell starts background processes with SIGINT ignored, and their children inherit that. With a
/// handler, the signal has its default effect again, here and in the programs that are started.
fn accept_interrupts() -> io::Result<()> {
    static REGISTERED: OnceLock<Result<(), io::ErrorKind>> = OnceLock::new();
    let register = || {
        let always = Arc::new(AtomicBool::new(true));
        let registered = flag::register_conditional_default(SIGINT, always);
        registered.map(drop).map_err(|error| error.kind())
    };
    let registered = *REGISTERED.get_or_init(register);
    registered.map_err(io::Error::from)
}

fn collect_output(
    mut pipe: Box<dyn std::io::Read + Send>,
    printed: &Arc<Mutex<Vec<u8>>>,
) -> JoinHandle<()> {
    let printed = printed.clone();
    thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok(read) = pipe.read(&mut buffer) {
            if read == 0 {
                break;
            }
            if let Ok(mut printed) = printed.lock() {
                printed.extend_from_slice(&buffer[..read]);
            }
        }
    })
}

/// A running program. Dropping it kills the program.
#[derive(Debug)]
pub struct RunningTool {
    child: Child,
    printed: Arc<Mutex<Vec<u8>>>,
    readers: Vec<JoinHandle<()>>,
}

impl RunningTool {
    /// Standard output and standard error so far.
    pub fn output(&self) -> String {
        self.printed
            .lock()
            .map(|printed| String::from_utf8_lossy(&printed).into_owned())
            .unwrap_or_default()
    }

    /// Writes to standard input.
    pub fn write_stdin(&self, input: &str) -> Result<()> {
        let mut stdin = self.child.stdin.as_ref().context("stdin is piped")?;
        Ok(stdin.write_all(input.as_bytes())?)
    }

    /// Closes standard input.
    pub fn close_stdin(&mut self) {
        drop(self.child.stdin.take());
    }

    /// Waits until the output contains `text`, and returns the output so far.
    pub async fn wait_for_output(&self, text: &str) -> Result<String> {
        wait_until(&format!("{text:?} is printed"), LINE_TIMEOUT, async || {
            Some(self.output()).filter(|printed| printed.contains(text))
        })
        .await
        .with_context(|| format!("printed: {}", self.output()))
    }

    /// Sends SIGINT, as Ctrl-C does, and returns the exit code and the output.
    pub async fn interrupt(mut self) -> Result<(i32, String)> {
        self.signal(Signal::INT)?;
        self.wait().await
    }

    /// Sends SIGTERM, as a service manager does, and returns the exit code and the output.
    pub async fn terminate(mut self) -> Result<(i32, String)> {
        self.signal(Signal::TERM)?;
        self.wait().await
    }

    /// The process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        send_signal(&self.child, signal)
    }

    /// Waits for the end, and returns the exit code and the output.
    pub async fn wait(&mut self) -> Result<(i32, String)> {
        let status = wait_until("the program ends", LINE_TIMEOUT, async || {
            self.child.try_wait().transpose()
        })
        .await??;
        for reader in self.readers.drain(..) {
            reader.join().ok().context("the reader does not panic")?;
        }
        Ok((status.code().unwrap_or(-1), self.output()))
    }
}

impl Drop for RunningTool {
    fn drop(&mut self) {
        // Both fail only if the program has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
