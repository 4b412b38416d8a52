//! [`Testbed`]: a cluster, and the tool that loads it.

use std::{
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use framework::{Cluster, Tool, programs::Release, wait_until};

use crate::{load::connections, process::Servers, system::System};

/// Time limit for a cluster to accept a command.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Bytes of each value.
pub(super) const VALUE_BYTES: usize = 256;

/// The key that all gets read.
const KEY: &str = "key";

/// The commands that enable authentication. Requests come from a user without the role `root`, so
/// that their keys are checked.
const ENABLE_AUTH: [&[&str]; 7] = [
    &["user", "add", "root:secret"],
    &["user", "grant-role", "root", "root"],
    &["role", "add", "writer"],
    &[
        "role",
        "grant-permission",
        "writer",
        "--from-key",
        "readwrite",
        "",
    ],
    &["user", "add", "writer:secret"],
    &["user", "grant-role", "writer", "writer"],
    &["auth", "enable"],
];

/// The members, and how they are set up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Three members without TLS and authentication.
    Plain,
    /// Three members with TLS on the client and peer ports, and a password.
    Secured,
    /// One member.
    Single,
    /// One member. Catena's storage engine is sled.
    Sled,
}

impl Layout {
    pub(crate) const ALL: [Self; 4] = [Self::Plain, Self::Secured, Self::Single, Self::Sled];

    fn members(self) -> usize {
        match self {
            Self::Plain | Self::Secured => 3,
            Self::Single | Self::Sled => 1,
        }
    }

    /// The cases that are measured.
    pub(crate) fn cases(self) -> impl Iterator<Item = Case> {
        let is_wanted = move |it: &Case| self.members() == 3 || (it.is_put && it.clients == 64);
        Case::ALL.into_iter().filter(is_wanted)
    }
}

/// One row of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Case {
    /// Puts; otherwise linearizable gets.
    pub(crate) is_put: bool,
    /// Number of concurrent clients.
    pub(crate) clients: usize,
}

impl Case {
    /// All cases. The puts come last, because their background work would slow down the gets.
    const ALL: [Case; 4] = [
        Case {
            is_put: false,
            clients: 64,
        },
        Case {
            is_put: false,
            clients: 1000,
        },
        Case {
            is_put: true,
            clients: 64,
        },
        Case {
            is_put: true,
            clients: 1000,
        },
    ];
}

/// The results of one run of the tool.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Figures {
    /// CPU time of all members per request, in microseconds.
    pub(crate) cpu_us: f64,
    pub(super) per_sec: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
}

/// A running cluster. Dropping it ends the members and deletes their data.
pub(crate) struct Testbed {
    _cluster: Cluster,
    servers: Servers,
    /// The flags with which etcdctl and the tool connect.
    connect: Vec<String>,
}

impl Testbed {
    /// Starts a cluster, and writes the key for the gets.
    pub(crate) async fn start(
        system: System,
        program: Option<PathBuf>,
        layout: Layout,
        flags: &[&str],
    ) -> Result<Self> {
        let mut setup = system.setup(layout.members(), program)?.flags(flags);
        if (system, layout) == (System::Catena, Layout::Sled) {
            setup = setup.flags(&["--storage-engine=sled"]);
        }

        let mut connect = Vec::new();
        if layout == Layout::Secured {
            let certificates = framework::Security::new(&[])?;
            connect.extend(certificates.client_flags()?);
            setup.security = Some(certificates.into());
        }

        let cluster = Cluster::start(setup).await?;
        connect.push(format!("--endpoints={}", cluster.endpoints()));

        let etcdctl = Tool::new(Release::V37.programs()?.etcdctl);
        let etcdctl = connect
            .iter()
            .fold(etcdctl, |tool, flag| tool.leading_arg(flag));
        repeat(&etcdctl, &["put", KEY, &"v".repeat(VALUE_BYTES)]).await?;
        if layout == Layout::Secured {
            for command in ENABLE_AUTH {
                repeat(&etcdctl, command).await?;
            }
            connect.push("--user=writer:secret".to_owned());
        }

        let pids: Option<Vec<_>> = cluster.members.iter().map(|member| member.pid()).collect();
        Ok(Self {
            servers: Servers::new(pids.context("a member is not running")?),
            _cluster: cluster,
            connect,
        })
    }

    /// Measures `requests` requests. Connecting and logging in is measured by a run with one request
    /// for each client, and subtracted.
    pub(crate) fn measure(&self, tool: &Path, case: Case, requests: usize) -> Result<Figures> {
        let (fixed, _) = self.run(tool, case, case.clients)?;
        let (all, output) = self.run(tool, case, case.clients + requests)?;
        let cpu_us = all.saturating_sub(fixed).as_secs_f64() * 1e6 / requests as f64;
        parse(&output, cpu_us).with_context(|| format!("the tool printed: {output}"))
    }

    /// Returns the CPU time of the members and the output of the tool.
    fn run(&self, tool: &Path, case: Case, requests: usize) -> Result<(Duration, String)> {
        let mut command = Command::new(tool);
        command.args(&self.connect).args([
            "--precise".to_owned(),
            format!("--clients={}", case.clients),
            format!("--conns={}", connections(case.clients)),
            format!("--total={requests}"),
        ]);

        match case.is_put {
            true => command
                .args(["put", "--sequential-keys", "--key-space-size=10000"])
                .arg(format!("--val-size={VALUE_BYTES}")),
            false => command.args(["range", KEY, "--consistency=l"]),
        };

        let before = self.servers.sample()?;
        let output = command.output().context("the tool cannot be run")?;
        let used = before.until(&self.servers.sample()?).servers;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "the tool failed: {errors}");
        Ok((used, String::from_utf8(output.stdout)?))
    }
}

/// Repeats a command until it succeeds.
async fn repeat(etcdctl: &Tool, args: &[&str]) -> Result<()> {
    let attempt = async || etcdctl.run(args).ok()?.ok().ok().map(drop);
    wait_until(&args.join(" "), START_TIMEOUT, attempt).await
}

/// Reads the summary of the tool. Fails if any request has failed.
fn parse(output: &str, cpu_us: f64) -> Result<Figures> {
    ensure!(!output.contains("Error distribution"), "requests failed");
    let number = |label: &str| -> Result<f64> {
        let mut lines = output.lines();
        let rest = lines.find_map(|line| line.trim().strip_prefix(label));
        let text = rest.and_then(|rest| rest.split_whitespace().next());
        Ok(text.with_context(|| format!("no `{label}`"))?.parse()?)
    };
    Ok(Figures {
        cpu_us,
        per_sec: number("Requests/sec:")?,
        p50_ms: number("50% in")? * 1e3,
        p99_ms: number("99% in")? * 1e3,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUMMARY: &str =
        "  Requests/sec:\t2000.5\n  50% in 0.002 secs.\n  99% in 0.25 secs.\n  99.9% in 1 secs.\n";

    #[test]
    fn summary_is_parsed() {
        let Figures {
            per_sec,
            p50_ms,
            p99_ms,
            ..
        } = parse(SUMMARY, 1.0).unwrap();
        assert_eq!((per_sec, p50_ms, p99_ms), (2000.5, 2.0, 250.0));
    }

    #[test]
    fn run_with_failed_requests_has_no_result() {
        let output = format!("{SUMMARY}Error distribution:\n  [3]\tetcdserver: no leader\n");
        assert!(parse(&output, 1.0).is_err());
    }
}
