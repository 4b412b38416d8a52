//! SIGKILL under load: acknowledged writes survive, and writes continue.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use framework::{Cluster, Load, Target, verify_acknowledged, wait_until};
use tokio::time::timeout;

use super::failure::endpoints;
use crate::fixture::{Case, Fixture, case};

/// Rounds on Catena. The real etcd runs just enough of them to validate the test.
const ROUNDS: usize = 20;
const ETCD_ROUNDS: usize = 4;
/// Every fourth round kills all members at once.
const KILL_ALL_EVERY: usize = 4;
/// Time limit until a write succeeds after a member was killed. It only detects a hang: the
/// duration itself is measured elsewhere and not asserted.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of one write attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);
/// Writes that must be acknowledged in each round before the kill.
const WRITES_PER_ROUND: usize = 50;

pub(crate) const CASES: &[Case] = &[
    case!(acknowledged_writes_survive_kills_of_a_cluster)
        .members(3)
        .fresh(&[]),
    case!(acknowledged_writes_survive_kills_of_a_single_member).fresh(&[]),
];

fn rounds(cluster: &Cluster) -> usize {
    match cluster.setup.target {
        Target::Etcd(_) => ETCD_ROUNDS,
        Target::Catena | Target::InProcess => ROUNDS,
    }
}

async fn acknowledged_writes_survive_kills_of_a_cluster(f: &mut Fixture<'_>) -> Result<()> {
    let load = Load::start(&endpoints(f.cluster), 8);
    for round in 0..rounds(f.cluster) {
        wait_for_writes(&load)
            .await
            .with_context(|| format!("round {round}"))?;

        if round % KILL_ALL_EVERY == KILL_ALL_EVERY - 1 {
            for member in &mut f.cluster.members {
                member.kill()?;
            }
        } else {
            // Alternates between the leader and each member in turn, so both leaders and followers
            // are killed.
            let index = if round % 2 == 0 {
                f.cluster.leader().await?
            } else {
                round % 3
            };
            f.cluster.members[index].kill()?;
            check_writes_resume(f.cluster, index)
                .await
                .with_context(|| format!("round {round}"))?;
        }

        f.cluster
            .start_all()
            .await
            .with_context(|| format!("round {round}"))?;
    }
    wait_for_writes(&load).await?;

    let acknowledged = load.stop().await?;
    for index in 0..3 {
        verify_acknowledged(&f.cluster.client(index)?, &acknowledged).await?;
    }

    let hashes = f.cluster.hashes().await?;
    ensure!(
        hashes.windows(2).all(|pair| pair[0].hash == pair[1].hash),
        "{hashes:?}"
    );
    Ok(())
}

async fn acknowledged_writes_survive_kills_of_a_single_member(f: &mut Fixture<'_>) -> Result<()> {
    let load = Load::start(&[f.cluster.members[0].endpoint()], 4);
    for round in 0..rounds(f.cluster) / 2 {
        wait_for_writes(&load)
            .await
            .with_context(|| format!("round {round}"))?;
        f.cluster.members[0].kill()?;
        f.cluster
            .start_all()
            .await
            .with_context(|| format!("round {round}"))?;
    }
    let acknowledged = load.stop().await?;
    verify_acknowledged(&f.cluster.client(0)?, &acknowledged).await
}

async fn wait_for_writes(load: &Load) -> Result<()> {
    let begin = load.acknowledged();
    let written = async || (load.acknowledged() > begin + WRITES_PER_ROUND).then_some(());
    wait_until("writes are acknowledged", Duration::from_secs(30), written).await
}

/// Checks that one of the remaining members accepts a write in time.
async fn check_writes_resume(cluster: &Cluster, killed: usize) -> Result<()> {
    let begin = Instant::now();
    let mut attempt = 0;
    let clients = [cluster.client(killed + 1)?, cluster.client(killed + 2)?];
    wait_until("writes succeed again", RESUME_TIMEOUT, async || {
        attempt += 1;
        let client = &clients[attempt % 2];
        timeout(ATTEMPT_TIMEOUT, client.put("after", attempt.to_string()))
            .await
            .ok()?
            .ok()
    })
    .await
    .with_context(|| {
        format!(
            "{:?} after {} was killed",
            begin.elapsed(),
            cluster.members[killed].name
        )
    })?;
    Ok(())
}
