//! The cluster of `catena up` serves keys, users and orders before and after the loss of its leader,
//! and while the data of each member is put back to an older copy.

mod up;

use std::path::Path;

use anyhow::{Result, ensure};
use framework::{RunningTool, copy_dir, eventually, http_get, put_back};
use rustix::process::{Signal, kill_process};

use crate::up::{Member, STEP_TIMEOUT, with_cluster};

#[tokio::test]
async fn put_user_and_order_outlive_the_leader_and_rollbacks() -> Result<()> {
    with_cluster(async |up, data, members| {
        lose_the_leader(up, members).await?;
        roll_back_each(up, data, members).await
    })
    .await
}

/// M10.
async fn roll_back_each(up: &RunningTool, data: &Path, members: &[Member]) -> Result<()> {
    for (member, name) in members.iter().zip(["cat", "dan", "eve"]) {
        let dir = data.join(format!("infra{}.etcd/member", member.index + 1));
        let copy = tempfile::tempdir()?;
        member
            .while_down(up, || copy_dir(&dir, copy.path()))
            .await?;
        let order = member.write(name).await?;
        member.check(name, &order).await?;

        member
            .while_down(up, || put_back(copy.path(), &dir))
            .await?;
        for member in members {
            member.check(name, &order).await?;
        }
        let metrics = http_get(&member.address, "/metrics").await?.body;
        ensure!(metrics.contains("catena_server_rollback_pending 0"));
    }
    Ok(())
}

async fn lose_the_leader(up: &RunningTool, members: &[Member]) -> Result<()> {
    let before = members[0].write("ann").await?;

    // While `up` is paused, it cannot restart the leader, so two members must do all the work.
    up.signal(Signal::STOP)?;
    let leader = eventually("a leader", STEP_TIMEOUT, async || leader(members).await).await?;
    kill_process(members[leader].pid(up).await?, Signal::KILL)?;
    let survivor = &members[(leader + 1) % 3];
    let after = survivor.write("bob").await?;
    survivor.check("ann", &before).await?;
    survivor.check("bob", &after).await?;

    up.signal(Signal::CONT)?;
    members[leader].check("ann", &before).await?;
    members[leader].check("bob", &after).await
}

async fn leader(members: &[Member]) -> Result<usize> {
    for (index, member) in members.iter().enumerate() {
        let status = member.store.status().await?;
        if status.header.unwrap_or_default().member_id == status.leader {
            return Ok(index);
        }
    }
    anyhow::bail!("no member leads")
}
