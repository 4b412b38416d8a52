//! Data directories that the member must not use: of another member, another cluster, a newer
//! version or an etcd, or in use.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};
use framework::{Cluster, Setup, Target, copy_dir, programs::Release, wait_until};

use super::{
    advice::{Report, run_advice},
    files::overwrite,
    recovery::{EXIT_TIMEOUT, KEYS, check_recovered, kill_follower, start_refused},
};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(directory_of_another_member_is_refused)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(directory_of_another_cluster_is_refused)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(directory_of_a_newer_version_is_refused)
        .members(3)
        .fresh(&[])
        .catena_only(),
    case!(directory_of_an_etcd_is_imported_as_advised)
        .fresh(&[])
        .catena_only(),
    case!(directory_in_use_is_refused).fresh(&[]).catena_only(),
];

/// Starts the member at `index` on a copy of the data directory `foreign`, which it must refuse,
/// and then on its own again.
async fn check_foreign_directory(
    f: &mut Fixture<'_>,
    index: usize,
    foreign: &Path,
    expected: &[&str],
) -> Result<()> {
    let own = f.cluster.members[index].data_dir();
    let moved_away = own.with_extension("own");
    fs::rename(&own, &moved_away)?;
    copy_dir(foreign, &own)?;
    let report = start_refused(f, index, expected).await?;
    ensure!(
        report.next.contains("its own directory with --data-dir"),
        "{report:?}"
    );
    fs::remove_dir_all(&own)?;
    fs::rename(&moved_away, &own)?;
    check_recovered(f).await
}

async fn directory_of_another_member_is_refused(f: &mut Fixture<'_>) -> Result<()> {
    let index = kill_follower(f).await?;
    let other = (index + 1) % 3;
    f.cluster.members[other].stop()?;
    let foreign = f.cluster.members[other].data_dir();
    let name = format!("{:?}", f.cluster.members[other].name);
    check_foreign_directory(f, index, &foreign, &["belongs to member", &name]).await
}

async fn directory_of_another_cluster_is_refused(f: &mut Fixture<'_>) -> Result<()> {
    kill_follower(f).await?;
    f.cluster.start_all().await?;
    // The other cluster's member has the same name, so only the URLs differ.
    let mut other_cluster = Cluster::start(Setup::new(Target::Catena, 1)).await?;
    other_cluster.members[0].stop()?;
    ensure!(other_cluster.members[0].name == f.cluster.members[0].name);
    f.cluster.members[0].stop()?;
    let foreign = other_cluster.members[0].data_dir();
    let expected = [
        "belongs to member",
        "--initial-cluster belongs to that cluster",
    ];
    check_foreign_directory(f, 0, &foreign, &expected).await
}

async fn directory_of_a_newer_version_is_refused(f: &mut Fixture<'_>) -> Result<()> {
    let index = kill_follower(f).await?;
    let member = f.cluster.members[index].data_dir().join("member");
    let (identity, engine) = (member.join("identity"), member.join("snap/ENGINE"));
    // Byte 0 is the version of the encoding, byte 1 the format of the directory.
    overwrite(&identity, 1, &[99])?;
    let report = start_refused(f, index, &["member/identity", "has format 99"]).await?;
    run_advice(f, index, &report, None).await?;
    overwrite(&identity, 1, &[2])?;
    fs::write(&engine, "redb 3\n")?;
    let report = start_refused(f, index, &["snap/ENGINE", "has format 3"]).await?;
    run_advice(f, index, &report, None).await?;
    // Restores the current format.
    fs::write(&engine, "redb 2\n")?;
    check_recovered(f).await
}

async fn directory_of_an_etcd_is_imported_as_advised(f: &mut Fixture<'_>) -> Result<()> {
    let mut etcd = Cluster::start(Setup::new(Target::Etcd(Release::V37), 1)).await?;
    let client = etcd.client(0)?;
    for n in 0..KEYS {
        client.put(format!("k{n}"), "v").await?;
    }
    etcd.members[0].stop()?;
    f.cluster.members[0].stop()?;

    let dir = f.cluster.members[0].data_dir();
    fs::remove_dir_all(&dir)?;
    copy_dir(&etcd.members[0].data_dir(), &dir)?;

    let database = dir.join("member/snap/db");
    let before = fs::read(&database)?;
    let report = start_refused(f, 0, &["member/snap/db", "an etcd"]).await?;
    run_advice(f, 0, &report, None).await?;
    ensure!(fs::read(&database)? == before, "the database has changed");
    check_recovered(f).await
}

async fn directory_in_use_is_refused(f: &mut Fixture<'_>) -> Result<()> {
    let mut second = Cluster::prepare(Setup::new(Target::Catena, 1))?;
    let client = f.cluster.client(0)?;
    for n in 0..KEYS {
        client.put(format!("k{n}"), "v").await?;
    }

    let (member, other) = (&mut f.cluster.members[0], &mut second.members[0]);
    let dir = format!("--data-dir={}", member.data_dir().display());
    other.add_flag(&dir);
    other.start()?;
    wait_until("the second process ends", EXIT_TIMEOUT, async || {
        other.exited()
    })
    .await?;

    let report = Report::parse(&other.log())?;
    report.check_error(&["member/wal/lock", "another process uses"])?;
    let pid = member.pid().context("the first one runs")?;
    ensure!(report.next.contains(&format!("`kill {pid}`")), "{report:?}");
    run_advice(f, 0, &report, None).await?;

    let member = &mut f.cluster.members[0];
    wait_until("the first process ends", EXIT_TIMEOUT, async || {
        member.exited()
    })
    .await?;
    other.start()?;
    other.ready().await?;
    ensure!(other.client()?.get_prefix("k").await?.count == KEYS as i64);
    other.stop()?;
    check_recovered(f).await
}
