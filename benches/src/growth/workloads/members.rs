//! [`Members`]: a cluster whose CPU time and memory include those of killed processes.

use std::time::Duration;

use anyhow::{Result, bail};
use framework::Cluster;
use tonic::transport::Endpoint;

use super::plan::MEMBERS;
use crate::{growth::member_info::endpoints, process::Servers, rounds::Contender};

pub(super) struct Members {
    pub(super) cluster: Cluster,
    /// The CPU time before the measurement.
    setup_cpu: Duration,
    /// The CPU time of the processes that were recorded so far.
    total_cpu: Duration,
    /// The highest peak among the recorded processes of each member.
    peak_bytes: [u64; MEMBERS],
}

/// The resources that all members together used during the measurement.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) cpu: Duration,
    pub(super) peak_bytes: u64,
}

impl Members {
    /// Starts a cluster whose first member is the leader.
    pub(super) async fn start(contender: &Contender) -> Result<Self> {
        let program = contender.program.clone();
        let mut cluster = contender
            .system
            .start_cluster(MEMBERS, program, &[])
            .await?;
        let leader = cluster.leader().await?;
        cluster.members.rotate_left(leader);

        Ok(Self {
            cluster,
            setup_cpu: Duration::ZERO,
            total_cpu: Duration::ZERO,
            peak_bytes: [0; MEMBERS],
        })
    }

    pub(super) fn endpoints(&self) -> Result<Vec<Endpoint>> {
        let members = self.cluster.members.iter();
        members
            .map(|member| Ok(member.endpoint().parse()?))
            .collect()
    }

    pub(super) fn servers(&self) -> Servers {
        let members = self.cluster.members.iter();
        Servers::new(members.filter_map(|member| member.pid()).collect())
    }

    pub(super) fn start_measurement(&mut self) -> Result<()> {
        let servers = self.servers();
        self.setup_cpu = servers.sample()?.servers;
        servers.reset_peak()
    }

    /// Records the usage of a member, and kills it.
    pub(super) fn kill(&mut self, index: usize) -> Result<()> {
        self.record_usage(index)?;
        self.cluster.members[index].kill()
    }

    /// Records the usage of the remaining members, and ends them.
    pub(super) fn finish(mut self) -> Result<Usage> {
        for index in 0..MEMBERS {
            if self.cluster.members[index].is_running() {
                self.record_usage(index)?;
            }
        }
        Ok(Usage {
            cpu: self.total_cpu - self.setup_cpu,
            peak_bytes: self.peak_bytes.iter().sum(),
        })
    }

    fn record_usage(&mut self, index: usize) -> Result<()> {
        let member = &mut self.cluster.members[index];
        if let Some(status) = member.exited() {
            member.print_log();
            bail!("{} ended by itself: {status}", member.name);
        }

        let (_, process) = endpoints(member)?;
        self.total_cpu += process.sample()?.servers;
        self.peak_bytes[index] = self.peak_bytes[index].max(process.proportional_peak_bytes()?);
        Ok(())
    }
}
