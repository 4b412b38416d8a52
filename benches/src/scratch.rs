//! Temporary files of a command, and the cleanup of files and servers after an interruption.

use std::{
    fs,
    path::{Path, PathBuf},
    process, thread,
    time::Duration,
};

use anyhow::{Context, Result};
use framework::programs::target_dir;
use rustix::process::{Pid, Signal, getpid, kill_process, set_child_subreaper};
use tokio::signal::unix::{self, SignalKind, signal};

/// Interval between checks whether killed child processes have ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Number of checks. Processes that run longer may leave files behind.
const CHECKS_MAX: usize = 250;

/// A temporary directory for this process. Dropping it deletes the directory. An interrupted
/// command runs no destructors, and its data may take 10 GiB, so a signal handler kills the servers
/// and deletes the directory.
#[derive(Debug)]
pub(crate) struct Scratch {
    dir: PathBuf,
}

impl Scratch {
    /// Creates the directory on the disk of the build and makes it the temporary directory of this
    /// process.
    pub(crate) fn new() -> Result<Self> {
        let root = target_dir().join("benches");
        fs::create_dir_all(&root)?;
        let dir = root.canonicalize()?.join(format!("run-{}", process::id()));
        fs::create_dir_all(&dir)?;
        tempfile::env::override_temp_dir(&dir).map_err(|present| {
            anyhow::anyhow!("the temporary directory is {} already", present.display())
        })?;
        let scratch = Self { dir: dir.clone() };

        // Installed before the first server starts, so that no server outlives an interruption.
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let signals = {
            let _entered = runtime.enter();
            let kinds = [SignalKind::interrupt(), SignalKind::terminate()];
            kinds.map(|kind| signal(kind).map(|signal| (kind, signal)))
        };

        let [interrupt, terminate] = signals;
        let (interrupt, terminate) = (interrupt?, terminate?);
        thread::Builder::new()
            .name("interrupted".to_owned())
            .spawn(move || {
                let kind = runtime.block_on(first(interrupt, terminate));
                end_children();
                // If the directory cannot be deleted, the process exits all the same.
                let _ = fs::remove_dir_all(&dir);
                // The exit code that shells use for a process ended by a signal.
                process::exit(128 + kind.as_raw_value());
            })
            .context("a thread cannot be started")?;
        Ok(scratch)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The servers have already deleted their own files. An error here does not affect the
        // results.
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// Waits for the first of two signals.
async fn first(
    (one, mut of_one): (SignalKind, unix::Signal),
    (other, mut of_other): (SignalKind, unix::Signal),
) -> SignalKind {
    tokio::select! {
        _ = of_one.recv() => one,
        _ = of_other.recv() => other,
    }
}

/// Kills all child processes and waits until they have ended.
fn end_children() {
    // The workers of a killed server become children of this process, and are killed next. If the
    // system refuses, they keep running.
    let _ = set_child_subreaper(Some(getpid()));
    for _ in 0..CHECKS_MAX {
        let children = running_children(process::id());
        if children.is_empty() {
            return;
        }
        for pid in children {
            // Fails only if the process has already exited.
            let _ = kill_process(pid, Signal::KILL);
        }
        thread::sleep(CHECK_INTERVAL);
    }
}

/// The child processes that have not ended.
pub(crate) fn running_children(parent: u32) -> Vec<Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| running_child(&entry.path(), parent))
        .collect()
}

/// The process of a directory in `/proc`, if it is a running child of `parent`.
fn running_child(dir: &Path, parent: u32) -> Option<Pid> {
    let pid = dir.file_name()?.to_str()?.parse().ok()?;
    let stat = fs::read_to_string(dir.join("stat")).ok()?;
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut fields = after_name.split_whitespace();
    let state = fields.next()?;
    let of_parent = fields.next()?.parse() == Ok(parent);
    Pid::from_raw(pid).filter(|_| of_parent && state != "Z")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn running_children_are_found() {
        let mut child = Command::new("sleep").arg("600").spawn().unwrap();
        let pid = Pid::from_child(&child);
        assert!(running_children(process::id()).contains(&pid));
        kill_process(pid, Signal::KILL).unwrap();
        child.wait().unwrap();
        assert!(!running_children(process::id()).contains(&pid));
    }
}
