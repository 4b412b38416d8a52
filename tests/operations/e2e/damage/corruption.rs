//! A member whose data differs from that of the others, although its files are intact.

use std::{fs, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_api::etcd::etcdserverpb as pb;
use framework::{Client, Load, Target, Tool, wait_until};
use serde_json::Value;

use super::{
    advice::{Report, run_advice},
    recovery::{KEYS, check_recovered, put_with_retry},
};
use crate::fixture::{Case, Fixture, case};

const INITIAL: &str = "--feature-gates=InitialCorruptCheck=true";
const PERIODIC: &[&str] = &["--corrupt-check-time=100ms"];
const COMPACTION: &[&str] = &[
    "--feature-gates=CompactHashCheck=true",
    "--compact-hash-check-time=100ms",
];
/// All checks, a short log, and compactions that take a while.
const BUSY: &[&str] = &[
    "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
    "--corrupt-check-time=20ms",
    "--compact-hash-check-time=20ms",
    "--snapshot-count=20",
    "--snapshot-catchup-entries=5",
    // With small batches, the load writes faster than a compaction deletes.
    "--compaction-batch-limit=500",
];

pub(crate) const CASES: &[Case] = &[
    case!(corrupt_member_gets_the_alarm_and_is_rebuilt_as_advised)
        .members(3)
        .fresh(PERIODIC)
        .catena_only(),
    case!(compaction_reveals_a_corrupt_leader)
        .members(3)
        .fresh(COMPACTION)
        .catena_only(),
    case!(corrupt_member_does_not_start_and_is_rebuilt_as_advised)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(compactions_and_snapshots_raise_no_alarm)
        .members(3)
        .fresh(BUSY)
        .catena_only(),
];

/// Time limit for a check to happen, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A value that occurs once in a snapshot file.
const VALUE: &str = "the value that is damaged on the first member";

/// Restores all members from a snapshot, the first one from a copy with a changed value and with
/// `flags`. Starts the other two.
pub(super) async fn corrupt_first_member(f: &mut Fixture<'_>, flags: &[&str]) -> Result<()> {
    let client = f.cluster.client(0)?;
    for n in 0..KEYS {
        put_with_retry(&client, &format!("k{n}"), "v").await?;
    }
    put_with_retry(&client, "k0", VALUE).await?;

    let dir = tempfile::tempdir()?;
    let file = dir.path().join("snapshot.db");
    let path = file.to_str().context("the path is not UTF-8")?;
    f.ok(&[
        "snapshot",
        "save",
        path,
        "--endpoints",
        &f.cluster.members[0].endpoint(),
    ])?;

    let cluster = f.cluster.initial_cluster();
    for (index, member) in f.cluster.members.iter_mut().enumerate().rev() {
        member.wipe()?;
        let (data_dir, url) = (member.data_dir().display().to_string(), member.peer_url());
        let mut args = vec!["restore", path, "--skip-hash-check", "--name", &member.name];
        args.extend(["--data-dir", &data_dir, "--initial-cluster", &cluster]);
        args.extend(["--initial-advertise-peer-urls", &url]);

        if index == 0 {
            let mut bytes = fs::read(&file)?;
            let at = bytes
                .windows(VALUE.len())
                .rposition(|part| part == VALUE.as_bytes());
            bytes[at.context("the snapshot has the value")?] ^= 1;
            fs::write(&file, bytes)?;
            args.extend(flags);
        }
        Tool::new(Target::Catena.program()?).run(&args)?.ok()?;
    }

    flags
        .iter()
        .for_each(|flag| f.cluster.members[0].add_flag(flag));
    for member in &mut f.cluster.members[1..] {
        member.start()?;
    }

    for member in &mut f.cluster.members[1..] {
        member.ready().await?;
    }
    Ok(())
}

/// The ids of the members with the alarm CORRUPT; `None` if the request fails.
async fn alarms(client: &Client) -> Option<Vec<u64>> {
    let request = pb::AlarmRequest {
        alarm: pb::AlarmType::Corrupt.into(),
        ..Default::default()
    };
    let alarms = client
        .maintenance()
        .alarm(request)
        .await
        .ok()?
        .into_inner()
        .alarms;
    Some(alarms.iter().map(|alarm| alarm.member_id).collect())
}

async fn first_member_id(f: &Fixture<'_>) -> Result<u64> {
    let client = f.cluster.client(0)?;
    let status = wait_until("the status", TIMEOUT, async || client.status().await.ok()).await?;
    Ok(status.header.unwrap_or_default().member_id)
}

/// Waits until only the first member has the alarm, and returns its advice.
async fn wait_for_alarm(f: &Fixture<'_>) -> Result<Report> {
    let (id, client) = (first_member_id(f).await?, f.cluster.client(1)?);
    wait_until("the alarm", TIMEOUT, async || {
        alarms(&client).await.filter(|ids| *ids == [id])
    })
    .await?;
    wait_until("writes are refused", TIMEOUT, async || {
        let refused = client.put("refused", "v").await.err();
        refused.filter(|status| status.message() == "etcdserver: corrupt cluster")
    })
    .await?;

    wait_until("the advice", TIMEOUT, async || {
        let report = Report::parse(&f.cluster.members[0].log()).ok();
        report.filter(|report| report.next.contains("--endpoints http"))
    })
    .await
}

/// Runs the advice, starts the first member with its old flags, and checks its data.
async fn check_rebuild(f: &mut Fixture<'_>, report: &Report) -> Result<()> {
    ensure!(report.next.matches('`').count() == 2, "{report:?}");
    run_advice(f, 0, report, None).await?;
    // A second run finds nothing to do.
    run_advice(f, 0, report, None).await?;

    let member = &mut f.cluster.members[0];
    if member.is_running() {
        member.wait_exit().await?;
    }

    let dir = member.data_dir();
    ensure!(dir.join("member.damaged/snap/db.redb").exists());
    ensure!(!dir.join("member.damaged2").exists());

    // A member with an alarm is not healthy, so this also shows that the alarm is cleared.
    check_recovered(f).await?;

    let client = f.cluster.client(0)?;
    let read = wait_until("a read", TIMEOUT, async || client.get("k0").await.ok()).await?;
    ensure!(read.kvs[0].value() == VALUE.as_bytes(), "{read:?}");
    Ok(())
}

async fn corrupt_member_gets_the_alarm_and_is_rebuilt_as_advised(
    f: &mut Fixture<'_>,
) -> Result<()> {
    let wal_dir = f.cluster.members[0].data_dir().with_file_name("log-disk");
    corrupt_first_member(f, &[&format!("--wal-dir={}", wal_dir.display())]).await?;
    f.cluster.members[0].start()?;
    let report = wait_for_alarm(f).await?;
    check_rebuild(f, &report).await?;
    ensure!(wal_dir.join("damaged/0000000000000000.wal").exists());
    Ok(())
}

async fn compaction_reveals_a_corrupt_leader(f: &mut Fixture<'_>) -> Result<()> {
    corrupt_first_member(f, &[]).await?;
    f.cluster.start_all().await?;
    let target_id = first_member_id(f).await?;
    wait_until("the first member leads", TIMEOUT, async || {
        let leader = f.cluster.client(f.cluster.leader().await.ok()?).ok()?;
        let request = pb::MoveLeaderRequest { target_id };
        leader.maintenance().move_leader(request).await.ok()
    })
    .await?;
    compact(&f.cluster.client(1)?).await?;
    let report = wait_for_alarm(f).await?;
    check_rebuild(f, &report).await
}

async fn corrupt_member_does_not_start_and_is_rebuilt_as_advised(
    f: &mut Fixture<'_>,
) -> Result<()> {
    corrupt_first_member(f, &[]).await?;
    // The member learns the client URLs of the others, which its advice contains.
    f.cluster.start_all().await?;

    let member = &mut f.cluster.members[0];
    member.stop()?;
    member.add_flag(INITIAL);

    // On a busy machine, the others may answer too late, and the check passes.
    let error = wait_until("the start fails", TIMEOUT, async || {
        member.start().ok()?;
        let _ready_or_exited = member.ready().await;
        member.kill().ok()?;
        let last: Value = serde_json::from_str(member.log().lines().last()?).ok()?;
        let error = last["error"].as_str()?.to_owned();
        error.contains("catena rebuild").then_some(error)
    })
    .await?;

    ensure!(
        error.contains("found data inconsistency with peers"),
        "{error}"
    );

    let next = error.clone();
    check_rebuild(f, &Report { error, next }).await
}

/// Compacts up to the current revision.
async fn compact(client: &Client) -> Result<()> {
    wait_until("a compaction", TIMEOUT, async || {
        let compacted = client.compact(client.revision().await.ok()?).await;
        let is_done = |status: tonic::Status| status.message().contains("has been compacted");
        compacted.map_or_else(is_done, |_| true).then_some(())
    })
    .await
}

async fn compactions_and_snapshots_raise_no_alarm(f: &mut Fixture<'_>) -> Result<()> {
    let endpoints: Vec<String> = f
        .cluster
        .members
        .iter()
        .map(|member| member.endpoint())
        .collect();
    let load = Load::start(&endpoints[1..], 2);

    let client = f.cluster.client(1)?;
    for round in 0..9 {
        let wanted = load.acknowledged() + 40;
        wait_until("writes", TIMEOUT, async || {
            (load.acknowledged() >= wanted).then_some(())
        })
        .await?;

        // Tombstones have rules of their own in the hash. A failed deletion does not matter.
        let _deleted = client
            .delete_with(framework::message::delete("load/00", "load/01"))
            .await;
        compact(&client).await?;
        match round {
            2 => f.cluster.members[0].kill()?,
            5 => f.cluster.start_all().await?,
            _ => {}
        }
    }
    load.stop().await?;

    let logs = || -> String {
        f.cluster
            .members
            .iter()
            .map(|member| member.log())
            .collect()
    };
    let complete_checks = || {
        let is_complete =
            |line: &&str| line.contains("finished peer") && line.contains(r#""members":3"#);
        logs().lines().filter(is_complete).count()
    };

    let before = complete_checks();
    wait_until("a check of all members", TIMEOUT, async || {
        (complete_checks() > before).then_some(())
    })
    .await?;
    ensure!(!logs().contains("found different hash values"));
    Ok(())
}
