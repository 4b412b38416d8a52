//! Members with data from the past: an old disk image, or data from before a restore.

use std::{fs, time::Duration};

use anyhow::{Result, ensure};
use catena_api::etcd::etcdserverpb::{self as pb, alarm_request::AlarmAction};
use framework::{Cluster, Setup, Target, Tool, copy_dir, eventually, put_back};

use super::{
    advice::run_advice,
    healing::start_fails,
    recovery::{check_recovered, kill_follower, put_with_retry, start_refused},
};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(member_with_another_history_stops_and_keeps_its_files)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(member_that_missed_a_restore_stops_alone)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(wiped_majority_does_not_stop_the_last_member)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(status_reports_two_clusters)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(first_member_of_a_grown_cluster_founds_no_second_one)
        .fresh(&[])
        .catena_only(),
    case!(restored_member_does_not_yield_to_the_old_majority)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(restored_sole_voter_keeps_its_writes_beside_old_members)
        .fresh(&[])
        .catena_only(),
    case!(returning_member_raises_no_old_alarm)
        .members(3)
        .fresh(&[])
        .catena_only(),
];

const TIMEOUT: Duration = Duration::from_secs(60);

async fn start_together(f: &mut Fixture<'_>, indexes: [usize; 2]) -> Result<()> {
    for index in indexes {
        f.cluster.members[index].start()?;
    }
    for index in indexes {
        f.cluster.members[index].ready().await?;
    }
    Ok(())
}

/// M11.
async fn member_with_another_history_stops_and_keeps_its_files(f: &mut Fixture<'_>) -> Result<()> {
    let absent = kill_follower(f).await?;
    let [restored, stale] = [1, 2].map(|step| (absent + step) % 3);
    let image = tempfile::tempdir()?;
    f.cluster.members[restored].kill()?;
    copy_dir(&f.cluster.members[restored].data_dir(), image.path())?;
    f.cluster.members[restored].start()?;
    put_with_retry(&f.cluster.client(stale)?, "lost", "v").await?;

    f.cluster.members[stale].stop()?;
    f.cluster.members[restored].kill()?;
    put_back(image.path(), &f.cluster.members[restored].data_dir())?;
    start_together(f, [absent, restored]).await?;

    start_refused(f, stale, &["differs from that of the leader"]).await?;
    let report = start_refused(f, stale, &["member/diverged", "keep its files"]).await?;
    run_advice(f, stale, &report, None).await?;
    ensure!(
        f.cluster.members[stale]
            .data_dir()
            .join("member.damaged/diverged")
            .exists()
    );
    check_recovered(f).await
}

/// M4. Without `--auto-heal`, two empty members found a cluster while the third is down.
async fn wiped_majority_does_not_stop_the_last_member(f: &mut Fixture<'_>) -> Result<()> {
    let last = f.cluster.leader().await?;
    let wiped = [1, 2].map(|step| (last + step) % 3);
    f.cluster.members[last].kill()?;
    for index in wiped {
        f.cluster.members[index].wipe()?;
    }
    start_together(f, wiped).await?;

    f.cluster.members[last].start()?;
    for index in wiped {
        ensure!(!f.cluster.members[index].wait_exit().await?.success());
    }
    let mut survivor = f.cluster.members.swap_remove(last);
    ensure!(survivor.exited().is_none());
    survivor.kill()?;
    survivor.add_flag("--force-new-cluster");
    f.cluster.members = vec![survivor];
    f.cluster.start_all().await
}

async fn status_reports_two_clusters(f: &Fixture<'_>) -> Result<()> {
    let other = Cluster::start(Setup::new(Target::Catena, 1)).await?;
    let endpoints = format!(
        "--endpoints={},{}",
        f.cluster.endpoints(),
        other.endpoints()
    );

    let catena = Tool::new(Target::Catena.program()?);
    eventually("the report", TIMEOUT, async || {
        let printed = catena.run(&["status", &endpoints])?.stdout;
        ensure!(
            printed.contains("serve two different clusters"),
            "{printed}"
        );
        Ok(())
    })
    .await
}

fn restore(f: &mut Fixture<'_>, index: usize, snapshot: &str, token: &str) -> Result<()> {
    let cluster = f.cluster.initial_cluster();
    restore_into(f, index, snapshot, &cluster, token)
}

