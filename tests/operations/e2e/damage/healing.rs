//! Members with `--auto-heal`.

use std::{fs, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_api::etcd::etcdserverpb as pb;
use catena_raft::{PlaceError, PlaceRequest, transport::rejoin};
use catena_tls::{Identity, TlsContext, TlsSettings};
use framework::{Member, Target, Tool, free_port, wait_until};

use super::{
    corruption::corrupt_first_member,
    recovery::{check_recovered, kill_follower},
};
use crate::fixture::{Case, Fixture, case};

const FLAGS: &[&str] = &["--auto-heal"];

pub(crate) const CASES: &[Case] = &[
    case!(wiped_members_heal_and_a_late_volume_brings_no_old_id_back)
        .members(3)
        .fresh(FLAGS)
        .catena_only(),
    case!(damaged_member_heals_three_times_a_day)
        .members(3)
        .fresh(FLAGS)
        .catena_only(),
    case!(corrupt_member_heals)
        .members(3)
        .fresh(&["--auto-heal", "--corrupt-check-time=100ms"])
        .catena_only(),
    case!(member_in_the_minority_heals_without_an_alarm)
        .members(3)
        .fresh(FLAGS)
        .catena_only(),
    case!(log_disk_that_is_mounted_late_heals)
        .members(3)
        .fresh(FLAGS)
        .catena_only(),
    case!(wiped_majority_founds_no_cluster)
        .members(3)
        .fresh(FLAGS)
        .catena_only(),
    case!(removed_member_and_foreign_files_do_not_heal)
        .members(3)
        .fresh(FLAGS)
        .catena_only(),
    case!(certificate_replaces_only_its_own_member).catena_only(),
];

const TIMEOUT: Duration = Duration::from_secs(90);

const HEALED: &str = "has replaced itself";

/// Starts a member, and waits for a new line with this text in its log.
async fn start_until(member: &mut Member, text: &str) -> Result<()> {
    let before = member.log().matches(text).count();
    member.start()?;
    wait_until(text, TIMEOUT, async || {
        (member.log().matches(text).count() > before).then_some(())
    })
    .await
}

pub(super) async fn start_fails(member: &mut Member, text: &str) -> Result<()> {
    start_until(member, text).await?;
    ensure!(member.wait_exit().await?.code() == Some(1));
    Ok(())
}

async fn id_of(f: &Fixture<'_>, index: usize) -> Result<u64> {
    let members = f.cluster.client((index + 1) % 3)?.members().await?;
    let own = members
        .iter()
        .find(|member| member.name == f.cluster.members[index].name);
    Ok(own.context("the member is not listed")?.id)
}

/// Waits until the member has healed, and votes.
async fn heal(f: &mut Fixture<'_>, index: usize) -> Result<()> {
    let promotions = |f: &Fixture<'_>| -> usize {
        let logs = f.cluster.members.iter().map(Member::log);
        logs.map(|log| log.matches(r#""changed":"Applied""#).count())
            .sum()
    };
    let before = promotions(f);
    start_until(&mut f.cluster.members[index], HEALED).await?;
    wait_until("the promotion", TIMEOUT, async || {
        (promotions(f) > before).then_some(())
    })
    .await?;
    check_recovered(f).await
}

/// M8.
async fn wiped_members_heal_and_a_late_volume_brings_no_old_id_back(
    f: &mut Fixture<'_>,
) -> Result<()> {
    let first = kill_follower(f).await?;
    let (dir, old_id) = (f.cluster.members[first].data_dir(), id_of(f, first).await?);
    let volume = dir.with_file_name("volume");
    fs::rename(&dir, &volume)?;
    for step in 0..3 {
        f.cluster.members[(first + step) % 3].wipe()?;
        heal(f, (first + step) % 3).await?;
    }
    f.cluster.members[first].wipe()?;
    fs::rename(&volume, &dir)?;
    heal(f, first).await?;
    ensure!(id_of(f, first).await? != old_id && dir.join("member.damaged/identity").exists());
    Ok(())
}

/// M8.
async fn damaged_member_heals_three_times_a_day(f: &mut Fixture<'_>) -> Result<()> {
    let index = kill_follower(f).await?;
    let dir = f.cluster.members[index].data_dir();
    let log_disk = dir.with_file_name("log-disk");
    fs::rename(dir.join("member/wal"), &log_disk)?;
    f.cluster.members[index].add_flag(&format!("--wal-dir={}", log_disk.display()));
    fs::write(dir.join("member/snap/db.redb"), [7; 8192])?;
    heal(f, index).await?;
    ensure!(
        fs::read(dir.join("member.damaged/snap/db.redb"))? == [7; 8192]
            && log_disk.join("damaged/owner").exists()
    );

    for lost in [&log_disk, &dir.join("member")] {
        f.cluster.members[index].kill()?;
        fs::remove_dir_all(lost)?;
        heal(f, index).await?;
    }

    f.cluster.members[index].kill()?;
    fs::remove_file(dir.join("member/identity"))?;
    start_fails(&mut f.cluster.members[index], "has healed 3 times").await?;
    fs::remove_file(dir.join("healed"))?;
    heal(f, index).await
}

/// M8. The writes of the last check show that the alarm is cleared.
async fn corrupt_member_heals(f: &mut Fixture<'_>) -> Result<()> {
    corrupt_first_member(f, &[]).await?;
    heal(f, 0).await
}

/// M11.
async fn member_in_the_minority_heals_without_an_alarm(f: &mut Fixture<'_>) -> Result<()> {
    corrupt_first_member(f, &[]).await?;
    heal(f, 0).await?;

    let members = &f.cluster.members;
    ensure!(
        members[0]
            .data_dir()
            .join("member.damaged/diverged")
            .exists()
    );
    ensure!(
        !members[0]
            .log()
            .contains("this member has the alarm CORRUPT")
    );
    ensure!(
        members[1..]
            .iter()
            .all(|member| !member.log().contains(HEALED))
    );
    Ok(())
}

/// M8.
async fn log_disk_that_is_mounted_late_heals(f: &mut Fixture<'_>) -> Result<()> {
    let index = kill_follower(f).await?;
    let dir = f.cluster.members[index].data_dir();
    let [mount, disk] = ["mount", "disk"].map(|name| dir.with_file_name(name));
    fs::rename(dir.join("member/wal"), &mount)?;
    f.cluster.members[index].add_flag(&format!("--wal-dir={}", mount.display()));
    check_recovered(f).await?;

    f.cluster.members[index].kill()?;
    fs::rename(&mount, &disk)?;
    heal(f, index).await?;

    // The log of a member that still exists is never moved aside.
    f.cluster.members[index].kill()?;
    let other = f.cluster.members[(index + 1) % 3].data_dir();
    fs::copy(other.join("member/wal/owner"), mount.join("owner"))?;
    start_fails(&mut f.cluster.members[index], "belongs to another member").await?;

    framework::put_back(&disk, &mount)?;
    heal(f, index).await
}

/// M8.
async fn wiped_majority_founds_no_cluster(f: &mut Fixture<'_>) -> Result<()> {
    kill_follower(f).await?;
    let members = &mut f.cluster.members;
    members[0].kill()?;
    for member in &mut members[1..] {
        member.wipe()?;
        fs::remove_file(member.data_dir().with_added_extension("founded"))?;
    }
    for member in &mut members[1..] {
        start_until(member, "only when all its first members run").await?;
    }
    // One marker is enough when all have lost their data.
    let (dir, volume) = (
        members[0].data_dir(),
        members[0].data_dir().with_file_name("volume"),
    );
    fs::rename(&dir, &volume)?;
    start_until(&mut members[0], "--force-new-cluster").await?;
    ensure!(
        members
            .iter()
            .all(|member| !member.data_dir().join("member/identity").exists())
    );

    // The advice can be followed.
    members.iter_mut().try_for_each(Member::wipe)?;
    fs::rename(&volume, &dir)?;
    members[0].add_flag("--force-new-cluster");
    members[0].start()?;
    members[0].ready().await?;
    let client = members[0].client()?;
    for member in &mut members[1..] {
        let request = pb::MemberAddRequest {
            peer_urls: vec![member.peer_url()],
            is_learner: false,
        };
        let add = async || {
            client
                .cluster()
                .member_add(request.clone())
                .await
                .ok()?
                .into_inner()
                .member
        };
        let added = wait_until("the addition", TIMEOUT, add).await?;
        start_until(member, &format!("{:x}", added.id)).await?;
        member.ready().await?;
    }
    check_recovered(f).await
}

/// M8.
async fn removed_member_and_foreign_files_do_not_heal(f: &mut Fixture<'_>) -> Result<()> {
    let index = kill_follower(f).await?;
    let (id, other) = (id_of(f, index).await?, (index + 1) % 3);
    let [own, foreign] =
        [index, other].map(|index| f.cluster.members[index].data_dir().join("member"));
    fs::rename(&own, own.with_file_name("own"))?;
    fs::create_dir_all(own.join("snap"))?;
    fs::write(own.join("snap/db.redb"), "without a log")?;
    fs::copy(foreign.join("identity"), own.join("identity"))?;
    start_fails(&mut f.cluster.members[index], "belongs to another member").await?;
    fs::remove_dir_all(&own)?;
    fs::rename(own.with_file_name("own"), &own)?;

    let client = f.cluster.client(other)?;
    wait_until("the removal", TIMEOUT, async || {
        client
            .cluster()
            .member_remove(pb::MemberRemoveRequest { id })
            .await
            .ok()
    })
    .await?;
    f.cluster.members[index].start()?;
    ensure!(f.cluster.members[index].wait_exit().await?.success());
    f.cluster.members[index].wipe()?;
    start_fails(
        &mut f.cluster.members[index],
        "a removed member does not heal",
    )
    .await?;
    ensure!(client.members().await?.len() == 2);
    f.cluster.members.remove(index);
    Ok(())
}

/// M8.
async fn certificate_replaces_only_its_own_member(_: &mut Fixture<'_>) -> Result<()> {
    let (catena, temporary) = (Tool::new(Target::Catena.program()?), tempfile::tempdir()?);
    let dir = temporary.path().join("c").display().to_string();
    catena
        .run(&[
            "cluster",
            "init",
            "--hosts=127.0.0.1,127.0.0.2",
            "--dir",
            &dir,
        ])?
        .ok()?;

    let (url, client) = (
        format!("https://127.0.0.1:{}", free_port()),
        format!("http://127.0.0.1:{}", free_port()),
    );
    let flags = format!(
        "server --data-dir={dir}/data --listen-client-urls={client} --advertise-client-urls={client} --listen-peer-urls={url} \
         --initial-advertise-peer-urls={url} --initial-cluster=default={url} --peer-trusted-ca-file={dir}/admin/ca.pem \
         --peer-cert-file={dir}/machines/127.0.0.1/member.pem --peer-key-file={dir}/machines/127.0.0.1/member.key \
         --peer-skip-client-san-verification"
    );

    let _member = catena.spawn(&Vec::from_iter(flags.split_whitespace()))?;
    let request = PlaceRequest {
        peer_urls: vec![url.clone()],
        new_id: 1,
        old_ids: None,
    };

    for (host, expected) in [
        ("127.0.0.1", PlaceError::StillRunning),
        ("127.0.0.2", PlaceError::ForeignCertificate),
    ] {
        let mut settings = TlsSettings::default();
        let [certificate, key, ca] = ["member.pem", "member.key", "ca.pem"]
            .map(|name| format!("{dir}/machines/{host}/{name}").into());
        (settings.identity, settings.authorities) = (Some(Identity { certificate, key }), Some(ca));
        let (tls, expected) = (TlsContext::open(settings)?, Ok(Err(expected)));
        wait_until(host, TIMEOUT, async || {
            (rejoin::ask_place(&url, &tls, &request, Duration::ZERO).await == expected)
                .then_some(())
        })
        .await?;
    }
    Ok(())
}
