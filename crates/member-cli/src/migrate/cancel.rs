//! Cancels a move. One machine is enough, because the new cluster needs the consent of all.

use anyhow::{Result, bail, ensure};
use catena_terminal::PROGRAM;
use tokio::time::sleep;

use super::{
    directory::{Directory, Phase},
    member::Member,
    origin::{Role, identify, identify_again, stop_wrong_store},
    plan::{Contents, Original, Plan},
    reservation,
    steps::{POLL_PAUSE, Waiting},
};
use crate::print;

pub(super) const CANCELLED: &str = "the move is cancelled, and the old cluster accepts writes";

/// `catena migrate --cancel`. After the switch, it waits until the operator has switched back.
pub(super) async fn run(member: &Member, directory: &Directory) -> Result<()> {
    let Some((plan, phase)) = directory.progress()? else {
        if let Some(other) = reservation::other_move(&member.endpoint, &directory.data) {
            bail!("the move of this member has --data-dir {}", other.display());
        }
        ensure!(
            member.marks().await?.is_empty(),
            "this machine has begun no move with this --data-dir: check the flag, or cancel on \
             another machine"
        );
        member.check_writes().await?;
        print("no move is in progress");
        return Ok(());
    };

    let (role, status) = identify_again(member, &plan).await?.unzip();
    let is_old = role == Some(Role::Old);
    match (phase, status) {
        (Phase::Released(contents, id), Some(status)) if status.member_id == id => {
            freeze_if_unchanged(member, &plan, &contents).await?;
        }
        (Phase::Released(..), _) => return Err(directory.was_released()),
        _ if role == Some(Role::Wrong) => return Err(directory.wrong_store()),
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
        print(
            "switch back now: on every machine, kill the new member and start the old one with --initial-cluster-state existing",
        );
    }

    wait_for_old_cluster(member, &plan).await?;
    withdraw(member, directory, &plan).await?;
    print(CANCELLED);
    Ok(())
}

async fn wait_for_old_cluster(member: &Member, plan: &Plan) -> Result<()> {
    let mut own = Waiting::new("the old member:");
    let mut others = Waiting::new("a majority of the old members; start them on every machine:");
    loop {
        match own.if_available(identify(member, plan).await)? {
            Some((Role::Wrong, _)) => return Err(stop_wrong_store(member).await),
            Some((Role::Old, _)) if others.if_available(member.marks().await)?.is_some() => {
                return Ok(());
            }
            _ => sleep(POLL_PAUSE).await,
        }
    }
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
         `{PROGRAM} migrate` in the other direction"
    )
}

/// Gives up this machine's copy, and then lets the old cluster accept writes. The move is forgotten
/// only after a write, so that a failed cancellation can be repeated.
pub(super) async fn withdraw(member: &Member, directory: &Directory, plan: &Plan) -> Result<()> {
    ensure!(
        identify(member, plan).await?.0 == Role::Old,
        "the old member does not run"
    );

    let marks = member.marks().await?;
    if !matches!(directory.progress()?, None | Some((_, Phase::Started))) {
        directory.give_up(plan)?;
    }

    for mark in marks {
        member.clear(mark).await?;
    }

    // After an alarm is cleared, etcd may accept writes until its next start, even with other alarms.
    member.status().await?.check_alarms()?;
    member.check_writes().await?;
    member.leave(plan.machine).await;
    directory.forget()
}
