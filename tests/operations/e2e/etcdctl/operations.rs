//! `etcdctl` commands for operators: endpoint, member, defrag, alarm, move-leader, check.

use anyhow::{Result, ensure};
use framework::{Cluster, Setup, programs::Release};

use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(endpoint_status_in_every_format).members(3),
    case!(endpoint_health_in_every_format).members(3),
    case!(endpoint_hashkv_in_every_format).members(3),
    case!(member_list_in_every_format).members(3),
    case!(defrag_defragments_all_members).members(3),
    case!(alarms_are_listed_and_disarmed),
    case!(move_leader_transfers_leadership).members(3),
    case!(version_is_printed),
];

/// Cases that need the latest release of etcdctl.
pub(crate) const LATEST_ETCDCTL: &[Case] = &[case!(check_perf_has_no_errors).fresh(&[])];

/// Cases for the latest release of etcdctl and for Catena's.
pub(crate) const SAME_VERSION: &[Case] = &[case!(endpoint_can_be_a_unix_socket)];

async fn endpoint_can_be_a_unix_socket(f: &Fixture<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let socket = format!("unix://{}", dir.path().join("socket").display());
    let mut cluster = Cluster::prepare(Setup::new(f.cluster.setup.target, 1))?;
    let member = &mut cluster.members[0];
    let urls = format!("{},{socket}", member.endpoint());
    member.add_flag(&format!("--listen-client-urls={urls}"));
    cluster.start_all().await?;
    ensure!(f.ok(&["put", "k", "v", "--endpoints", &socket])? == "OK\n");
    ensure!(cluster.client(0)?.get("k").await?.count == 1);
    Ok(())
}

/// Whether the performance suffices depends on the machine, so only errors fail the test.
async fn check_perf_has_no_errors(f: &Fixture<'_>) -> Result<()> {
    let ran = f.ctl.run(&["check", "perf", "--load=s"])?;
    let is_complete = ran.stdout.contains("Stddev");
    ensure!(is_complete && !ran.stdout.contains("rror"), "{ran:?}");
    Ok(())
}

async fn endpoint_status_in_every_format(f: &Fixture<'_>) -> Result<()> {
    let simple = f.ok(&["endpoint", "status"])?;
    ensure!(simple.lines().count() == 3, "{simple}");

    for member in &f.cluster.members {
        ensure!(simple.contains(&member.endpoint()));
    }

    // The columns differ between releases. The column for leadership exists in all of them.
    let leaders = simple
        .lines()
        .filter(|line| line.contains(", true, "))
        .count();
    ensure!(leaders == 1, "{simple}");

    let json = f.json(&["endpoint", "status"])?;
    ensure!(json.as_array().is_some_and(|all| all.len() == 3));

    for member in json.as_array().into_iter().flatten() {
        let status = &member["Status"];
        ensure!(
            status["leader"].as_u64().is_some_and(|leader| leader != 0)
                && status["dbSize"].as_i64() > Some(0),
            "{json}"
        );
        ensure!(
            status["version"]
                .as_str()
                .is_some_and(|version| version.starts_with("3.")),
            "{json}"
        );
    }

    ensure!(
        f.ok(&["endpoint", "status", "-w", "table"])?
            .contains("IS LEADER")
    );
    ensure!(
        f.ok(&["endpoint", "status", "-w", "fields"])?
            .contains("\"RaftTerm\" : ")
    );

    let one = f.cluster.members[1].endpoint();
    let cluster = f.ok(&["endpoint", "status", "--cluster", "--endpoints", &one])?;
    ensure!(cluster.lines().count() == 3, "{cluster}");
    Ok(())
}

async fn endpoint_health_in_every_format(f: &Fixture<'_>) -> Result<()> {
    // Older releases print to standard error.
    let simple = f.ctl.run(&["endpoint", "health"])?;
    ensure!(simple.code == 0, "{simple:?}");

    let lines = simple.stdout + &simple.stderr;
    ensure!(
        lines
            .matches("is healthy: successfully committed proposal: took = ")
            .count()
            == 3,
        "{lines}"
    );

    let json = f.json(&["endpoint", "health"])?;
    let healthy = json
        .as_array()
        .is_some_and(|all| all.len() == 3 && all.iter().all(|member| member["health"] == true));
    ensure!(healthy, "{json}");
    ensure!(
        f.ok(&["endpoint", "health", "-w", "table"])?
            .contains("HEALTH")
    );
    ensure!(
        f.ctl
            .run(&["endpoint", "health", "--endpoints", "127.0.0.1:1"])?
            .code
            == 1
    );
    Ok(())
}

