//! Clusters that are shared by test cases, one case at a time.

use std::{fmt, sync::Mutex, time::Duration};

use anyhow::Result;
use tokio::runtime;

use super::{skip, with_time_limit};
use crate::{Cluster, Setup, Target, programs::MissingProgram};

/// Idle clusters of one kind, at most one for each thread that runs cases.
#[derive(Debug)]
pub struct Pool {
    /// The implementation under test.
    pub target: Target,
    /// Members of each cluster.
    pub members: usize,
    idle: Mutex<Vec<Cluster>>,
}

impl Pool {
    /// An empty pool. Clusters are started when a case needs one.
    pub fn new(target: Target, members: usize) -> Self {
        Self {
            target,
            members,
            idle: Mutex::default(),
        }
    }

    /// Runs a case on a runtime of its own; fails if it takes longer than `limit`.
    ///
    /// With `flags`, the case gets a new cluster with these flags, which ends with the case.
    /// Without, it gets a shared cluster that has no keys and no leases, and must leave every
    /// member running. A cluster on which a case failed is not used again, and its logs are
    /// printed.
    pub fn run(
        &self,
        flags: Option<&[&str]>,
        limit: Duration,
        case: impl AsyncFnOnce(&mut Cluster) -> Result<()>,
    ) -> Result<()> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let mut cluster = match runtime.block_on(self.cluster(flags)) {
            Ok(cluster) => cluster,
            Err(error) => return skip(&self.to_string(), &error.downcast::<MissingProgram>()?),
        };

        // If the case panics, each member prints its log when it is dropped.
        let result = runtime.block_on(async {
            with_time_limit(limit, case(&mut cluster)).await?;
            match flags {
                Some(_) => Ok(()),
                None => cluster.clear().await,
            }
        });

        if result.is_err() {
            cluster.print_logs();
        } else if flags.is_none() {
            self.idle
                .lock()
                .expect("no holder of the lock panics")
                .push(cluster);
        }
        result
    }

    async fn cluster(&self, flags: Option<&[&str]>) -> Result<Cluster> {
        let setup = Setup::new(self.target, self.members);
        let Some(flags) = flags else {
            let idle = self
                .idle
                .lock()
                .expect("no holder of the lock panics")
                .pop();
            return match idle {
                Some(cluster) => Ok(cluster),
                None => Cluster::start(setup).await,
            };
        };
        Cluster::start(setup.flags(flags)).await
    }
}

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_x{}", self.target, self.members)
    }
}