fn restore_into(
    f: &mut Fixture<'_>,
    index: usize,
    snapshot: &str,
    cluster: &str,
    token: &str,
) -> Result<()> {
    let member = &mut f.cluster.members[index];
    member.wipe()?;
    let arguments = [
        "restore".to_owned(),
        snapshot.to_owned(),
        format!("--name={}", member.name),
        format!("--data-dir={}", member.data_dir().display()),
        format!("--initial-cluster={cluster}"),
        format!("--initial-cluster-token={token}"),
        format!("--initial-advertise-peer-urls={}", member.peer_url()),
    ];
    Tool::new(Target::Catena.program()?).run(&arguments)?.ok()?;
    Ok(())
}

/// M12. The second restore gives the members the same ids again, and the third other ones.
async fn member_that_missed_a_restore_stops_alone(f: &mut Fixture<'_>) -> Result<()> {
    let running = (kill_follower(f).await? + 1) % 3;
    let dir = tempfile::tempdir()?;
    let snapshot = dir.path().join("snapshot.db").display().to_string();
    f.ok(&[
        "snapshot",
        "save",
        &snapshot,
        "--endpoints",
        &f.cluster.members[running].endpoint(),
    ])?;
    for index in 0..3 {
        restore(f, index, &snapshot, "same")?;
    }
    check_recovered(f).await?;

    // The stale member runs all the time, so it refuses the others before they have a quorum.
    restore(f, 0, &snapshot, "same")?;
    restore(f, 1, &snapshot, "same")?;
    start_together(f, [0, 1]).await?;
    ensure!(!f.cluster.members[2].wait_exit().await?.success());
    put_with_retry(&f.cluster.client(0)?, "after the restore", "v").await?;

    restore(f, 2, &snapshot, "same")?;
    check_recovered(f).await?;
    ensure!(f.cluster.client(2)?.get("after the restore").await?.count == 1);

    restore(f, 0, &snapshot, "other")?;
    restore(f, 1, &snapshot, "other")?;
    start_together(f, [0, 1]).await?;
    ensure!(!f.cluster.members[2].wait_exit().await?.success());
    f.cluster.members[2].add_flag("--auto-heal");
    check_recovered(f).await
}

/// M12.
async fn first_member_of_a_grown_cluster_founds_no_second_one(f: &mut Fixture<'_>) -> Result<()> {
    let dir = f.cluster.members[0].data_dir();
    let [alone, grown] = ["alone", "grown"].map(|name| dir.with_file_name(name));
    kill_follower(f).await?;
    copy_dir(&dir, &alone)?;
    f.cluster.start_all().await?;
    grow_to_three(f).await?;

    f.cluster.members[0].kill()?;
    put_with_retry(&f.cluster.client(1)?, "without the first", "v").await?;
    fs::rename(&dir, &grown)?;
    start_refused(f, 0, &["keep its files"]).await?;
    put_back(&alone, &dir)?;
    start_refused(f, 0, &["keep its files"]).await?;

    let first = &mut f.cluster.members[0];
    first.wipe()?;
    first.add_flag("--auto-heal");
    start_fails(first, "a running cluster calls it").await?;
    ensure!(!dir.join("member/identity").exists());

    put_back(&grown, &dir)?;
    check_recovered(f).await
}

async fn grow_to_three(f: &mut Fixture<'_>) -> Result<()> {
    let client = f.cluster.client(0)?;
    for name in ["second", "third"] {
        let member = f.cluster.prepare_joining(name)?;
        let request = pb::MemberAddRequest {
            peer_urls: vec![member.peer_url()],
            is_learner: true,
        };
        let added = eventually("the addition", TIMEOUT, async || {
            client.cluster().member_add(request.clone()).await
        })
        .await?;
        let id = added.into_inner().member.unwrap_or_default().id;
        member.start()?;
        eventually("the promotion", TIMEOUT, async || {
            client
                .cluster()
                .member_promote(pb::MemberPromoteRequest { id })
                .await
        })
        .await?;
    }
    check_recovered(f).await
}

fn save_snapshot(f: &Fixture<'_>) -> Result<String> {
    let first = &f.cluster.members[0];
    let path = first
        .data_dir()
        .with_file_name("snapshot.db")
        .display()
        .to_string();
    f.ok(&["snapshot", "save", &path, "--endpoints", &first.endpoint()])?;
    Ok(path)
}

