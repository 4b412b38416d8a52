//! One member, as a process or inside the test's process.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::Arc,
    thread,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use catena_client::Kv;
use rustix::process::Signal;
use tokio::{net::TcpStream, time::timeout};

use super::{Security, Setup, Target, in_process::InProcess, ports};
use crate::{Client, http_get, wait_until};

/// Time limit of a start: a debug build of three members needs a few seconds on two busy cores.
const READY_TIMEOUT: Duration = Duration::from_secs(40);
/// Time limit of a graceful stop, in which a member transfers leadership and closes its files; etcd
/// allows itself about 10 s.
const STOPPED_TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit of one health request; a member without a leader answers only after its own time
/// limit.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for the end of a process that was killed, on a busy machine.
const ENDED_TIMEOUT: Duration = Duration::from_secs(60);
/// Lines of a log that are printed when a test fails.
const LOG_SHOWN_LINES: usize = 40;

/// Where and how a member runs. The default is loopback, with its data in the cluster's directory.
#[derive(Clone, Debug, Default)]
pub struct Placement {
    /// The address that it listens on.
    pub host: Option<String>,
    /// The data directory.
    pub data_dir: Option<PathBuf>,
    /// A command that runs the program by replacing itself, such as `nsenter` or `env`, so that its
    /// process id is the member's.
    pub launcher: Vec<String>,
    /// The program, if not the target's own.
    pub program: Option<PathBuf>,
}

/// One member: its ports, its data directory, and its process while it runs.
#[derive(Debug)]
pub struct Member {
    /// The member's name.
    pub name: String,
    target: Target,
    client_port: u16,
    peer_port: u16,
    dir: PathBuf,
    placement: Placement,
    security: Option<Arc<Security>>,
    flags: Vec<String>,
    process: Option<Child>,
    in_process: Option<InProcess>,
}

impl Member {
    /// A member that does not run yet, with its data and its log under `dir`.
    pub(crate) fn new(setup: &Setup, name: &str, dir: &Path) -> Self {
        Self {
            name: name.to_owned(),
            target: setup.target,
            client_port: ports::free_port(),
            peer_port: ports::free_port(),
            dir: dir.join(name),
            placement: Placement::default(),
            security: setup.security.clone(),
            flags: Vec::new(),
            process: None,
            in_process: None,
        }
    }

    /// Sets the flags of the next start, besides name, URLs and data directory.
    pub fn set_flags(&mut self, flags: Vec<String>) {
        self.flags = flags;
    }

    /// Moves a member that does not run.
    pub(crate) fn set_placement(&mut self, placement: Placement) {
        self.placement = placement;
    }

    /// The command through which the program is started; see [`Placement::launcher`].
    pub fn launcher(&self) -> &[String] {
        &self.placement.launcher
    }

    /// Sets the command through which the next start runs the program.
    pub fn set_launcher(&mut self, launcher: Vec<String>) {
        self.placement.launcher = launcher;
    }

    /// Sets the program of the next start; `None` is the target's own.
    pub fn set_program(&mut self, program: Option<PathBuf>) {
        self.placement.program = program;
    }

    fn host(&self) -> &str {
        self.placement.host.as_deref().unwrap_or("127.0.0.1")
    }

    fn scheme(&self) -> &str {
        self.security.as_ref().map_or("http", |_| "https")
    }

    /// Adds a flag for the next starts. If a flag is given twice, the last one counts.
    pub fn add_flag(&mut self, flag: &str) {
        self.flags.push(flag.to_owned());
    }

