//! Steps that the cases share: write data, start the damaged member, run the recommended commands,
//! check the cluster.

use std::{path::Path, time::Duration};

use anyhow::{Result, ensure};
use framework::{Client, wait_until};

use super::advice::{Report, exit_report, run_advice};
use crate::fixture::Fixture;

/// Keys written before a member is damaged. They arrive in enough batches that a damaged record in
/// the middle of the log was certainly durable.
pub(crate) const KEYS: usize = 60;

/// Time limit for a member to exit.
pub(crate) const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Writes a key. A write can fail while the members elect a leader.
pub(crate) async fn put_with_retry(client: &Client, key: &str, value: &str) -> Result<()> {
    let put = async || {
        client
            .put(key.to_owned(), value.to_owned())
            .await
            .ok()
            .map(drop)
    };
    wait_until("the member accepts writes", RECOVERY_TIMEOUT, put).await
}

/// Writes the keys and kills one follower, which the caller then damages; returns its index.
pub(crate) async fn kill_follower(f: &mut Fixture<'_>) -> Result<usize> {
    let client = f.cluster.client(0)?;
    for n in 0..KEYS {
        put_with_retry(&client, &format!("k{n}"), "v").await?;
    }
    f.cluster.hashes().await?;
    let members = f.cluster.members.len();
    let index = (f.cluster.leader().await? + 1) % members;
    f.cluster.members[index].kill()?;
    Ok(index)
}

/// Time limit for the members to elect a leader after they have started.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts all members, and checks that they have the same hash and every key and accept writes.
pub(crate) async fn check_recovered(f: &mut Fixture<'_>) -> Result<()> {
    f.cluster.start_all().await?;
    for index in 0..f.cluster.members.len() {
        let client = f.cluster.client(index)?;
        let found = client.get_prefix("k").await?.count;
        ensure!(found == KEYS as i64, "{found} keys on member {index}");
        put_with_retry(&client, "after", "v").await?;
    }
    let hashes = f.cluster.hashes().await?;
    let equal = hashes.windows(2).all(|pair| pair[0].hash == pair[1].hash);
    ensure!(equal, "{hashes:?}");
    Ok(())
}

/// Starts the member at `index`, which must exit with an error that contains `expected`.
pub(crate) async fn start_refused(
    f: &mut Fixture<'_>,
    index: usize,
    expected: &[&str],
) -> Result<Report> {
    let before = f.cluster.members[index].log();
    f.cluster.members[index].start()?;
    let report = exit_report(f, index, &before).await?;
    report.check_error(expected)?;
    Ok(report)
}

/// Damages a follower, checks that its error contains `expected`, runs the recommended commands and
/// checks that the cluster has recovered.
pub(crate) async fn check_repair(
    f: &mut Fixture<'_>,
    damage: impl FnOnce(&Path) -> Result<()>,
    expected: &[&str],
) -> Result<()> {
    let index = kill_follower(f).await?;
    damage(&f.cluster.members[index].data_dir().join("member"))?;
    let report = start_refused(f, index, expected).await?;
    run_advice(f, index, &report, None).await?;
    check_recovered(f).await
}
