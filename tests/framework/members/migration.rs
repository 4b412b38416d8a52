//! [`Migration`]: `catena migrate` on the machine of each member, and the operator who switches.

use std::{
    os::unix::fs::symlink,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};

use super::{Cluster, Member, catena_binary};
use crate::{RunningTool, Tool, programs::Programs, wait_until};

/// Time limit of one step, for gigabytes on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(900);

/// A move of a cluster that was set up with [`Target::Etcd`](super::Target::Etcd).
#[derive(Debug)]
pub struct Migration {
    commands: Vec<Tool>,
    data_dirs: Vec<PathBuf>,
    program: PathBuf,
}

impl Migration {
    /// A move to Catena, or back to `etcd`. `endpoint` returns the value of `--endpoints`.
    pub fn new(
        cluster: &Cluster,
        etcd: Option<&Programs>,
        tls_flags: &[String],
        endpoint: impl Fn(&Member) -> String,
    ) -> Result<Self> {
        let mut tool = Tool::new(catena_binary()).leading_arg("migrate");
        for flag in tls_flags {
            tool = tool.leading_arg(flag);
        }

        let (name, program) = match etcd {
            Some(etcd) => {
                let etcdutl = etcd
                    .etcdutl
                    .as_ref()
                    .context("the release has no etcdutl")?;
                tool = tool.default_flag("--etcdutl", &etcdutl.display().to_string());
                ("back", etcd.etcd.clone())
            }
            None => {
                let link = cluster.members[0].data_dir().with_file_name("etcd");
                symlink(catena_binary(), &link)?;
                ("catena", link)
            }
        };

        let (mut commands, mut data_dirs) = (Vec::new(), Vec::new());
        for member in &cluster.members {
            let data_dir = member.data_dir().with_file_name(name);
            let command = tool.clone().env("CATENA_ENDPOINTS", &endpoint(member));
            let mut command = command.default_flag("--copy-timeout", "15m");
            if etcd.is_none() {
                command = command
                    .default_flag("--etcd-data-dir", &member.data_dir().display().to_string());
            }
            commands.push(command.default_flag("--data-dir", &data_dir.display().to_string()));
            data_dirs.push(data_dir);
        }

        Ok(Self {
            commands,
            data_dirs,
            program,
        })
    }

    /// The command for the machine of a member.
    pub fn command(&self, index: usize) -> &Tool {
        &self.commands[index]
    }

    /// Starts the command on all machines, and waits until each asks for the switch.
    pub async fn copy(&self) -> Result<Vec<RunningTool>> {
        let running = self.spawn()?;
        wait_for_all(&running, "switch now").await?;
        Ok(running)
    }

    fn spawn(&self) -> Result<Vec<RunningTool>> {
        let started = self.commands.iter().map(|tool| tool.spawn::<&str>(&[]));
        started.collect()
    }

    /// Kills all members, and starts the new ones with the same flags.
    pub fn switch(&self, cluster: &mut Cluster) -> Result<()> {
        cluster.members.iter_mut().try_for_each(Member::kill)?;
        for (member, data_dir) in cluster.members.iter_mut().zip(&self.data_dirs) {
            member.set_program(Some(self.program.clone()));
            member.add_flag(&format!("--data-dir={}", data_dir.display()));
            member.start()?;
        }
        Ok(())
    }

    /// Kills one member, and starts the new program on a directory beside the first data directory.
    pub fn start_on(&self, member: &mut Member, directory: &str) -> Result<()> {
        member.kill()?;
        member.set_program(Some(self.program.clone()));
        let data_dir = member.data_dir().with_file_name(directory);
        member.add_flag(&format!("--data-dir={}", data_dir.display()));
        member.start()
    }

    /// Waits until these commands have succeeded, and returns the output of the first.
    pub async fn complete(mut running: Vec<RunningTool>) -> Result<String> {
        wait_for_all(&running, "the move is complete").await?;
        for command in &mut running {
            let (code, output) = command.wait().await?;
            anyhow::ensure!(code == 0, "exit code {code}: {output}");
        }
        Ok(running.first().map(RunningTool::output).unwrap_or_default())
    }

    /// The whole move. Returns the output on the first machine, and a line with the time that the
    /// slowest machine took for each phase of the pause.
    pub async fn run(&self, cluster: &mut Cluster) -> Result<String> {
        let running = self.spawn()?;
        wait_for_all(&running, "writes are stopped").await?;

        let (mut since, mut phases) = (Instant::now(), Vec::new());
        let mut end = |phase: &str| {
            phases.push(format!("{phase} {:.2} s", since.elapsed().as_secs_f64()));
            since = Instant::now();
        };

        wait_for_all(&running, "switch now").await?;
        end("copy");
        self.switch(cluster)?;
        end("stop");

        for (text, phase) in [
            ("the new member answers", "start and election"),
            ("has the same data", "comparison"),
            ("the move is complete", "release"),
        ] {
            wait_for_all(&running, text).await?;
            end(phase);
        }

        let output = Self::complete(running).await?;
        Ok(format!("{output}phases: {}\n", phases.join(", ")))
    }
}

/// Waits until all commands have printed the text. Fails as soon as one prints an error.
async fn wait_for_all(running: &[RunningTool], text: &str) -> Result<()> {
    let outputs = || running.iter().map(RunningTool::output);
    let has_all = || outputs().all(|output| output.contains(text));
    let has_failed = || outputs().any(|output| output.contains("catena: "));
    let is_over = async || (has_all() || has_failed()).then_some(());
    if wait_until(text, STEP_TIMEOUT, is_over).await.is_err() || !has_all() {
        let outputs = outputs().collect::<Vec<_>>().join("---\n");
        bail!("not all commands have printed {text:?}:\n{outputs}");
    }
    Ok(())
}
