//! Members that lose all their data in a cluster whose members have changed.

use std::fs;

use anyhow::{Result, ensure};
use framework::{Target, Tool, wait_until};

use super::{
    advice::run_advice,
    recovery::{EXIT_TIMEOUT, check_recovered, kill_follower, start_refused},
};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[case!(wiped_members_are_rebuilt_one_after_the_other)
    .members(3)
    .fresh(&[])
    .catena_only()];

/// M4.
async fn wiped_members_are_rebuilt_one_after_the_other(f: &mut Fixture<'_>) -> Result<()> {
    let first = kill_follower(f).await?;
    let second = (first + 1) % 3;
    let wal_dir = f.cluster.members[second]
        .data_dir()
        .with_file_name("log-disk");
    f.cluster.members[second].add_flag("--initial-cluster-state=existing");
    for (index, cause) in [
        (first, "has lost its data"),
        (second, "has lost its data"),
        // This member starts under its first id.
        (first, "was removed from the cluster"),
    ] {
        let member = &mut f.cluster.members[index];
        member.wipe()?;
        if index == second {
            member.add_flag(&format!("--wal-dir={}", wal_dir.display()));
        }
        let report = start_refused(f, index, &[cause]).await?;
        run_advice(f, index, &report, None).await?;
        check_recovered(f).await?;
    }

    // The log remains when the data directory is lost.
    f.cluster.members[second].wipe()?;
    let (member, endpoint) = (
        &f.cluster.members[second],
        f.cluster.members[first].endpoint(),
    );
    let rebuild = Tool::new(Target::Catena.program()?)
        .leading_arg("rebuild")
        .default_flag("--data-dir", &member.data_dir().display().to_string())
        .default_flag("--wal-dir", &wal_dir.display().to_string());
    let refusal = rebuild.run(&["--endpoints", &endpoint])?.err()?;
    ensure!(refusal.contains("add its --peer-urls"), "{refusal}");
    let arguments = ["--endpoints", &endpoint, "--peer-urls", &member.peer_url()];
    wait_until("the rebuild", EXIT_TIMEOUT, async || {
        rebuild.run(&arguments).ok()?.ok().ok()
    })
    .await?;
    ensure!(wal_dir.join("damaged/owner").exists());

    // A member with an id and without a log knows no others, and still learns of its refusal.
    let identity = member.data_dir().join("member/identity");
    let mut other = fs::read(&identity)?;
    check_recovered(f).await?;
    f.cluster.members[second].wipe()?;
    fs::remove_dir_all(&wal_dir)?;
    fs::create_dir_all(identity.with_file_name(""))?;
    // The file ends with the incarnation, as a number of variable length.
    let at = other.len() - 2;
    other[at] ^= 1;
    fs::write(&identity, other)?;
    start_refused(f, second, &["has lost its data"])
        .await
        .map(drop)
}
