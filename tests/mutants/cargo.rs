//! Runs cargo with a time limit.

use std::{
    fs::File,
    os::unix::process::{CommandExt, ExitStatusExt},
    path::{Path, PathBuf},
    process::{Child, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::{mutant, tree::Tree};

/// Time limit of a build, for all crates on a busy machine.
const BUILD_TIMEOUT: Duration = Duration::from_secs(900);

/// Time limit of a test. The slowest one takes a minute with two idle CPUs.
const TEST_TIMEOUT: Duration = Duration::from_secs(400);

/// Interval for checking whether a process has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The result of a command.
pub(crate) struct CommandResult {
    /// Whether the command succeeded.
    pub(crate) success: bool,
    /// Whether it exceeded its time limit.
    pub(crate) timed_out: bool,
    /// Its output.
    pub(crate) output: String,
    /// The file with the output.
    pub(crate) log: PathBuf,
    pub(crate) took: Duration,
}

/// Builds the test of a command.
pub(crate) fn build(tree: &Tree, command: &mutant::Command, log: &str) -> Result<CommandResult> {
    run(tree, command, &["--no-run"], BUILD_TIMEOUT, log)
}

/// Runs the test of a command, which must have been built.
pub(crate) fn test(tree: &Tree, command: &mutant::Command, log: &str) -> Result<CommandResult> {
    let mut last = vec!["--", &command.test];
    last.extend(command.options.iter().map(String::as_str));
    run(tree, command, &last, TEST_TIMEOUT, log)
}

/// The arguments of cargo that select the libraries of `tests/run`, and make the crates of the store
/// quick to compile again.
fn profile(command: &mutant::Command) -> Vec<String> {
    let mut arguments = vec![
        "--profile=extended".to_owned(),
        "--features=catena-shared-build/full".to_owned(),
    ];
    for name in ["api", "raft", "runtime", "server", "store", "wal"] {
        let package = format!("--config=profile.extended.package.catena-{name}");
        arguments.push(format!("{package}.codegen-units=256"));
        if command.is_quick() {
            arguments.push(format!("{package}.opt-level=0"));
        }
    }
    arguments
}

fn run(
    tree: &Tree,
    command: &mutant::Command,
    last: &[&str],
    max: Duration,
    log: &str,
) -> Result<CommandResult> {
    let folder = tree.target.with_file_name("logs");
    std::fs::create_dir_all(&folder)?;
    let log = folder.join(log);
    let file = File::create(&log)?;

    let mut cargo = framework::cargo();
    cargo
        .args(["test", "--offline"])
        .args(profile(command))
        .args(command.binary.split(' '))
        .args(last)
        .current_dir(&tree.root)
        .env("CARGO_TARGET_DIR", &tree.target)
        .env("CARGO_TERM_COLOR", "never")
        // Makes property tests deterministic, and protects golden files.
        .env("PROPTEST_RNG_SEED", "1")
        .env_remove("UPDATE_GOLDENFILES")
        // Without this, `tests/run` leaves out the crash points that `cargo test` has.
        .env("CATENA_CRASH_SEEDS", "1")
        // A mutant changes only a few lines of a crate.
        .env("CARGO_INCREMENTAL", "1")
        .stdin(Stdio::null())
        .stdout(file.try_clone()?)
        .stderr(file)
        .process_group(0);

    let began = Instant::now();
    let mut group = Group(cargo.spawn().context("cannot start cargo")?);
    let status = group.wait(began + max)?;
    Ok(CommandResult {
        success: status.is_some_and(|status| status.success()),
        timed_out: status.is_none(),
        output: read(&log)?,
        log,
        took: began.elapsed(),
    })
}

fn read(log: &Path) -> Result<String> {
    let bytes = std::fs::read(log)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Cargo and its child processes, which are killed together.
struct Group(Child);

impl Group {
    /// Waits for the end of cargo. Returns `None` at the deadline.
    fn wait(&mut self, deadline: Instant) -> Result<Option<ExitStatus>> {
        loop {
            if let Some(status) = self.0.try_wait()? {
                if let Some(signal) = status.signal() {
                    eprintln!("cargo was killed by signal {signal}");
                }
                return Ok(Some(status));
            }
            if Instant::now() >= deadline {
                return Ok(None);
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        let Some(pid) = i32::try_from(self.0.id()).ok().and_then(Pid::from_raw) else {
            return;
        };
        // An error means that no process is left.
        let _gone = kill_process_group(pid, Signal::KILL);
        if let Err(error) = self.0.wait() {
            eprintln!("cannot wait for cargo: {error}");
        }
    }
}
