//! A log outside the data directory: `--wal-dir`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};

use super::{
    advice::run_advice,
    recovery::{KEYS, check_recovered, kill_follower, put_with_retry, start_refused},
};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(moved_log_is_used_and_other_log_directories_are_refused)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(single_member_with_a_log_directory_is_restored_as_advised)
        .fresh(&[])
        .catena_only(),
];

async fn moved_log_is_used_and_other_log_directories_are_refused(
    f: &mut Fixture<'_>,
) -> Result<()> {
    let index = kill_follower(f).await?;
    let foreign = f.cluster.members[(index + 1) % 3]
        .data_dir()
        .join("member/wal");
    let data_dir = f.cluster.members[index].data_dir();
    let (inside, outside) = (
        data_dir.join("member/wal"),
        data_dir.with_file_name("log-disk"),
    );
    let flag = |dir: &Path| format!("--wal-dir={}", dir.display());
    fs::rename(&inside, &outside)?;
    f.cluster.members[index].add_flag(&flag(&outside));
    check_recovered(f).await?;
    ensure!(!inside.exists());

    let member = &mut f.cluster.members[index];
    member.kill()?;
    for (dir, expected) in [
        (PathBuf::new(), "the log is missing, it was last in"),
        (data_dir.with_file_name("not-mounted"), "the log is missing"),
        (foreign, "the log belongs to member"),
    ] {
        member.add_flag(&flag(&dir));
        member.start()?;
        ensure!(member.wait_exit().await?.code() == Some(1));
        let log = member.log();
        let last = log.lines().last().unwrap_or_default();
        ensure!(last.contains(expected), "{dir:?}: {last}");
    }
    member.add_flag(&flag(&outside));
    check_recovered(f).await
}

async fn single_member_with_a_log_directory_is_restored_as_advised(
    f: &mut Fixture<'_>,
) -> Result<()> {
    let data_dir = f.cluster.members[0].data_dir();
    let wal_dir = data_dir.with_file_name("log-disk");
    f.cluster.members[0].wipe()?;
    f.cluster.members[0].add_flag(&format!("--wal-dir={}", wal_dir.display()));
    f.cluster.start_all().await?;

    let client = f.cluster.client(0)?;
    for n in 0..KEYS {
        put_with_retry(&client, &format!("k{n}"), "v").await?;
    }

    let backup = data_dir.with_file_name("backup.db").display().to_string();
    f.ok(&["snapshot", "save", &backup])?;
    f.cluster.members[0].kill()?;
    fs::write(data_dir.join("member/identity"), [1, 1])?;

    let report = start_refused(f, 0, &["member/identity", "damaged"]).await?;
    run_advice(f, 0, &report, Some(&backup)).await?;
    ensure!(wal_dir.join("log.damaged/owner").exists());
    check_recovered(f).await
}
