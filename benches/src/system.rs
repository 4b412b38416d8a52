//! The systems under test: clusters of Catena or etcd, and the baseline.

use std::{net::SocketAddr, path::PathBuf};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use framework::{Cluster, Placement, Setup, Target, programs::Release};
use serde::{Deserialize, Serialize};

use crate::{baseline::Baseline, load::Op, process::Servers, program};

/// A system under test.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, ValueEnum, Serialize, Deserialize,
)]
pub(crate) enum System {
    /// Catena
    #[value(name = "catena")]
    #[serde(rename = "catena")]
    Catena,
    /// Catena, built from an earlier commit
    #[value(skip)]
    #[serde(rename = "catena-before")]
    Before,
    /// etcd 3.7.1
    #[value(name = "etcd-3.7.1")]
    #[serde(rename = "etcd-3.7.1")]
    Etcd37,
    /// etcd 3.5.1
    #[value(name = "etcd-3.5.1")]
    #[serde(rename = "etcd-3.5.1")]
    Etcd35,
    /// Minimal gRPC server with constant responses
    #[value(name = "baseline", alias = "floor")]
    #[serde(rename = "baseline", alias = "floor")]
    Baseline,
}

/// More than any benchmark writes, so that the quota is never reached.
const QUOTA_FLAG: &str = "--quota-backend-bytes=17179869184";

impl System {
    /// The releases of etcd.
    pub(crate) const PEERS: [System; 2] = [System::Etcd37, System::Etcd35];

    /// The name in tables.
    pub(crate) fn title(self) -> &'static str {
        match self {
            System::Catena => "Catena",
            System::Before => "before",
            System::Etcd37 => "etcd 3.7.1",
            System::Etcd35 => "etcd 3.5.1",
            System::Baseline => "baseline",
        }
    }

    /// Whether the system supports an operation. The baseline supports only those for which a
    /// constant response is comparable.
    pub(crate) fn answers(self, op: Op) -> bool {
        self != System::Baseline
            || match op {
                Op::Put | Op::Get | Op::GetSerializable | Op::Txn => true,
                Op::Range | Op::Swap | Op::Keepalive => false,
            }
    }

    /// The server program, which is built or downloaded if necessary; the baseline needs none.
    pub(crate) fn program(self) -> Result<Option<PathBuf>> {
        Ok(match self {
            System::Catena | System::Before => Some(program::of_working_tree()?),
            System::Etcd37 | System::Etcd35 => self.target().map(Target::program).transpose()?,
            System::Baseline => None,
        })
    }

    fn target(self) -> Option<Target> {
        match self {
            System::Catena | System::Before => Some(Target::Catena),
            System::Etcd37 => Some(Target::Etcd(Release::V37)),
            System::Etcd35 => Some(Target::Etcd(Release::V35)),
            System::Baseline => None,
        }
    }

    /// Starts servers with empty data directories and waits until they are ready. The leader is the
    /// first one, so that a single connection always goes to the leader.
    pub(crate) async fn start(self, members: usize, program: Option<PathBuf>) -> Result<Running> {
        if self != System::Baseline {
            let mut cluster = self.start_cluster(members, program, &[]).await?;
            let leader = cluster.leader().await?;
            cluster.members.rotate_left(leader);
            return Ok(Running::Cluster(cluster));
        }
        ensure!(members == 1, "the baseline has only one server");
        Ok(Running::Baseline(Baseline::start()?))
    }

    /// Starts a cluster with additional flags. Fails for the baseline.
    pub(crate) async fn start_cluster(
        self,
        members: usize,
        program: Option<PathBuf>,
        flags: &[&str],
    ) -> Result<Cluster> {
        Cluster::start(self.setup(members, program)?.flags(flags)).await
    }

    /// The settings of a cluster. Fails for the baseline.
    pub(crate) fn setup(self, members: usize, program: Option<PathBuf>) -> Result<Setup> {
        let target = self.target().context("the baseline is not a cluster")?;
        let placement = Placement {
            program,
            ..Placement::default()
        };
        let setup = Setup::new(target, members).flags(&[QUOTA_FLAG]);
        Ok(setup.placements(vec![placement; members]))
    }
}

/// Running servers. Dropping them ends the processes and deletes their data.
#[derive(Debug)]
pub(crate) enum Running {
    /// The members of a cluster.
    Cluster(Cluster),
    /// The baseline server.
    Baseline(Baseline),
}

impl Running {
    /// The client address of each server.
    pub(crate) fn addresses(&self) -> Result<Vec<SocketAddr>> {
        match self {
            Running::Baseline(baseline) => Ok(vec![baseline.address]),
            Running::Cluster(cluster) => {
                let addresses = cluster
                    .members
                    .iter()
                    .map(|member| member.address().parse());
                Ok(addresses.collect::<Result<_, _>>()?)
            }
        }
    }

    /// The processes.
    pub(crate) fn servers(&self) -> Result<Servers> {
        let pids = match self {
            Running::Baseline(baseline) => vec![baseline.pid()],
            Running::Cluster(cluster) => {
                let pids = cluster.members.iter().map(|member| member.pid());
                let pids: Option<Vec<_>> = pids.collect();
                pids.context("a member is not running")?
            }
        };
        Ok(Servers::new(pids))
    }
}
