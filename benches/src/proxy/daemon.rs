//! [`Daemon`]: a server program that runs in the background.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, bail};
use rustix::process::{Signal, kill_process};

use crate::{process::Servers, scratch::running_children};

/// The number of lines of a log that an error shows.
const LOG_LINES: usize = 10;

/// A running program, whose output goes to a file. Dropping it kills the program and its workers.
#[derive(Debug)]
pub(super) struct Daemon {
    process: Child,
    log: PathBuf,
}

impl Daemon {
    /// Starts a command, with its log in `directory`.
    pub(super) fn start(command: &mut Command, directory: &Path) -> Result<Self> {
        let (file, log) = tempfile::NamedTempFile::new_in(directory)?.keep()?;
        let process = command
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .spawn();
        let process = process.with_context(|| format!("cannot run {command:?}"))?;
        Ok(Self { process, log })
    }

    /// The process and its workers.
    pub(super) fn servers(&self) -> Servers {
        let workers = running_children(self.process.id()).into_iter();
        let workers = workers.map(|pid| pid.as_raw_nonzero().get().unsigned_abs());
        Servers::new([self.process.id()].into_iter().chain(workers).collect())
    }

    /// Fails if the program has ended.
    pub(super) fn check(&mut self) -> Result<()> {
        match self.process.try_wait()? {
            Some(status) => bail!("the program has ended with {status}"),
            None => Ok(()),
        }
    }

    /// The last lines of the output.
    pub(super) fn log_tail(&self) -> String {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<_> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // nginx replaces workers that end, so its master is killed first.
        let workers = running_children(self.process.id());
        // Killing fails only if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
        for worker in workers {
            let _ = kill_process(worker, Signal::KILL);
        }
    }
}