/// Waits until the first member logs the conflict, and `status` fails because of it.
async fn expect_restore_conflict(f: &Fixture<'_>) -> Result<()> {
    let first = &f.cluster.members[0];
    let catena = Tool::new(Target::Catena.program()?);
    eventually("the report of the conflict", TIMEOUT, async || {
        ensure!(first.log().contains("this member was restored, but"));
        let status = catena.run(&["status", "--endpoints", &first.endpoint()])?;
        ensure!(
            status.stdout.contains("it was restored"),
            "{}",
            status.stdout
        );
        ensure!(status.ok().is_err());
        Ok(())
    })
    .await
}

/// M13. The old members come from a restore too, so that fact cannot decide.
async fn restored_member_does_not_yield_to_the_old_majority(f: &mut Fixture<'_>) -> Result<()> {
    let snapshot = save_snapshot(f)?;
    for index in 0..3 {
        restore(f, index, &snapshot, "same")?;
    }
    f.cluster.start_all().await?;
    put_with_retry(&f.cluster.client(0)?, "mistake", "v").await?;

    restore(f, 0, &snapshot, "same")?;
    f.cluster.members[0].add_flag("--auto-heal");
    f.cluster.members[0].start()?;
    expect_restore_conflict(f).await?;

    restore(f, 1, &snapshot, "same")?;
    f.cluster.members[1].start()?;
    ensure!(!f.cluster.members[2].wait_exit().await?.success());
    put_with_retry(&f.cluster.client(0)?, "after the restore", "v").await?;
    ensure!(f.cluster.client(0)?.get("mistake").await?.count == 0);

    restore(f, 2, &snapshot, "same")?;
    f.cluster.start_all().await
}

/// M13. The restore gives the member the ids that it had in the grown cluster.
async fn restored_sole_voter_keeps_its_writes_beside_old_members(
    f: &mut Fixture<'_>,
) -> Result<()> {
    let running = f.cluster.client(0)?;
    let alone = f.cluster.initial_cluster();
    kill_follower(f).await?;
    f.cluster.start_all().await?;
    let snapshot = save_snapshot(f)?;
    restore_into(f, 0, &snapshot, &alone, "same")?;
    f.cluster.start_all().await?;
    grow_to_three(f).await?;

    restore_into(f, 0, &snapshot, &alone, "same")?;
    f.cluster.members[0].start()?;
    put_with_retry(&running, "after the restore", "v").await?;
    expect_restore_conflict(f).await?;
    ensure!(running.get("after the restore").await?.count == 1);

    for mut old in f.cluster.members.drain(1..) {
        old.kill()?;
    }
    Ok(())
}

/// M14. A revocation may be written despite an alarm, and raises that alarm again afterwards.
async fn returning_member_raises_no_old_alarm(f: &mut Fixture<'_>) -> Result<()> {
    let returning = f.cluster.client(2)?;
    let alarm = |action: AlarmAction| pb::AlarmRequest {
        action: action.into(),
        member_id: 1,
        alarm: pb::AlarmType::Nospace.into(),
    };
    returning
        .maintenance()
        .alarm(alarm(AlarmAction::Activate))
        .await?;
    f.cluster.members[2].terminate()?;
    f.cluster.members[2].wait_exit().await?;

    let other = f.cluster.client(0)?;
    eventually("the alarm is disarmed", TIMEOUT, async || {
        other
            .maintenance()
            .alarm(alarm(AlarmAction::Deactivate))
            .await
    })
    .await?;
    f.cluster.members[0].kill()?;
    f.cluster.members[1].kill()?;

    // Without the others, the member serves its old state.
    f.cluster.members[2].start()?;
    eventually("the start", TIMEOUT, async || returning.status().await).await?;
    let revocation = put_with_retry(&returning, "/auth/v1/default/revoked/ada", "v");
    tokio::try_join!(revocation, f.cluster.start_all())?;

    let alarms = returning
        .maintenance()
        .alarm(alarm(AlarmAction::Get))
        .await?;
    ensure!(alarms.get_ref().alarms.is_empty(), "the old alarm is back");
    Ok(())
}
