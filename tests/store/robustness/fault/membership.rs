//! Members that join, are promoted, leave or are replaced, and members that are away until they
//! need a snapshot.

use std::{fs, time::Duration};

use anyhow::Result;
use catena_api::etcd::etcdserverpb as pb;
use framework::{Member, wait_until};
use rand::RngExt;
use serde_json::json;

use super::{Fault, fault};
use crate::testbed::Testbed;

pub(super) const FAULTS: &[Fault] = &[
    fault!("add-and-remove", None, add_and_remove).replaces_members(),
    fault!("replace", None, replace_running)
        .needs_majority()
        .replaces_members(),
    fault!("heal", None, heal)
        .needs_majority()
        .catena_only()
        .replaces_members(),
    fault!("volumes-away", None, volumes_away)
        .needs_majority()
        .catena_only()
        .replaces_members(),
    fault!("away-until-snapshot", None, away).needs_majority(),
];

/// Time limit of a membership change. It waits for a leader, and until the members have been
/// connected for some seconds.
const CHANGED_TIMEOUT: Duration = Duration::from_secs(60);
/// Operations while the member is away: more than the number of log entries that are kept.
const AWAY_OPERATIONS: u64 = 2_500;
/// Other faults expect a damaged member to refuse its start.
const NO_HEALING: &str = "--auto-heal=false";
/// Log messages of Catena and etcd after the installation of a snapshot.
const INSTALLED: [&str; 3] = [
    "installed snapshot",
    "applied snapshot",
    "restored incoming snapshot",
];

/// Adds a fourth member as a learner, promotes it, and removes it again.
async fn add_and_remove(testbed: &mut Testbed) -> Result<()> {
    let index = join(testbed).await?;
    testbed.wait_for_operations(200).await?;
    leave(testbed, index).await
}

/// Replaces a member that has lost its disk.
async fn replace_running(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.follower().await?;
    let name = testbed.name(index);
    let fault = testbed.begin_fault("replace", &[index], &[]);
    let status = testbed.kill(index).await?;
    replace(testbed, index).await?;
    testbed.end_fault(
        fault,
        "exit status of the replaced member",
        format!("{name}: {status}"),
    )
}

/// Wipes any member, which replaces itself.
async fn heal(testbed: &mut Testbed) -> Result<()> {
    let size = testbed.size();
    let index = testbed.random.random_range(0..size);
    let (name, old) = (testbed.name(index), id_of(testbed, index).await?);
    let fault = testbed.begin_fault("heal", &[index], &[]);
    testbed.kill(index).await?;
    testbed.cluster.members[index].wipe()?;
    enable_healing(testbed, index);
    testbed.restart(index).await?;

    let new = wait_until("a new id", CHANGED_TIMEOUT, async || {
        id_of(testbed, index).await.ok().filter(|id| *id != old)
    })
    .await?;
    testbed.cluster.members[index].add_flag(NO_HEALING);
    testbed.member_joined(&name, new);
    testbed.wait_for_operations(200).await?;
    testbed.end_fault(fault, "id of the new member", format!("{new:x}"))
}

fn enable_healing(testbed: &mut Testbed, index: usize) {
    let members = format!("--initial-cluster={}", testbed.cluster.initial_cluster());
    for flag in ["--auto-heal", &members] {
        testbed.cluster.members[index].add_flag(flag);
    }
}

/// All members start without their volumes, one after the other. If two or all of them served an empty
/// store, the clients would see their writes vanish. Then the volumes return.
async fn volumes_away(testbed: &mut Testbed) -> Result<()> {
    let all = Vec::from_iter(0..testbed.size());
    let fault = testbed.begin_fault("volumes-away", &all, &[]);
    let dirs = Vec::from_iter(testbed.cluster.members.iter().map(Member::data_dir));
    testbed.kill(0).await?;
    enable_healing(testbed, 0);
    testbed.restart(0).await?;

    let marker = dirs[0].with_added_extension("founded");
    wait_until("the marker", CHANGED_TIMEOUT, async || {
        marker.exists().then_some(())
    })
    .await?;

    for (index, dir) in dirs.iter().enumerate() {
        testbed.kill(index).await?;
        fs::rename(dir, dir.with_added_extension("away"))?;
    }

    for &index in all.iter().rev() {
        let warnings = |testbed: &Testbed| {
            testbed.cluster.members[index]
                .log()
                .matches("no usable data, and waits")
                .count()
        };
        let before = warnings(testbed);

        enable_healing(testbed, index);
        testbed.start_process(index)?;
        wait_until("the member waits", CHANGED_TIMEOUT, async || {
            (warnings(testbed) > before).then_some(())
        })
        .await?;
    }

    for (index, dir) in dirs.iter().enumerate() {
        testbed.kill(index).await?;
        fs::remove_dir_all(dir)?;
        fs::rename(dir.with_added_extension("away"), dir)?;
    }

    for member in &mut testbed.cluster.members {
        member.add_flag(NO_HEALING);
    }
    testbed.start_stopped().await?;
    testbed.end_fault(fault, "members that have waited", all.len())
}

