//! Power loss, which discards everything that was not synced.
//!
//! With slow syncs there is a long time between a write and its sync, so that a member that
//! responds too early is detected. The disk that ignores syncs proves that the checker works:
//! acknowledged writes are lost, and the checker must report it.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use serde_json::json;

use super::{Fault, fault};
use crate::{machine::SyscallInjection, testbed::Testbed};

pub(super) const FAULTS: &[Fault] = &[
    fault!("powercut-one", Disks, one).needs_majority(),
    fault!("powercut-all", Disks, all),
    fault!("powercut-slow-fsync", Disks, slow),
    fault!("lying-disk", Disks, lying).loses_writes(),
];

/// System calls that make data durable.
const SYNCS: &str = "fsync,fdatasync";
/// Power cuts in one run.
const CUTS: usize = 2;
/// Power cuts with slow syncs. Whether one hits the critical moment is a matter of chance.
const SLOW_CUTS: usize = 3;
/// Time limit until delayed calls are seen.
const CALLS_TIMEOUT: Duration = Duration::from_secs(30);

async fn one(testbed: &mut Testbed) -> Result<()> {
    for round in 0..CUTS {
        let index = match round % 2 {
            0 => testbed.leader().await?,
            _ => testbed.follower().await?,
        };
        cut(testbed, "powercut-one", &[index], 0).await?;
        testbed.wait_for_operations(100).await?;
    }
    Ok(())
}

async fn all(testbed: &mut Testbed) -> Result<()> {
    let indexes: Vec<_> = (0..testbed.size()).collect();
    for _ in 0..CUTS {
        cut(testbed, "powercut-all", &indexes, 0).await?;
        testbed.wait_for_operations(200).await?;
    }
    Ok(())
}

async fn slow(testbed: &mut Testbed) -> Result<()> {
    let indexes: Vec<_> = (0..testbed.size()).collect();
    for _ in 0..SLOW_CUTS {
        let millis = [100, 300][testbed.random_below(0..2) as usize];
        let injections = inject_all(testbed, &format!("delay_enter={}", millis * 1000)).await?;
        for injection in &injections {
            injection.wait_for_calls(3, CALLS_TIMEOUT).await?;
        }
        let rest = testbed.random_below(500..1_500);
        testbed.sleep_ms(rest).await;
        cut(testbed, "powercut-slow-fsync", &indexes, millis).await?;
        drop(injections);
        testbed.wait_for_operations(200).await?;
    }
    Ok(())
}

async fn lying(testbed: &mut Testbed) -> Result<()> {
    let injections = inject_all(testbed, "retval=0").await?;
    testbed.wait_for_operations(200).await?;
    for injection in &injections {
        injection.wait_for_calls(1, CALLS_TIMEOUT).await?;
    }
    let indexes: Vec<_> = (0..testbed.size()).collect();
    cut(testbed, "lying-disk", &indexes, 0).await?;
    drop(injections);
    // A member that has lost its vote or its log may refuse to start, which counts as a detected
    // loss too. The checker looks at what was acknowledged before.
    testbed.wait_for_operations(50).await
}

/// Changes the syncs of all members.
async fn inject_all(testbed: &Testbed, what: &str) -> Result<Vec<SyscallInjection>> {
    let mut injections = Vec::new();
    for index in 0..testbed.size() {
        injections.push(
            SyscallInjection::attach(testbed.work.path(), testbed.pid(index)?, SYNCS, what).await?,
        );
    }
    Ok(injections)
}

/// Cuts the power of members at almost the same time, restores it and restarts them.
///
/// A response in the moment between the power cut and the end of the process is valid: all syncs
/// fail by then, so the data must have been durable before.
async fn cut(
    testbed: &mut Testbed,
    name: &'static str,
    indexes: &[usize],
    delay_ms: u64,
) -> Result<()> {
    let fault = testbed.begin_fault(name, indexes, &[("fsync_delay_ms", json!(delay_ms))]);
    let cuts = indexes.iter().map(async |index| {
        let pid = testbed.pid(*index)?;
        testbed.disks[*index].cut(pid).await
    });
    try_join_all(cuts).await?;

    let mut proof = Vec::new();
    for index in indexes {
        let status = testbed.wait_exit(*index).await?;
        let disk = testbed.disks[*index].status().await?;
        ensure!(disk == "cut", "{name}: the disk is {disk}");
        proof.push(format!("{disk}; {status}"));
        testbed.disks[*index].remount().await?;
    }

    for index in indexes {
        testbed.start_process(*index)?;
    }
    for index in indexes {
        testbed.ready(*index).await?;
    }
    testbed.end_fault(fault, "disk and exit status", proof)
}
