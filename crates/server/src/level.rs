//! The gate for upgrades: a command that older members cannot apply is refused until all members
//! can. [`catena_raft::LEVEL`] is the level of this version.

use std::{sync::Arc, time::Duration};

use catena_api::errors;
use catena_raft::{LEVEL, LevelError};
use tonic::Status;

use crate::{
    error::to_status,
    server::{Server, StartStage},
};

/// Pause after the first attempt to raise the level. Each further attempt doubles it.
const PAUSE_MIN: Duration = Duration::from_millis(100);

/// Longest pause. It delays no upgrade, since the last member makes an attempt when it starts.
const PAUSE_MAX: Duration = Duration::from_secs(5);

impl Server {
    /// Succeeds if all members, including learners, can apply the commands of `level`. Call it
    /// before such a command is proposed. The error names the members to upgrade.
    ///
    /// Once the cluster has reached the level, this only reads an atomic number.
    pub(crate) async fn require_level(&self, level: u32) -> Result<(), Status> {
        if self.node.level() >= level {
            return Ok(());
        }
        let reached = self.node.require_level(level).await;
        reached.map_err(|error| match error {
            LevelError::Members(_) => {
                Status::failed_precondition(format!("{}: {error}", errors::NOT_CAPABLE.text))
            }
            LevelError::Read(error) => to_status(error),
            LevelError::Disk(_) => {
                tracing::error!(%error, "failed to raise the level of the cluster");
                errors::NOT_CAPABLE.into()
            }
        })
    }
}

/// Raises the level of the cluster as soon as all members support it, so that the first command of
/// this level does not depend on all members being up.
pub(crate) async fn raise(server: Arc<Server>) {
    server.reached(StartStage::Ready).await;
    let (mut pause, mut logged) = (PAUSE_MIN, String::new());
    while let Err(status) = server.require_level(LEVEL).await {
        // The members of a new cluster start a little apart, which is not worth a line.
        if pause == PAUSE_MAX && status.message() != logged {
            status.message().clone_into(&mut logged);
            tracing::info!(
                reason = logged,
                "features of this version are not available yet"
            );
        }
        server.runtime.clock.sleep(pause).await;
        pause = PAUSE_MAX.min(2 * pause);
    }
}