async fn endpoint_hashkv_in_every_format(f: &Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "v"])?;
    f.cluster.hashes().await?;

    let simple = f.ok(&["endpoint", "hashkv"])?;
    let mut hashes: Vec<_> = simple
        .lines()
        .filter_map(|line| line.split(", ").nth(1))
        .collect();
    ensure!(hashes.len() == 3, "{simple}");
    hashes.dedup();
    ensure!(hashes.len() == 1, "{simple}");

    let json = f.json(&["endpoint", "hashkv"])?;
    for member in json.as_array().into_iter().flatten() {
        ensure!(
            member["HashKV"]["hash"].as_u64() == hashes[0].parse().ok(),
            "{json}"
        );
    }

    ensure!(
        f.ok(&["endpoint", "hashkv", "-w", "table"])?
            .contains("HASH")
    );
    ensure!(
        f.ok(&["endpoint", "hashkv", "-w", "fields"])?
            .contains("\"Hash\" : ")
    );
    Ok(())
}

async fn member_list_in_every_format(f: &Fixture<'_>) -> Result<()> {
    let simple = f.ok(&["member", "list"])?;
    for member in &f.cluster.members {
        let line = format!(
            "started, {}, {}, {}, false",
            member.name,
            member.peer_url(),
            member.endpoint()
        );
        ensure!(simple.contains(&line), "{simple}");
    }

    let json = f.json(&["member", "list"])?;
    ensure!(
        json["members"].as_array().is_some_and(|all| all.len() == 3),
        "{json}"
    );
    ensure!(
        f.ok(&["member", "list", "-w", "table"])?
            .contains("IS LEARNER")
    );
    ensure!(
        f.ok(&["member", "list", "-w", "fields"])?
            .contains("\"MemberID\" : ")
    );
    Ok(())
}

async fn defrag_defragments_all_members(f: &Fixture<'_>) -> Result<()> {
    f.ok(&["put", "k", "v"])?;
    let ran = f.ctl.run(&["defrag", "--cluster"])?;
    ensure!(ran.code == 0, "{ran:?}");
    ensure!(
        (ran.stdout + &ran.stderr)
            .matches("Finished defragmenting etcd member[")
            .count()
            == 3
    );
    ensure!(f.ok(&["get", "k"])? == "k\nv\n");
    Ok(())
}

async fn alarms_are_listed_and_disarmed(f: &Fixture<'_>) -> Result<()> {
    use catena_api::etcd::etcdserverpb::AlarmRequest;

    ensure!(f.ok(&["alarm", "list"])?.is_empty());

    let client = f.cluster.client(0)?;
    let member_id = client.status().await?.leader;
    client
        .maintenance()
        .alarm(AlarmRequest {
            action: 1,
            member_id,
            alarm: 1,
        })
        .await?;

    // Go's protobuf chooses the number of spaces by a hash of the program.
    let line = format!("memberID:{member_id} alarm:NOSPACE");
    let names_alarm = |output: String| output.replace("  ", " ").contains(&line);
    ensure!(names_alarm(f.ok(&["alarm", "list"])?));
    ensure!(
        f.fails(&["put", "k", "v"])?
            .contains("etcdserver: mvcc: database space exceeded")
    );

    if f.release != Release::V34 {
        ensure!(f.ctl.run(&["endpoint", "health"])?.code == 1);
    }
    ensure!(names_alarm(f.ok(&["alarm", "disarm"])?));
    ensure!(f.ok(&["put", "k", "v"])? == "OK\n");
    Ok(())
}

async fn move_leader_transfers_leadership(f: &Fixture<'_>) -> Result<()> {
    let leader = f.cluster.leader().await?;
    let target = f
        .cluster
        .client(leader + 1)?
        .status()
        .await?
        .header
        .unwrap_or_default()
        .member_id;

    let printed = f.ok(&["move-leader", &format!("{target:x}")])?;
    ensure!(
        printed.starts_with("Leadership transferred from "),
        "{printed}"
    );
    ensure!(f.cluster.leader().await? == (leader + 1) % 3);
    Ok(())
}

async fn version_is_printed(f: &Fixture<'_>) -> Result<()> {
    let printed = f.ok(&["version"])?;
    ensure!(printed.contains("etcdctl version: "), "{printed}");
    Ok(())
}
