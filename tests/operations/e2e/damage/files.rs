//! Damaged and missing files, and a full disk.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use catena_api::etcd::etcdserverpb::DefragmentRequest;
use framework::{Cluster, Setup, Target, wait_until};

use super::{
    advice::{Report, run_advice},
    recovery::{EXIT_TIMEOUT, KEYS, check_recovered, check_repair, kill_follower, start_refused},
    tmpfs::Tmpfs,
};
use crate::fixture::{Case, Fixture, case};

/// Flags for frequent snapshots, so that the log is purged before all keys are written.
const FREQUENT_SNAPSHOTS: &[&str] = &["--snapshot-count=20", "--snapshot-catchup-entries=5"];

pub(crate) const CASES: &[Case] = &[
    case!(torn_tail_is_truncated_and_logged)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(damaged_segment_is_repaired_as_advised)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(damaged_engine_is_repaired_as_advised)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(engine_damaged_before_its_first_flush_is_rebuilt)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(missing_log_is_repaired_as_advised)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(missing_state_is_rebuilt_from_a_complete_log)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(missing_state_after_a_log_purge_is_repaired_as_advised)
        .members(3)
        .fresh(FREQUENT_SNAPSHOTS)
        .catena_only(),
    case!(missing_identity_is_repaired_as_advised)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(damaged_identity_is_repaired_as_advised)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(missing_data_is_repaired_as_advised)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(damaged_single_member_is_restored_from_a_snapshot)
        .fresh(&[])
        .catena_only(),
    case!(full_disk_stops_the_member_without_loss)
        .fresh(&[])
        .catena_only(),
    case!(defragmentation_is_refused_without_disk_space)
        .fresh(&[])
        .catena_only(),
];

/// The newest segment of the log, and the byte range of its records.
fn newest_segment(member: &Path) -> Result<(PathBuf, std::ops::Range<u64>)> {
    let names = fs::read_dir(member.join("wal"))?;
    let paths = names.map(|entry| Ok(entry?.path()));
    let mut paths: Vec<PathBuf> = paths.collect::<Result<_>>()?;
    paths.retain(|path| path.extension().is_some_and(|end| end == "wal"));
    paths.sort();
    let path = paths.pop().context("the log has no segment")?;
    let bytes = fs::read(&path)?;
    let header = 20 + u32::from_le_bytes(bytes[12..16].try_into()?);
    let end = bytes.iter().rposition(|byte| *byte != 0);
    Ok((
        path,
        header.into()..end.context("the log has no records")? as u64 + 1,
    ))
}

pub(super) fn overwrite(path: &Path, offset: u64, bytes: &[u8]) -> Result<()> {
    let file = File::options().write(true).open(path)?;
    file.write_all_at(bytes, offset)?;
    Ok(())
}

fn flip_bit(path: &Path, offset: u64) -> Result<()> {
    let mut byte = [0];
    File::open(path)?.read_exact_at(&mut byte, offset)?;
    overwrite(path, offset, &[byte[0] ^ 0x20])
}

async fn torn_tail_is_truncated_and_logged(f: &mut Fixture<'_>) -> Result<()> {
    let index = kill_follower(f).await?;
    let (path, records) = newest_segment(&f.cluster.members[index].data_dir().join("member"))?;
    overwrite(
        &path,
        records.end,
        b"half of a record, as a power cut leaves it",
    )?;
    check_recovered(f).await?;

    let log = f.cluster.members[index].log();
    let line = log
        .lines()
        .find(|line| line.contains("removed an incomplete write"));
    let line = line.context("the truncation is logged")?;
    ensure!(line.contains(&path.display().to_string()), "{line}");
    ensure!(line.contains("\"offset\":"), "{line}");
    Ok(())
}

fn damage_segment(member: &Path) -> Result<()> {
    let (path, records) = newest_segment(member)?;
    flip_bit(&path, (records.start + records.end) / 2)
}

async fn damaged_segment_is_repaired_as_advised(f: &mut Fixture<'_>) -> Result<()> {
    check_repair(f, damage_segment, &[".wal is damaged at offset "]).await
}

fn damage_engine(member: &Path) -> Result<()> {
    let path = member.join("snap/db.redb");
    let pages = fs::metadata(&path)?.len() / 4096;
    (0..pages).try_for_each(|page| flip_bit(&path, page * 4096 + 40))
}

async fn damaged_engine_is_repaired_as_advised(f: &mut Fixture<'_>) -> Result<()> {
    // A clean stop flushes the engine. Without a flush, see the next case.
    for member in &mut f.cluster.members {
        member.stop()?;
    }
    f.cluster.start_all().await?;
    check_repair(f, damage_engine, &["snap/db.redb is damaged"]).await
}

/// redb takes a damaged last commit for an interrupted one, and returns to the commit before. In a
/// new file, that commit is empty and has no pages that could be damaged.
async fn engine_damaged_before_its_first_flush_is_rebuilt(f: &mut Fixture<'_>) -> Result<()> {
    // A member without a quorum applies nothing, so its engine stays new.
    let mut other = Cluster::prepare(Setup::new(Target::Catena, 3))?;
    other.members[0].start()?;
    wait_until("the member runs", EXIT_TIMEOUT, async || {
        let log = other.members[0].log();
        log.contains("cannot connect to peer").then_some(())
    })
    .await?;
    other.members[0].kill()?;
    let new_engine = other.members[0].data_dir().join("member/snap/db.redb");

    let index = kill_follower(f).await?;
    let member = f.cluster.members[index].data_dir().join("member");
    fs::copy(new_engine, member.join("snap/db.redb"))?;
    damage_engine(&member)?;
    check_recovered(f).await
}

