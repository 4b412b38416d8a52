//! Cancels a move. One machine is enough, because the new cluster needs the consent of all.

use anyhow::{Result, bail, ensure};
use tokio::time::sleep;

use super::{
    directory::{Directory, Phase},
    member::{Member, if_available},
    plan::{Contents, Original, Plan},
    steps::POLL_PAUSE,
};
use crate::print;

pub(super) const CANCELLED: &str = "the move is cancelled, and the old cluster accepts writes";

/// `catena migrate --cancel`. After the switch, it waits until the operator has switched back.
pub(super) async fn run(member: &Member, directory: &Directory) -> Result<()> {
    let Some((plan, phase)) = directory.progress()? else {
        ensure!(
            member.marks().await?.is_empty(),
            "this machine has begun no move with this --data-dir: check the flag, or cancel on \
             another machine"
        );
        print("no move is in progress");
        return Ok(());
    };
    let status = if_available(member.status().await)?;
    let old = status.as_ref().filter(|it| plan.is_old(it.member_id));
    let is_old = old.is_some();
    match (phase, status) {
        (Phase::Released(contents, id), Some(status)) if status.member_id == id => {
            freeze_if_unchanged(member, &plan, &contents).await?;
        }
        (Phase::Released(..), _) => return Err(directory.was_released()),
        // Somebody has cleared the alarms of the new cluster by hand.
        (Phase::Copied(Original { contents, .. }), Some(status))
            if !is_old && !status.marks.contains(&plan.frozen()) =>
        {
            freeze_if_unchanged(member, &plan, &contents).await?;
        }
        _ => {}
    }
    if phase != Phase::Started {
        directory.save(&plan, Phase::Cancelled)?;
    }
    if !is_old {
        print("switch back now: on every machine, kill the new member and start the old one");
    }
    while !if_available(is_old_cluster(member, &plan).await)?.unwrap_or(false) {
        sleep(POLL_PAUSE).await;
    }
    withdraw(member, directory, &plan).await?;
    print(CANCELLED);
    Ok(())
}

/// Needs a quorum.
async fn is_old_cluster(member: &Member, plan: &Plan) -> Result<bool> {
    if !plan.is_old(member.status().await?.member_id) {
        return Ok(false);
    }
    let marks = member.marks().await;
    if marks.is_err() {
        print("waiting for a majority of the old members; start them on every machine");
    }
    marks.map(|_| true)
}

/// Stops the writes of the new cluster. Fails if it has accepted a write.
async fn freeze_if_unchanged(member: &Member, plan: &Plan, copied: &Contents) -> Result<()> {
    // The first comparison spares a cluster that is in use. Only the second excludes a write.
    if member.contents().await? == *copied {
        member.raise(plan.frozen()).await?;
        if member.contents().await? == *copied {
            return Ok(());
        }
    }
    member.clear(plan.frozen()).await?;
    bail!(
        "the new cluster has accepted writes, which the old one lacks: to go back, run \
         `catena migrate` in the other direction"
    )
}

/// Gives up this machine's copy, and then lets the old cluster accept writes.
pub(super) async fn withdraw(member: &Member, directory: &Directory, plan: &Plan) -> Result<()> {
    ensure!(
        plan.is_old(member.status().await?.member_id),
        "the old member does not run"
    );
    let marks = member.marks().await?;
    if !matches!(directory.progress()?, None | Some((_, Phase::Started))) {
        directory.give_up(plan)?;
    }
    for mark in marks {
        member.clear(mark).await?;
    }
    member.leave(plan.machine).await;
    directory.forget()
}
