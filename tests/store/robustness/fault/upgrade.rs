//! A cluster of the previous release that is upgraded member by member.

use std::{path::PathBuf, time::Duration};

use anyhow::{Result, ensure};
use catena_api::etcd::etcdserverpb as pb;
use framework::{
    Member,
    programs::{earlier_release, previous_store},
    wait_until,
};

use super::{Fault, fault};
use crate::testbed::Testbed;

pub(super) const FAULTS: &[Fault] = &[
    fault!("upgrade", None, upgrade)
        .needs_majority()
        .catena_only()
        .starts_from(previous_store),
    fault!("upgrade-level", None, upgrade_level)
        .needs_majority()
        .catena_only()
        .starts_from(release_of_level_0),
];

/// Flags of upgraded members. The checks must skip the older members.
const CHECKS: [&str; 3] = [
    "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
    "--corrupt-check-time=300ms",
    "--compact-hash-check-time=300ms",
];

/// Time limit for a line in a log, and for a change of the leader.
const TIMEOUT: Duration = Duration::from_secs(60);

fn release_of_level_0() -> Result<PathBuf> {
    earlier_release("e09f6dc")
}

async fn upgrade(testbed: &mut Testbed) -> Result<()> {
    upgrade_members(testbed, false).await
}

async fn upgrade_level(testbed: &mut Testbed) -> Result<()> {
    upgrade_members(testbed, true).await
}

async fn upgrade_members(testbed: &mut Testbed, raises_level: bool) -> Result<()> {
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

        let line = match index == last {
            _ if !raises_level => "ready to serve client requests".to_owned(),
            true => "all members are upgraded".to_owned(),
            false => format!("upgrade {}", testbed.name(last)),
        };
        wait_for_log(&testbed.cluster.members[index], &line).await?;
        testbed.end_fault(fault, "log line", line)?;

        // Each version leads the other.
        for leader in [last, index] {
            move_leader(testbed, leader).await?;
            testbed.wait_for_operations(300).await?;
        }
    }

    if raises_level {
        older_release_is_refused(testbed).await?;
    }

    for member in &testbed.cluster.members {
        ensure!(!member.log().contains("found different hash values"));
    }
    Ok(())
}

/// A release of level 0 neither opens the data of an upgraded cluster, nor joins it.
async fn older_release_is_refused(testbed: &mut Testbed) -> Result<()> {
    wait_for_log(&testbed.cluster.members[0], "all members are upgraded").await?;
    let fault = testbed.begin_fault("downgrade", &[0], &[]);
    stop(testbed, 0).await?;

    let member = &mut testbed.cluster.members[0];
    member.set_program(Some(release_of_level_0()?));
    member.add_flag("--feature-gates=InitialCorruptCheck=false,CompactHashCheck=false");
    member.add_flag("--corrupt-check-time=0");
    member.add_flag("--initial-cluster-state=existing");

    let empty = testbed.work.path().join("empty");
    for (dir, error) in [
        (empty, "the cluster was upgraded"),
        (member.data_dir(), "this version reads up to 1"),
    ] {
        testbed.cluster.members[0].add_flag(&format!("--data-dir={}", dir.display()));
        testbed.start_process(0)?;
        testbed.wait_exit(0).await?;
        wait_for_log(&testbed.cluster.members[0], error).await?;
    }

    testbed.cluster.members[0].set_program(None);
    testbed.restart(0).await?;
    testbed.end_fault(fault, "refused starts", 2)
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

async fn move_leader(testbed: &Testbed, to: usize) -> Result<()> {
    wait_until("the leader moves", TIMEOUT, async || {
        let status = testbed.cluster.client(to).ok()?.status().await.ok()?;
        let request = pb::MoveLeaderRequest {
            target_id: status.header?.member_id,
        };
        let leader = testbed.cluster.client(testbed.leader().await.ok()?).ok()?;
        leader
            .maintenance()
            .move_leader(request)
            .await
            .ok()
            .map(drop)
    })
    .await
}
