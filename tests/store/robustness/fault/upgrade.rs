//! A cluster of the previous release that is upgraded member by member.

use std::time::Duration;

use anyhow::{Result, ensure};
use framework::{Member, wait_until};

use super::{Fault, fault};
use crate::testbed::Testbed;

pub(super) const FAULTS: &[Fault] = &[fault!("upgrade", None, upgrade)
    .needs_majority()
    .catena_only()
    .upgrades()];

/// Flags of upgraded members.
const CHECKS: [&str; 3] = [
    "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
    "--corrupt-check-time=300ms",
    "--compact-hash-check-time=300ms",
];

/// Time limit for a line in a log.
const TIMEOUT: Duration = Duration::from_secs(60);

async fn upgrade(testbed: &mut Testbed) -> Result<()> {
    let last = testbed.size() - 1;
    for index in 0..=last {
        let fault = testbed.begin_fault("upgrade", &[index], &[]);
        stop(testbed, index).await?;
        // The log is short, so the member may need a snapshot when it returns.
        testbed.wait_for_operations(1500).await?;

        let member = &mut testbed.cluster.members[index];
        member.set_program(None);
        CHECKS.iter().for_each(|flag| member.add_flag(flag));
        testbed.restart(index).await?;

        let line = "ready to serve client requests";
        wait_for_log(&testbed.cluster.members[index], line).await?;
        testbed.end_fault(fault, "log line", line)?;

        // Each version leads the other.
        for leader in [last, index] {
            testbed.move_leader(leader).await?;
            testbed.wait_for_operations(300).await?;
        }
    }

    for member in &testbed.cluster.members {
        ensure!(!member.log().contains("found different hash values"));
    }
    Ok(())
}

async fn stop(testbed: &mut Testbed, index: usize) -> Result<()> {
    testbed.cluster.members[index].terminate()?;
    testbed.wait_exit(index).await.map(drop)
}

async fn wait_for_log(member: &Member, text: &str) -> Result<()> {
    let what = format!("{} logs {text:?}", member.name);
    wait_until(&what, TIMEOUT, async || {
        member.log().contains(text).then_some(())
    })
    .await
}