    /// `host:port` of the client URL.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host(), self.client_port)
    }

    /// The client URL.
    pub fn endpoint(&self) -> String {
        format!("{}://{}", self.scheme(), self.address())
    }

    /// The peer URL.
    pub fn peer_url(&self) -> String {
        format!("{}://{}:{}", self.scheme(), self.host(), self.peer_port)
    }

    /// The data directory.
    pub fn data_dir(&self) -> PathBuf {
        let placed = self.placement.data_dir.clone();
        placed.unwrap_or_else(|| self.dir.join("data"))
    }

    /// The process id, while the process runs.
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
    }

    /// Whether the member was started and not stopped. It may have ended by itself since; see
    /// [`Member::exited`].
    pub fn is_running(&self) -> bool {
        self.process.is_some() || self.in_process.is_some()
    }

    /// A client of this member only.
    pub fn client(&self) -> Result<Client> {
        match &self.security {
            Some(security) => security.default_client(&self.endpoint()),
            None => Client::new(&self.endpoint()),
        }
    }

    /// The in-process client of a running member of [`Target::InProcess`].
    pub fn embedded(&self) -> Option<Arc<dyn Kv>> {
        self.in_process.as_ref().map(InProcess::kv)
    }

    /// Starts the member. Its log is appended to that of earlier starts.
    pub fn start(&mut self) -> Result<()> {
        if self.is_running() {
            bail!("{} is already running", self.name);
        }
        if self.target == Target::InProcess {
            let ports = (self.client_port, self.peer_port);
            let member = InProcess::start(&self.name, ports, &self.data_dir(), &self.flags)?;
            self.in_process = Some(member);
            return Ok(());
        }
        fs::create_dir_all(&self.dir)?;

        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_path())?;

        let mut command = self.command()?;
        command
            .args(["--name", &self.name])
            .args(["--listen-client-urls", &self.endpoint()])
            .args(["--advertise-client-urls", &self.endpoint()])
            .args(["--listen-peer-urls", &self.peer_url()])
            .args(["--initial-advertise-peer-urls", &self.peer_url()])
            .arg("--data-dir")
            .arg(self.data_dir())
            .args(self.security.iter().flat_map(|tls| tls.member_flags()))
            .args(&self.flags)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);

        let program = command.get_program().to_owned();
        self.process = Some(command.spawn().with_context(|| format!("{program:?}"))?);
        Ok(())
    }

    fn command(&self) -> Result<Command> {
        let direct = self.target.command(self.placement.program.as_deref())?;
        let Some((first, rest)) = self.placement.launcher.split_first() else {
            return Ok(direct);
        };
        let mut command = Command::new(first);
        command
            .args(rest)
            .arg(direct.get_program())
            .args(direct.get_args());
        Ok(command)
    }

    /// Waits until the member answers a linearizable read.
    pub async fn ready(&mut self) -> Result<()> {
        let name = self.name.clone();
        wait_until(&format!("{name} is ready"), READY_TIMEOUT, async || {
            if let Some(end) = self.exited() {
                return Some(Err(anyhow::anyhow!(
                    "{name} exited: {end}\n{}",
                    self.log_end()
                )));
            }
            let health = timeout(HEALTH_TIMEOUT, self.is_healthy()).await;
            matches!(health, Ok(Ok(true))).then_some(Ok(()))
        })
        .await?
    }

    async fn is_healthy(&self) -> Result<bool> {
        Ok(match self.security {
            Some(_) => self.client()?.revision().await.is_ok(),
            None => http_get(&self.address(), "/health").await?.status == 200,
        })
    }

    /// Waits until the client port accepts connections, with or without a leader.
    pub async fn listening(&self) -> Result<()> {
        let address = self.address();
        wait_until(
            &format!("{} listens", self.name),
            READY_TIMEOUT,
            async || TcpStream::connect(&address).await.ok(),
        )
        .await?;
        Ok(())
    }

    /// The exit status, if the process has ended by itself.
    pub fn exited(&mut self) -> Option<String> {
        let status = self.process.as_mut()?.try_wait().ok()??;
        self.process = None;
        Some(status.to_string())
    }

    /// Waits until the process ends, and returns its exit status.
    pub async fn wait_exit(&mut self) -> Result<ExitStatus> {
        let name = self.name.clone();
        let process = self.process.as_mut().context("the member does not run")?;
        let status = wait_until(&format!("{name} ends"), ENDED_TIMEOUT, async || {
            process.try_wait().transpose()
        })
        .await??;
        self.process = None;
        Ok(status)
    }

    /// Sends SIGKILL and waits for the end.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut process) = self.process.take() {
            process.kill()?;
            process.wait()?;
        }
        self.in_process.take().map_or(Ok(()), InProcess::kill)
    }

    /// Sends SIGTERM without waiting.
    pub fn terminate(&self) -> Result<()> {
        self.signal(Signal::TERM)
    }

    /// Sends SIGTERM and waits for the end; fails if it takes too long.
    pub fn stop(&mut self) -> Result<()> {
        if let Some(member) = self.in_process.take() {
            return member.stop();
        }
        self.terminate()?;

        let Some(mut process) = self.process.take() else {
            return Ok(());
        };

        let mut waited = Duration::ZERO;
        while process.try_wait()?.is_none() {
            if waited > STOPPED_TIMEOUT {
                process.kill()?;
                process.wait()?;
                bail!("{} did not stop within {STOPPED_TIMEOUT:?}", self.name);
            }
            thread::sleep(Duration::from_millis(10));
            waited += Duration::from_millis(10);
        }
        Ok(())
    }

    /// Sends SIGSTOP: the process is suspended and its connections stay open.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// Sends SIGCONT: ends a suspension.
    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// Kills the member and removes its data.
    pub fn wipe(&mut self) -> Result<()> {
        self.kill()?;
        if self.data_dir().exists() {
            fs::remove_dir_all(self.data_dir())?;
        }
        Ok(())
    }

    /// The whole log of the member.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// Prints the end of the log.
    pub fn print_log(&self) {
        eprintln!("--- log of {}\n{}", self.name, self.log_end());
    }

    fn log_path(&self) -> PathBuf {
        self.dir.join("log")
    }

    fn log_end(&self) -> String {
        let log = self.log();
        let lines: Vec<_> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_SHOWN_LINES)..].join("\n")
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let Some(process) = &self.process else {
            return Ok(());
        };
        crate::programs::send_signal(process, signal)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // Fails only if the process has ended already.
        let _ = self.kill();
        if thread::panicking() {
            self.print_log();
        }
    }
}
