//! Members that are killed or terminated.
//!
//! There is no separate fault for lack of memory. The kernel ends its victim by SIGKILL too, and no
//! allocation fails before that, because Linux overcommits.

use anyhow::Result;
use serde_json::json;

use super::{Fault, fault};
use crate::testbed::Testbed;

pub(super) const FAULTS: &[Fault] = &[
    fault!("kill-leader", None, kill_leader).needs_majority(),
    fault!("kill-follower", None, kill_follower).needs_majority(),
    fault!("kill-all", None, kill_all),
    fault!("restart-loop", None, restart_loop),
    fault!("rolling-restart", None, rolling_restart),
];

/// Leaders that are killed in one run, to measure the time of a failover.
const LEADERS: usize = 3;
/// Number of restarts.
const RESTARTS: usize = 5;

async fn kill_leader(testbed: &mut Testbed) -> Result<()> {
    for _ in 0..LEADERS {
        let index = testbed.leader().await?;
        let fault = testbed.begin_fault("kill-leader", &[index], &[]);
        testbed.leader_killed_ns.push(testbed.endpoints.now_ns());
        let status = testbed.kill(index).await?;
        testbed.wait_for_operations(50).await?;
        testbed.restart(index).await?;
        testbed.end_fault(fault, "exit status", status)?;
        testbed.wait_for_operations(100).await?;
    }
    Ok(())
}

async fn kill_follower(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.follower().await?;
    let fault = testbed.begin_fault("kill-follower", &[index], &[]);
    let status = testbed.kill(index).await?;
    testbed.wait_for_operations(300).await?;
    testbed.restart(index).await?;
    testbed.end_fault(fault, "exit status", status)
}

async fn kill_all(testbed: &mut Testbed) -> Result<()> {
    let indexes: Vec<_> = (0..testbed.size()).collect();
    let fault = testbed.begin_fault("kill-all", &indexes, &[]);
    let mut statuses = Vec::new();
    for index in indexes {
        statuses.push(testbed.kill(index).await?);
    }
    testbed.start_stopped().await?;
    testbed.end_fault(fault, "exit status", statuses)
}

async fn restart_loop(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.follower().await?;
    let fault = testbed.begin_fault("restart-loop", &[index], &[("times", json!(RESTARTS))]);
    let mut statuses = Vec::new();
    for _ in 0..RESTARTS {
        statuses.push(testbed.kill(index).await?);
        testbed.start_process(index)?;
        // Each time the member is killed at another moment of its start.
        let millis = testbed.random_below(50..1500);
        testbed.sleep_ms(millis).await;
    }
    testbed.ready(index).await?;
    testbed.end_fault(fault, "exit status", statuses)
}

async fn rolling_restart(testbed: &mut Testbed) -> Result<()> {
    for index in 0..testbed.size() {
        let fault = testbed.begin_fault("rolling-restart", &[index], &[]);
        testbed.cluster.members[index].terminate()?;
        let status = testbed.wait_exit(index).await?;
        testbed.restart(index).await?;
        testbed.end_fault(fault, "exit status", status)?;
        testbed.wait_for_operations(100).await?;
    }
    Ok(())
}
