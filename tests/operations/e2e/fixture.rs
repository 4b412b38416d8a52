//! The context that cases get: a running cluster and an etcdctl that talks to it.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result};
pub(crate) use framework::case;
use framework::{Cluster, Pool, Suite, Target, Tool, programs::Release};
use futures_util::future::LocalBoxFuture;

/// Time limit of one case. The longest one kills members for several minutes.
const TIME_LIMIT: Duration = Duration::from_secs(400);

/// A test case. It gets a single-member cluster unless it asks for more members.
pub(crate) type Case = framework::Case<Run>;
type Run = for<'a> fn(&'a mut Fixture<'_>) -> LocalBoxFuture<'a, Result<()>>;

/// An implementation of etcdctl.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Etcdctl {
    /// etcd's.
    Etcd(Release),
    /// `catena etcdctl`.
    Catena,
}

impl Etcdctl {
    /// The program, with the default flag `--endpoints`.
    pub(crate) fn tool(self, endpoints: &str) -> Result<Tool> {
        let tool = match self {
            Self::Etcd(release) => Tool::new(release.programs()?.etcdctl),
            Self::Catena => Tool::new(Target::Catena.program()?).leading_arg("etcdctl"),
        };
        Ok(tool.default_flag("--endpoints", endpoints))
    }

    /// The release whose output and flags it has.
    fn release(self) -> Release {
        match self {
            Self::Etcd(release) => release,
            Self::Catena => Release::V37,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Etcd(release) => release.version(),
            Self::Catena => "catena",
        }
    }
}

/// A running cluster and the programs that use it.
pub(crate) struct Fixture<'a> {
    /// The cluster.
    pub(crate) cluster: &'a mut Cluster,
    /// etcdctl, with all members as endpoints.
    pub(crate) ctl: Tool,
    /// The release of etcdctl.
    pub(crate) release: Release,
}

/// Adds a test for each case and each etcdctl, on every pool with a suitable cluster. To save time,
/// Catena's etcdctl runs on Catena only.
pub(crate) fn add_cases(
    suite: &mut Suite,
    pools: &[Arc<Pool>],
    cases: &[Case],
    programs: &[Etcdctl],
) {
    for case in cases {
        let members = case.members.unwrap_or(1);
        let pools = pools
            .iter()
            .filter(|pool| pool.members == members && case.runs_on(pool));
        for pool in pools {
            let runs = |program: &&Etcdctl| **program != Etcdctl::Catena || pool.target.is_catena();
            for program in programs.iter().filter(runs) {
                let (case, pool, program) = (*case, pool.clone(), *program);
                let mut name = format!("{pool}::{}", case.name());
                if programs.len() > 1 {
                    name = format!("{name}/{}", program.name());
                }
                suite.add(name, move || run(&case, &pool, program));
            }
        }
    }
}

fn run(case: &Case, pool: &Pool, program: Etcdctl) -> Result<()> {
    pool.run(case.flags, TIME_LIMIT, async |cluster| {
        let mut fixture = Fixture {
            ctl: program.tool(&cluster.endpoints())?,
            cluster,
            release: program.release(),
        };
        (case.run)(&mut fixture).await
    })
}

impl Fixture<'_> {
    /// Runs etcdctl, which must succeed; returns its standard output.
    pub(crate) fn ok(&self, args: &[&str]) -> Result<String> {
        let result = self.ctl.run(args).and_then(framework::ToolOutput::ok);
        result.with_context(|| format!("etcdctl {}", args.join(" ")))
    }

    /// Runs etcdctl, which must fail; returns its output.
    pub(crate) fn fails(&self, args: &[&str]) -> Result<String> {
        let result = self.ctl.run(args).and_then(framework::ToolOutput::err);
        result.with_context(|| format!("etcdctl {}", args.join(" ")))
    }

    /// Runs etcdctl with `-w json`; returns the parsed output.
    pub(crate) fn json(&self, args: &[&str]) -> Result<serde_json::Value> {
        let output = self.ok(&[args, &["-w", "json"]].concat())?;
        serde_json::from_str(&output).with_context(|| output)
    }

    /// The current revision of the store.
    pub(crate) async fn revision(&self) -> Result<i64> {
        Ok(self.cluster.client(0)?.revision().await?)
    }
}
