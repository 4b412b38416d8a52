//! Starts and stops the processes of members, and records it in the history.

use std::process::ExitStatus;

use anyhow::{Context, Result};
use checker::history::{ProcessEvent, ProcessRecord};

use crate::testbed::Testbed;

/// Time limit for a removed member to exit by itself, in tenths of a second.
const REMOVED_EXIT_CHECKS: usize = 100;

impl Testbed {
    /// Sends SIGKILL and waits for the end. Returns the exit status.
    pub(crate) async fn kill(&mut self, index: usize) -> Result<String> {
        let pid = i32::try_from(self.pid(index)?)?;
        let pid = rustix::process::Pid::from_raw(pid).context("a process id is not 0")?;
        rustix::process::kill_process(pid, rustix::process::Signal::KILL)?;
        self.wait_exit(index).await
    }

    /// Waits until a process ends. Returns the exit status.
    pub(crate) async fn wait_exit(&mut self, index: usize) -> Result<String> {
        let status = self.cluster.members[index].wait_exit().await?;
        self.record_process(index, ProcessEvent::Exit, Some(status));
        Ok(status.to_string())
    }

    /// The exit status, if the process has ended by itself.
    pub(crate) async fn exited(&mut self, index: usize) -> Result<Option<String>> {
        let pid = self.pid(index)?;
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        match stat.contains(") Z ") || stat.is_empty() {
            true => self.wait_exit(index).await.map(Some),
            false => Ok(None),
        }
    }

    /// Starts a member without waiting until it is ready.
    pub(crate) fn start_process(&mut self, index: usize) -> Result<()> {
        self.cluster.members[index].start()?;
        *self.incarnations.entry(self.name(index)).or_default() += 1;
        self.record_process(index, ProcessEvent::Start, None);
        Ok(())
    }

    /// Waits until a member answers.
    pub(crate) async fn ready(&mut self, index: usize) -> Result<()> {
        self.cluster.members[index].ready().await?;
        self.record_process(index, ProcessEvent::Ready, None);
        Ok(())
    }

    /// Starts a member and waits until it is ready.
    pub(crate) async fn restart(&mut self, index: usize) -> Result<()> {
        self.start_process(index)?;
        self.ready(index).await
    }

    /// Starts every member that does not run, and waits until all are ready.
    pub(crate) async fn start_stopped(&mut self) -> Result<()> {
        for index in 0..self.size() {
            if !self.cluster.members[index].is_running() {
                self.start_process(index)?;
            }
        }
        for index in 0..self.size() {
            self.ready(index).await?;
        }
        Ok(())
    }

    /// Records that a member is ready which was started without waiting.
    pub(crate) fn record_ready(&self, index: usize) {
        self.record_process(index, ProcessEvent::Ready, None);
    }

    /// The name of the next member that joins.
    pub(crate) fn next_name(&self) -> String {
        format!("joined{}", self.ids.len() + 1)
    }

    /// Records the id of a member that has joined.
    pub(crate) fn member_joined(&mut self, name: &str, id: u64) {
        self.ids.insert(name.to_owned(), id);
    }

    /// Waits for a removed member to exit, or kills it, and removes its data.
    pub(crate) async fn discard_member(&mut self, index: usize) -> Result<()> {
        for _ in 0..REMOVED_EXIT_CHECKS {
            if !self.cluster.members[index].is_running() || self.exited(index).await?.is_some() {
                break;
            }
            self.sleep_ms(100).await;
        }
        if self.cluster.members[index].is_running() {
            self.kill(index).await?;
        }
        self.cluster.members[index].wipe()?;
        self.cluster.members.remove(index);
        Ok(())
    }

    pub(super) fn record_process(
        &self,
        index: usize,
        event: ProcessEvent,
        exit: Option<ExitStatus>,
    ) {
        let member = &self.cluster.members[index];
        let exit = exit.map(|status| {
            use std::os::unix::process::ExitStatusExt;
            let signal = status.signal().map_or(-1, |signal| signal + 128);
            i64::from(status.code().unwrap_or(signal))
        });

        self.recorder.process(ProcessRecord {
            ns: self.endpoints.now_ns(),
            name: member.name.clone(),
            member: self.ids.get(&member.name).copied(),
            event,
            pid: member.pid().unwrap_or_default().into(),
            incarnation: self.incarnations.get(&member.name).copied().unwrap_or(1),
            exit,
        });
    }
}