async fn missing_log_is_repaired_as_advised(f: &mut Fixture<'_>) -> Result<()> {
    let damage = |member: &Path| Ok(fs::remove_dir_all(member.join("wal"))?);
    check_repair(f, damage, &["member/wal", "the log is missing"]).await
}

async fn missing_state_is_rebuilt_from_a_complete_log(f: &mut Fixture<'_>) -> Result<()> {
    let index = kill_follower(f).await?;
    fs::remove_dir_all(f.cluster.members[index].data_dir().join("member/snap"))?;
    check_recovered(f).await
}

async fn missing_state_after_a_log_purge_is_repaired_as_advised(f: &mut Fixture<'_>) -> Result<()> {
    // The log is purged in the background, so more writes are needed than the flags say.
    let client = f.cluster.client(0)?;
    for n in 0..10 * KEYS {
        client.put("often", n.to_string()).await?;
    }
    let damage = |member: &Path| Ok(fs::remove_file(member.join("snap/db.redb"))?);
    let expected = ["member/snap", "the applied state is missing"];
    check_repair(f, damage, &expected).await
}

async fn missing_identity_is_repaired_as_advised(f: &mut Fixture<'_>) -> Result<()> {
    let damage = |member: &Path| Ok(fs::remove_file(member.join("identity"))?);
    check_repair(f, damage, &["member/identity", "missing"]).await
}

async fn damaged_identity_is_repaired_as_advised(f: &mut Fixture<'_>) -> Result<()> {
    let damage = |member: &Path| Ok(fs::write(member.join("identity"), [1, 1])?);
    check_repair(f, damage, &["member/identity", "damaged"]).await
}

async fn missing_data_is_repaired_as_advised(f: &mut Fixture<'_>) -> Result<()> {
    let damage = |member: &Path| Ok(fs::remove_dir_all(member)?);
    check_repair(f, damage, &["has lost its data"]).await
}

async fn damaged_single_member_is_restored_from_a_snapshot(f: &mut Fixture<'_>) -> Result<()> {
    let client = f.cluster.client(0)?;
    for n in 0..KEYS {
        client.put(format!("k{n}"), "v").await?;
    }
    let backup = tempfile::NamedTempFile::new()?;
    let backup = backup.path().to_str().context("the path is not UTF-8")?;
    f.ok(&["snapshot", "save", backup])?;
    f.cluster.members[0].kill()?;
    damage_segment(&f.cluster.members[0].data_dir().join("member"))?;
    let report = start_refused(f, 0, &[".wal is damaged at offset "]).await?;
    run_advice(f, 0, &report, Some(backup)).await?;
    check_recovered(f).await
}

async fn full_disk_stops_the_member_without_loss(f: &mut Fixture<'_>) -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::new(Target::Catena, 1))?;
    // Dropped before `cluster`, whose directory can only be removed once the disk is unmounted.
    let Some(disk) = Tmpfs::mount(&cluster.members[0].data_dir(), 96)? else {
        return Ok(());
    };
    cluster.start_all().await?;

    let client = cluster.client(0)?;
    let filler = disk.fill(2 << 20)?;
    let mut acknowledged = 0;
    let value = vec![b'v'; 64 << 10];
    while client
        .put(format!("k{acknowledged}"), value.clone())
        .await
        .is_ok()
    {
        acknowledged += 1;
        ensure!(acknowledged < 10_000, "the disk did not become full");
    }

    let member = &mut cluster.members[0];
    wait_until("the member ends", EXIT_TIMEOUT, async || member.exited()).await?;
    let report = Report::parse(&member.log())?;
    report.check_error(&["No space left on device", "member/"])?;
    run_advice(f, 0, &report, None).await?;
    fs::remove_file(filler)?;
    cluster.start_all().await?;

    let found = cluster.client(0)?.get_prefix("k").await?.count;
    // The write that got no answer may have been applied.
    ensure!(
        found == acknowledged || found == acknowledged + 1,
        "{found} of {acknowledged} acknowledged"
    );
    Ok(())
}

async fn defragmentation_is_refused_without_disk_space(_: &mut Fixture<'_>) -> Result<()> {
    let mut cluster = Cluster::prepare(Setup::new(Target::Catena, 1))?;
    let Some(disk) = Tmpfs::mount(&cluster.members[0].data_dir(), 256)? else {
        return Ok(());
    };
    cluster.start_all().await?;
    let client = cluster.client(0)?;
    for number in 0..20 {
        client
            .put(format!("k{number}"), vec![b'v'; 1 << 20])
            .await?;
    }
    // A shutdown writes all data to the engine.
    cluster.members[0].stop()?;
    cluster.start_all().await?;
    let client = cluster.client(0)?;
    let defragment = async || client.maintenance().defragment(DefragmentRequest {}).await;

    let filler = disk.fill(18 << 20)?;
    let refusal = defragment().await.err().context("the copy cannot fit")?;
    ensure!(
        refusal.message().contains("MiB of free disk space"),
        "{refusal}"
    );
    client.put("after", "the refusal").await?;
    fs::remove_file(filler)?;
    defragment().await?;
    Ok(())
}
