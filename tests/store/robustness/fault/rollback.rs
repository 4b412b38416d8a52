//! Members that return with an earlier copy of their data directory.

use std::time::Duration;

use anyhow::Result;
use framework::{copy_dir, put_back, wait_until};
use tempfile::TempDir;

use super::{Fault, fault};
use crate::testbed::Testbed;

pub(super) const FAULTS: &[Fault] = &[
    fault!("rollback-each", None, each)
        .needs_majority()
        .catena_only(),
    fault!("rollback-then-failover", None, then_failover)
        .needs_majority()
        .catena_only(),
];

const DETECTED: &str = "has returned with an earlier state of its disk";
const DETECTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Enough for two outdated members to elect a leader, if nothing prevents it.
const ELECTION_MS: u64 = 3_000;

/// Rolls each member back in turn, and so the leader too.
async fn each(testbed: &mut Testbed) -> Result<()> {
    let mut copies = Vec::new();
    for index in 0..testbed.size() {
        copies.push(take_copy(testbed, index).await?);
    }
    // Some runs write so much that the members need snapshots.
    let operations = testbed.random_below(300..1500);
    testbed.wait_for_operations(operations).await?;

    for (index, copy) in copies.iter().enumerate() {
        let fault = testbed.begin_fault("rollback-each", &[index], &[]);
        roll_back(testbed, index, copy).await?;
        testbed.ready(index).await?;
        testbed.end_fault(fault, "log line", DETECTED)?;
    }
    Ok(())
}

/// One follower misses writes, the other loses them, and then the leader is killed.
async fn then_failover(testbed: &mut Testbed) -> Result<()> {
    let leader = testbed.leader().await?;
    let [absent, restored] = [1, 2].map(|step| (leader + step) % testbed.size());
    let fault = testbed.begin_fault("rollback-then-failover", &[leader, absent, restored], &[]);
    let copy = take_copy(testbed, restored).await?;
    testbed.kill(absent).await?;
    testbed.wait_for_operations(600).await?;

    roll_back(testbed, restored, &copy).await?;
    testbed.kill(leader).await?;
    testbed.start_process(absent)?;
    testbed.sleep_ms(ELECTION_MS).await;
    testbed.restart(leader).await?;
    testbed.ready(absent).await?;
    testbed.ready(restored).await?;
    testbed.end_fault(fault, "log line", DETECTED)
}

async fn take_copy(testbed: &mut Testbed, index: usize) -> Result<TempDir> {
    let copy = tempfile::tempdir_in(testbed.work.path())?;
    testbed.kill(index).await?;
    copy_dir(&testbed.cluster.members[index].data_dir(), copy.path())?;
    testbed.restart(index).await?;
    Ok(copy)
}

/// Starts a member on the copy, and waits until it has noticed the loss.
async fn roll_back(testbed: &mut Testbed, index: usize, copy: &TempDir) -> Result<()> {
    let detections = |testbed: &Testbed| {
        testbed.cluster.members[index]
            .log()
            .matches(DETECTED)
            .count()
    };
    let before = detections(testbed);

    testbed.kill(index).await?;
    put_back(copy.path(), &testbed.cluster.members[index].data_dir())?;
    testbed.start_process(index)?;
    wait_until(
        "the member notices its loss",
        DETECTION_TIMEOUT,
        async || (detections(testbed) > before).then_some(()),
    )
    .await
}
