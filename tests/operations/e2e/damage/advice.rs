//! The final error of a member that cannot continue, and running the commands it recommends.
//!
//! The last line of level `error` in a member's log has the fields `error` (what failed and where)
//! and `next` (what to do). Commands are enclosed in backquotes. A flag in backquotes must be added
//! to the member's next start. The commands are run exactly as printed: this module does not know
//! which ones help.

use std::{process::Command, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use framework::{Target, Tool, wait_until};
use serde_json::Value;

use crate::fixture::Fixture;

/// Time limit for a member that cannot start to exit. It contacts the other members first, and a
/// debug build on a busy machine is slow.
const REPORT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a command is retried: a cluster that has just lost a member refuses membership changes
/// for a while.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(40);
/// Placeholder for the path of the snapshot file, which only the operator knows.
const SNAPSHOT_PLACEHOLDER: &str = "SNAPSHOT";

/// The final error of a member.
#[derive(Debug)]
pub(crate) struct Report {
    /// What failed, and where.
    pub(crate) error: String,
    /// What to do.
    pub(crate) next: String,
}

impl Report {
    /// Finds the last error with a next step in `log`.
    pub(crate) fn parse(log: &str) -> Result<Self> {
        let lines = log.lines().rev();
        let parsed = lines.filter_map(|line| serde_json::from_str::<Value>(line).ok());
        for line in parsed.filter(|line| line["level"] == "error") {
            if let (Some(error), Some(next)) = (line["error"].as_str(), line["next"].as_str()) {
                let (error, next) = (error.to_owned(), next.to_owned());
                return Ok(Self { error, next });
            }
        }
        bail!("no error with a next step in\n{log}")
    }

    /// Checks that the error contains each of `texts`.
    pub(crate) fn check_error(&self, texts: &[&str]) -> Result<()> {
        for text in texts {
            ensure!(self.error.contains(text), "no {text:?} in {self:?}");
        }
        Ok(())
    }

    /// The commands that the message recommends.
    fn commands(&self) -> Vec<&str> {
        self.next.split('`').skip(1).step_by(2).collect()
    }
}

/// Waits until the member at `index` has exited; returns the error that it logged after `before`.
pub(crate) async fn exit_report(f: &mut Fixture<'_>, index: usize, before: &str) -> Result<Report> {
    let member = &mut f.cluster.members[index];
    wait_until("the member ends", REPORT_TIMEOUT, async || member.exited()).await?;
    let log = member.log();
    Report::parse(log.strip_prefix(before).unwrap_or(&log))
}

/// Runs the commands that a report recommends for the member at `index`, and adds the recommended
/// flags to its next start.
pub(crate) async fn run_advice(
    f: &mut Fixture<'_>,
    index: usize,
    report: &Report,
    snapshot: Option<&str>,
) -> Result<()> {
    let commands = report.commands();
    ensure!(!commands.is_empty(), "no command in {report:?}");

    for command in commands {
        let words: Vec<&str> = command.split(' ').collect();
        match words[..] {
            [flag] if flag.starts_with("--") => {
                f.cluster.members[index].add_flag(flag);
            }
            [program, ref args @ ..] => run(f, program, args, snapshot)
                .await
                .with_context(|| command.to_owned())?,
            [] => bail!("an empty command in {report:?}"),
        }
    }
    Ok(())
}

async fn run(f: &Fixture<'_>, program: &str, args: &[&str], snapshot: Option<&str>) -> Result<()> {
    let tool = match program {
        "etcdctl" => f.ctl.clone(),
        "catena" => Tool::new(Target::Catena.program()?),
        other => Tool::new(which(other)?.into()),
    };

    let mut args = args.to_vec();
    for arg in args.iter_mut().filter(|arg| **arg == SNAPSHOT_PLACEHOLDER) {
        *arg = snapshot.context("a command needs a snapshot file, but the test has none")?;
    }

    let mut last = String::new();
    let done = wait_until("the command succeeds", COMMAND_TIMEOUT, async || match tool
        .run(&args)
        .and_then(framework::ToolOutput::ok)
    {
        Ok(_) => Some(()),
        Err(error) => {
            last = format!("{error:#}");
            None
        }
    });
    done.await.context(last)
}

fn which(program: &str) -> Result<String> {
    let found = Command::new("which").arg(program).output()?;
    ensure!(found.status.success(), "{program} is not installed");
    Ok(String::from_utf8(found.stdout)?.trim().to_owned())
}
