//! `etcdctl check`: writes keys under a prefix, measures the cluster, and deletes the keys.

mod datascale;
mod perf;
mod workload;

use crate::{failure::Failure, globals::GlobalFlags};

/// The subcommands of `check`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum CheckCommand {
    /// Check how much memory the first endpoint needs for a number of keys
    Datascale(datascale::DatascaleCommand),
    /// Check for 60 seconds that the cluster sustains a rate of writes
    Perf(perf::PerfCommand),
}

impl CheckCommand {
    pub(crate) async fn run(&self, globals: &GlobalFlags) -> Result<(), Failure> {
        match self {
            Self::Datascale(command) => command.run(globals).await,
            Self::Perf(command) => command.run(globals).await,
        }
    }
}
