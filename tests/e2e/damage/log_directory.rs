//! A log outside the data directory: `--wal-dir`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Result, ensure};

use super::recovery::{check_recovered, kill_follower};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(moved_log_is_used_and_other_log_directories_are_refused)
        .members(3)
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
