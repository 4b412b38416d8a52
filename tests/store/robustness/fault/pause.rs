//! Suspended processes, for which the kernel still accepts connections and data, and processes with
//! little CPU time.

use std::fs;

use anyhow::{Context, Result, ensure};
use framework::CpuQuota;
use serde_json::json;

use super::{Fault, fault};
use crate::testbed::Testbed;

pub(super) const FAULTS: &[Fault] = &[
    fault!("pause-leader", None, pause_leader),
    fault!("pause-follower", None, pause_follower).needs_majority(),
    fault!("pause-short", None, pause_short),
    fault!("cpu-quota", None, cpu_quota),
];

/// Number of short pauses.
const SHORT: usize = 6;
/// Duration of the CPU quota.
const QUOTA_MS: u64 = 6_000;
/// The size of the quota. A member without peers needs so little CPU time in an optimised build
/// that it would not use up the larger quota.
const QUOTA_PERCENT: u64 = 8;
const QUOTA_PERCENT_ALONE: u64 = 4;

/// Suspends the leader for longer than an election, so that it resumes as a leader that was
/// replaced.
async fn pause_leader(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.leader().await?;
    let millis = testbed.random_below(2_000..10_000);
    pause(testbed, "pause-leader", index, millis).await
}

async fn pause_follower(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.follower().await?;
    let millis = testbed.random_below(1_000..10_000);
    pause(testbed, "pause-follower", index, millis).await
}

/// Limits the leader to a part of a CPU: it is stopped again and again, for up to 0.1 s.
async fn cpu_quota(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.leader().await?;
    let percent = if testbed.size() == 1 {
        QUOTA_PERCENT_ALONE
    } else {
        QUOTA_PERCENT
    };

    let args = [("ms", json!(QUOTA_MS)), ("percent", json!(percent))];
    let fault = testbed.begin_fault("cpu-quota", &[index], &args);
    let quota =
        CpuQuota::new(&[testbed.pid(index)?], percent).context("cannot create a control group")?;
    testbed.sleep_ms(QUOTA_MS).await;
    let throttled = quota.throttled()?;
    drop(quota);
    testbed.end_fault(
        fault,
        "periods in which the CPU quota was used up",
        throttled,
    )
}

/// Suspends random members, each for about an election timeout.
async fn pause_short(testbed: &mut Testbed) -> Result<()> {
    for _ in 0..SHORT {
        let index = testbed.random_below(0..testbed.size() as u64) as usize;
        let millis = testbed.random_below(100..1_200);
        pause(testbed, "pause-short", index, millis).await?;
        testbed.sleep_ms(300).await;
    }
    Ok(())
}

async fn pause(testbed: &mut Testbed, name: &'static str, index: usize, millis: u64) -> Result<()> {
    let fault = testbed.begin_fault(name, &[index], &[("ms", json!(millis))]);
    let pid = testbed.pid(index)?;
    testbed.cluster.members[index].pause()?;
    testbed.sleep_ms(millis).await;
    let state = state(pid)?;
    testbed.cluster.members[index].resume()?;
    ensure!(state == "T", "{name}: the process is in state {state}");
    testbed.end_fault(fault, "process state", state)
}

/// Returns the state of a process, a letter.
fn state(pid: u32) -> Result<String> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, rest) = stat.rsplit_once(") ").context("a state")?;
    Ok(rest.chars().take(1).collect())
}
