//! `etcdctl` watch, lock, elect and make-mirror.

use std::time::Duration;

use anyhow::{Result, ensure};
use framework::{Cluster, Setup, wait_until};

use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(watch_prints_events),
    case!(watch_from_a_revision_with_prev_kv),
    case!(watch_runs_a_command),
    case!(watch_of_a_compacted_revision_fails),
    case!(lock_is_exclusive),
    case!(lock_runs_a_command),
    case!(elect_reports_each_new_leader),
    case!(make_mirror_copies_changes),
];

/// Cases that need the latest release of etcdctl.
pub(crate) const LATEST_ETCDCTL: &[Case] = &[case!(watch_reports_progress)];

async fn watch_prints_events(f: &Fixture<'_>) -> Result<()> {
    let start = (f.revision().await? + 1).to_string();
    let watch = f.ctl.spawn(&["watch", "k", "--prefix", "--rev", &start])?;
    f.ok(&["put", "k1", "v"])?;
    f.ok(&["put", "other", "v"])?;
    f.ok(&["del", "k1"])?;
    let printed = watch.wait_for_output("DELETE\nk1\n").await?;
    ensure!(
        printed.contains("PUT\nk1\nv\n") && !printed.contains("other"),
        "{printed}"
    );
    watch.interrupt().await?;
    Ok(())
}

async fn watch_from_a_revision_with_prev_kv(f: &Fixture<'_>) -> Result<()> {
    let start = (f.revision().await? + 2).to_string();
    for value in ["1", "2"] {
        f.ok(&["put", "k", value])?;
    }
    f.ok(&["del", "k"])?;
    let watch = f.ctl.spawn(&["watch", "k", "--rev", &start, "--prev-kv"])?;
    let printed = watch.wait_for_output("DELETE\nk\n2\nk\n").await?;
    ensure!(
        printed == "PUT\nk\n1\nk\n2\nDELETE\nk\n2\nk\n\n",
        "{printed:?}"
    );
    Ok(())
}

async fn watch_runs_a_command(f: &Fixture<'_>) -> Result<()> {
    let start = (f.revision().await? + 1).to_string();
    let command = "echo key $ETCD_WATCH_KEY at $ETCD_WATCH_REVISION type $ETCD_WATCH_EVENT_TYPE";
    let watch = f
        .ctl
        .spawn(&["watch", "k", "--rev", &start, "--", "sh", "-c", command])?;
    f.ok(&["put", "k", "v"])?;
    watch
        .wait_for_output(&format!("key \"k\" at {start} type \"PUT\""))
        .await?;
    Ok(())
}

async fn watch_of_a_compacted_revision_fails(f: &Fixture<'_>) -> Result<()> {
    for value in ["1", "2"] {
        f.ok(&["put", "k", value])?;
    }
    let revision = f.revision().await?;
    f.ok(&["compaction", &revision.to_string()])?;
    let mut watch = f
        .ctl
        .spawn(&["watch", "k", "--rev", &(revision - 1).to_string()])?;
    let (_, printed) = watch.wait().await?;
    ensure!(
        printed.contains("etcdserver: mvcc: required revision has been compacted"),
        "{printed}"
    );
    Ok(())
}

async fn watch_reports_progress(f: &Fixture<'_>) -> Result<()> {
    let revision = f.revision().await?;
    // The program drops a progress request that arrives before its watch is created, so it is
    // repeated.
    let script = "watch k\nprogress\n";
    let watch = f.ctl.spawn_with_input(&["watch", "-i"], script)?;
    wait_until("progress is printed", Duration::from_secs(10), async || {
        watch.write_stdin("progress\n").ok()?;
        watch
            .output()
            .contains(&format!("progress notify: {revision}"))
            .then_some(())
    })
    .await
}

async fn lock_is_exclusive(f: &Fixture<'_>) -> Result<()> {
    let first = f.ctl.spawn(&["lock", "l"])?;
    let key = first.wait_for_output("\n").await?;
    ensure!(key.starts_with("l/"), "{key}");

    let second = f.ctl.spawn(&["lock", "l"])?;
    let client = f.cluster.client(0)?;
    wait_until(
        "the second is queued",
        Duration::from_secs(10),
        async || {
            client
                .get_prefix("l/")
                .await
                .ok()
                .filter(|keys| keys.count == 2)
        },
    )
    .await?;

    ensure!(
        second.output().is_empty(),
        "locked twice: {}",
        second.output()
    );

    first.interrupt().await?;
    second.wait_for_output("l/").await?;
    second.interrupt().await?;
    ensure!(client.get_prefix("l/").await?.count == 0);
    Ok(())
}

async fn lock_runs_a_command(f: &Fixture<'_>) -> Result<()> {
    let printed = f.ok(&[
        "lock",
        "l",
        "--",
        "sh",
        "-c",
        "echo $ETCD_LOCK_KEY $ETCD_LOCK_REV",
    ])?;

    ensure!(
        printed.starts_with("l/") && printed.split_whitespace().count() == 2,
        "{printed}"
    );

    let failed = f.ctl.run(&["lock", "l", "--", "sh", "-c", "exit 7"])?;
    ensure!(failed.code == 7 || failed.code == 1, "{failed:?}");
    Ok(())
}

async fn elect_reports_each_new_leader(f: &Fixture<'_>) -> Result<()> {
    let listen = f.ctl.spawn(&["elect", "-l", "e"])?;
    let first = f.ctl.spawn(&["elect", "e", "one"])?;
    first.wait_for_output("one").await?;
    listen.wait_for_output("one").await?;
    let second = f.ctl.spawn(&["elect", "e", "two"])?;
    first.interrupt().await?;
    second.wait_for_output("two").await?;
    listen.wait_for_output("two").await?;
    second.interrupt().await?;
    Ok(())
}

async fn make_mirror_copies_changes(f: &Fixture<'_>) -> Result<()> {
    let copy = Cluster::start(Setup::new(f.cluster.setup.target, 1)).await?;
    f.ok(&["put", "before", "1"])?;

    let mirror = f.ctl.spawn(&["make-mirror", &copy.members[0].address()])?;
    let client = copy.client(0)?;
    let copied = async |key: &'static str, count: i64| {
        let same = wait_until("the mirror follows", Duration::from_secs(20), async || {
            client
                .get(key)
                .await
                .ok()
                .filter(|found| found.count == count)
        });
        same.await.map_err(|error| error.context(mirror.output()))
    };

    copied("before", 1).await?;
    f.ok(&["put", "after", "2"])?;
    copied("after", 1).await?;
    f.ok(&["del", "before"])?;
    copied("before", 0).await?;
    Ok(())
}