/// Removes a stopped member with its data, and adds a new one.
pub(super) async fn replace(testbed: &mut Testbed, index: usize) -> Result<()> {
    let id = id_of(testbed, index).await?;
    remove(testbed, index, id).await?;
    join(testbed).await?;
    Ok(())
}

/// Adds a learner, starts it and promotes it. Returns its index.
async fn join(testbed: &mut Testbed) -> Result<usize> {
    let name = testbed.next_name();
    let fault = testbed.begin_fault("member-add", &[], &[("name", json!(name))]);
    let url = testbed.cluster.prepare_joining(&name)?.peer_url();
    let index = testbed.size() - 1;
    let request = pb::MemberAddRequest {
        peer_urls: vec![url.clone()],
        is_learner: true,
    };

    let id = wait_until("a learner is added", CHANGED_TIMEOUT, async || {
        let client = &testbed.endpoints.by_index(0).client;
        let had = client.members().await.ok()?;
        // The learner may have been added by an attempt whose response was lost.
        if let Some(member) = had.iter().find(|member| member.peer_urls.contains(&url)) {
            return Some(member.id);
        }
        let added = client.cluster().member_add(request.clone()).await.ok()?;
        added.into_inner().member.map(|member| member.id)
    })
    .await?;

    testbed.member_joined(&name, id);
    testbed.start_process(index)?;
    testbed.cluster.members[index].listening().await?;

    wait_until("the learner is promoted", CHANGED_TIMEOUT, async || {
        let client = &testbed.endpoints.by_index(0).client;
        let had = client.members().await.ok()?;
        if had
            .iter()
            .any(|member| member.id == id && !member.is_learner)
        {
            return Some(());
        }

        let request = pb::MemberPromoteRequest { id };
        client
            .cluster()
            .member_promote(request)
            .await
            .ok()
            .map(drop)
    })
    .await?;
    testbed.ready(index).await?;

    let endpoint = testbed.endpoints.add(&testbed.cluster.members[index])?;
    testbed.load.add_witness(&endpoint);
    testbed.end_fault(fault, "id of the new member", format!("{id:x}"))?;
    Ok(index)
}

/// Removes a running member.
async fn leave(testbed: &mut Testbed, index: usize) -> Result<()> {
    let id = id_of(testbed, index).await?;
    remove(testbed, index, id).await
}

async fn remove(testbed: &mut Testbed, index: usize, id: u64) -> Result<()> {
    let name = testbed.name(index);
    let fault = testbed.begin_fault("member-remove", &[index], &[]);
    testbed.endpoints.remove(&name);

    let left = wait_until("a member is removed", CHANGED_TIMEOUT, async || {
        let client = &testbed.endpoints.by_index(0).client;
        let had = client.members().await.ok()?;
        if had.iter().all(|member| member.id != id) {
            return Some(had.len());
        }
        let request = pb::MemberRemoveRequest { id };
        client.cluster().member_remove(request).await.ok()?;
        None
    })
    .await?;
    testbed.discard_member(index).await?;
    testbed.end_fault(fault, "remaining members", left)
}

async fn id_of(testbed: &Testbed, index: usize) -> Result<u64> {
    let name = testbed.name(index);
    let mut asked = index;
    let what = format!("the members list {name}");
    wait_until(&what, CHANGED_TIMEOUT, async || {
        asked += 1;
        let members = testbed
            .endpoints
            .by_index(asked)
            .client
            .members()
            .await
            .ok()?;
        let member = members.iter().find(|member| member.name == name)?;
        Some(member.id)
    })
    .await
}

/// Keeps a follower away until the others have compacted their log.
async fn away(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.follower().await?;
    let fault = testbed.begin_fault("away-until-snapshot", &[index], &[]);
    testbed.kill(index).await?;

    let before = installed(testbed, index);
    testbed.wait_for_operations(AWAY_OPERATIONS).await?;
    testbed.restart(index).await?;
    wait_until("the snapshot is installed", CHANGED_TIMEOUT, async || {
        (installed(testbed, index) > before).then_some(())
    })
    .await?;

    testbed.end_fault(
        fault,
        "snapshots installed",
        installed(testbed, index) - before,
    )
}

fn installed(testbed: &Testbed, index: usize) -> usize {
    let log = testbed.cluster.members[index].log();
    let says = |line: &&str| INSTALLED.iter().any(|words| line.contains(words));
    log.lines().filter(says).count()
}
